//! Annotates operations with the caller's label or writable prefixes, which the tree needs; see [`Annotation`].

use crate::access::AuthContext;
use bytes::Bytes;
use dtkv_contract::packed::{self, Kind, Op};
use dtkv_node_base::failure::Failure;
use dtkv_node_machine::tree::Annotation;

/// The size of the length prefix of an annotation.
const LENGTH_BYTES: usize = 4;

/// Annotates well-formed writes, within `bytes_max` for all of them. Labels that do not fit are left out.
///
/// The keep-alive of a plain gRPC call does not count inherited temporary nodes. The libraries for Go and Python up to
/// 0.24.0 reuse owners, and treat the expected number of nodes as proof that they still hold a lock.
pub(crate) fn annotate(
    ops: &mut Bytes,
    auth: &AuthContext,
    group: u32,
    is_grpc_call: bool,
    bytes_max: usize,
) -> Result<(), Failure> {
    if packed::ops(ops).flatten().all(|op| Annotation::taken_by(&op).is_none()) {
        return Ok(());
    }
    let prefixes = auth.writable_prefixes(group);
    *ops = annotated(ops, &auth.label(), prefixes.as_deref(), is_grpc_call, bytes_max).ok_or_else(|| {
        Failure::invalid(format!(
            "with the prefixes of the caller's rules, the request is larger than the limit of {bytes_max} bytes \
             (limits.request_bytes_max); renew or drop fewer owners at a time"
        ))
    })?;
    Ok(())
}

/// Refuses a `DropOwner` with a key. Older data formats have no annotations, so the drop would cover all keys.
pub(crate) fn check_without_annotations(ops: &[u8]) -> Result<(), Failure> {
    if packed::ops(ops).flatten().any(|op| op.kind == Kind::DropOwner && !op.key.is_empty()) {
        return Err(Failure::precondition(
            "DropOwner takes a key once all nodes are upgraded; finish the upgrade",
        ));
    }
    Ok(())
}

fn annotated(
    ops: &[u8],
    label: &[u8],
    prefixes: Option<&[u8]>,
    is_grpc_call: bool,
    bytes_max: usize,
) -> Option<Bytes> {
    let mut all = Vec::with_capacity(ops.len() + LENGTH_BYTES + label.len());
    let mut headroom = bytes_max.saturating_sub(ops.len());
    let mut renewed = None;
    for op in packed::ops(ops).flatten() {
        let Some(kind) = Annotation::taken_by(&op) else {
            op.pack(&mut all);
            continue;
        };
        let is_renewal = op.kind == Kind::KeepAlive && op.guard.is_none();
        // The tree reads only prefixes, so express the key of a drop as prefixes.
        let within_key = (op.kind == Kind::DropOwner && !op.key.is_empty()).then(|| within(op.key, prefixes));
        let op = if within_key.is_some() { Op { key: b"", ..op } } else { op };
        let annotation = match kind {
            Annotation::Label => {
                (!label.is_empty() && LENGTH_BYTES + label.len() <= headroom).then_some(label)
            }
            // The tree renews an owner only once in an entry, so a repeated renewal needs no copy of the prefixes.
            Annotation::Prefixes if is_renewal && renewed.replace(op.session) == Some(op.session) => {
                prefixes.and(Some(&[][..]))
            }
            Annotation::Prefixes => within_key.as_deref().or(prefixes),
        };
        headroom = headroom.checked_sub(annotation.map_or(0, |bytes| LENGTH_BYTES + bytes.len()))?;
        let op = Op { recursive: op.recursive || is_renewal && is_grpc_call, ..op };
        Annotation::add(op, annotation).pack(&mut all);
    }
    Some(all.into())
}

/// Intersects the subtree of `key` with `prefixes`, and returns the result as prefixes.
fn within(key: &[u8], prefixes: Option<&[u8]>) -> Vec<u8> {
    let covers = |dir: &[u8], key: &[u8]| matches!(key.strip_prefix(dir), Some([] | [b'.', ..]));
    let prefixes = prefixes.unwrap_or(key).split(|byte| *byte == b' ');
    if prefixes.clone().any(|prefix| covers(prefix, key)) {
        return key.to_vec();
    }
    Vec::from_iter(prefixes.filter(|prefix| covers(key, prefix))).join(&b' ')
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::check::check_options;

    #[test]
    fn the_key_of_a_drop_never_widens_the_rights() {
        let cases = [
            (None, "a.b"),
            (Some("x a"), "a.b"),
            (Some("a.b.c a.bc a.b.d"), "a.b.c a.b.d"),
            (Some("x"), ""),
            (Some(""), ""),
        ];
        for (prefixes, expected) in cases {
            assert_eq!(within(b"a.b", prefixes.map(str::as_bytes)), expected.as_bytes());
        }
    }

    #[test]
    fn labels_give_way_to_the_limit_but_prefixes_do_not() {
        let keep_alive = Op::new(Kind::KeepAlive, b"", b"");
        let put = Op::new(Kind::Put, b"k", b"v");
        let mut ops = Vec::new();
        [keep_alive, put, keep_alive, Op { ttl_ms: Some(1), ..put }].iter().for_each(|op| op.pack(&mut ops));
        let lengths = |headroom: usize| {
            let all = annotated(&ops, b"label", Some(b"a b"), false, ops.len() + headroom)?;
            let is_refused = |op: Op<'_>| op.expect.is_none() || check_options(&op).is_err();
            assert!(packed::ops(&all).flatten().all(is_refused), "clients cannot send annotations");
            Some(Vec::from_iter(packed::ops(&all).flatten().map(|op| op.expect.map(<[u8]>::len))))
        };
        assert_eq!(lengths(20), Some(vec![Some(3), None, Some(0), Some(5)]));
        assert_eq!(lengths(19), Some(vec![Some(3), None, Some(0), None]));
        assert_eq!(lengths(10), None);
    }
}
