//! How unary calls work: the request becomes packed operations, which take the same path as a frame, and the
//! packed results become the response.

use crate::access::AuthContext;
use crate::admission::scope;
use crate::admission::{Access, BudgetPermit};
use crate::caller::Author;
use crate::calls::submit::{CheckedBy, Submission, unknown_consistency};
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use bytes::Bytes;
use dtkv_contract::check;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::packed::lock::{LockEntry, entry_key};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Op, PackedNode, PackedResult};
use dtkv_contract::v1::{self, Code, Consistency};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_machine::tree::Tree;
use dtkv_node_raft::group::reply::FrameResult;
use std::time::Instant;

/// A write of one operation, and the scope that makes it happen only once.
pub(crate) struct Write<'a> {
    pub(crate) op: Op<'a>,
    pub(crate) scope: Option<Scope>,
    /// See [`Submission::is_checked`].
    pub(crate) is_checked: bool,
    /// Generation of the group for which the sequence was issued; 0: not known.
    generation: u64,
    stamp: u64,
    auth: &'a AuthContext,
}

impl Write<'_> {
    fn has_other_owner(&self) -> bool {
        self.scope.zip(self.op.session).is_some_and(|(scope, (owner, _))| scope.client_id != owner)
    }

    fn pack(&self) -> Vec<u8> {
        let mut ops = Vec::new();
        let Some(scope) = &self.scope else {
            self.op.pack(&mut ops);
            return ops;
        };
        scope.pack(&mut ops);
        let session = if self.has_other_owner() { self.op.session } else { None };
        Op { session, ..self.op }.pack(&mut ops);
        ops
    }
}

/// An answer, and the memory reserved for it until it is encoded.
pub(crate) type ResultWithPermit = (FrameResult, Option<BudgetPermit>);

impl Service {
    pub(crate) async fn write_one(
        &self,
        group_id: u32,
        deadline: Instant,
        write: Write<'_>,
    ) -> Result<v1::WriteResponse, Failure> {
        let answer = self.write_op(group_id, deadline, &write).await?;
        let lowest_sequence = self.lowest_sequence(group_id, write.scope, &answer.results);
        match packed::results(&answer.results).next(write.op.kind) {
            Ok(PackedResult::Code(code)) => {
                Ok(v1::WriteResponse { code: code.into(), index: answer.index, lowest_sequence })
            }
            _ => Err(not_a_result().unknown()),
        }
    }

    pub(crate) async fn write_lock(
        &self,
        group_id: u32,
        deadline: Instant,
        write: Write<'_>,
    ) -> Result<v1::LockResponse, Failure> {
        let answer = self.write_op(group_id, deadline, &write).await?;
        let lowest_sequence = self.lowest_sequence(group_id, write.scope, &answer.results);
        match packed::results(&answer.results).next(write.op.kind) {
            Ok(PackedResult::Token(code, fencing_token)) => Ok(v1::LockResponse {
                code: code.into(),
                index: answer.index,
                fencing_token,
                lowest_sequence,
            }),
            _ => Err(not_a_result().unknown()),
        }
    }

    pub(crate) async fn write_owned(
        &self,
        group_id: u32,
        deadline: Instant,
        write: Write<'_>,
    ) -> Result<v1::OwnedResponse, Failure> {
        let answer = self.write_op(group_id, deadline, &write).await?;
        let lowest_sequence = self.lowest_sequence(group_id, write.scope, &answer.results);
        match packed::results(&answer.results).next(write.op.kind) {
            Ok(PackedResult::Count(code, count)) => {
                let index = answer.index;
                let group = self.0.store.group(GroupId(group_id));
                let is_from_parent = group.is_ok_and(|group| group.is_index_of_parent(index));
                Ok(v1::OwnedResponse { code: code.into(), index, count, lowest_sequence, is_from_parent })
            }
            _ => Err(not_a_result().unknown()),
        }
    }

    /// Writes one operation. If it breaks a rule, it is refused here and costs no log entry.
    async fn write_op(
        &self,
        group_id: u32,
        deadline: Instant,
        write: &Write<'_>,
    ) -> Result<FrameResult, Failure> {
        self.0.store.group(GroupId(group_id))?;
        check::check_owner(&write.op).map_err(|what| Failure::invalid(what).in_field("session"))?;
        // Checked before packing, because the layout cannot hold every key.
        if let Err(code) = check::check_rules(&write.op) {
            let mut results = Vec::new();
            packed::pack_refusal(write.op.kind, code, &mut results);
            return Ok(FrameResult { results: results.into(), ..FrameResult::default() });
        }
        Ok(self.write(group_id, deadline, write).await?.0)
    }

    /// Writes a batch. Items that break a rule are refused here, and the others go into one log entry.
    pub(crate) async fn write_batch(
        &self,
        group_id: u32,
        deadline: Instant,
        items: &[Op<'_>],
        batch: Write<'_>,
    ) -> Result<v1::BatchWriteResponse, Failure> {
        self.0.store.group(GroupId(group_id))?;
        let bytes = items.iter().map(|item| item.key.len() + item.value.len()).sum();
        check::check_batch_size(items.len(), bytes).map_err(Failure::invalid)?;
        let refused: Vec<Option<Code>> = items.iter().map(|item| check::check_rules(item).err()).collect();
        let mut ops = Vec::with_capacity(bytes + items.len() * packed::HEADER_BYTES);
        let good = items.iter().zip(&refused).filter(|(_, refused)| refused.is_none());
        good.for_each(|(item, _)| item.pack(&mut ops));
        if let Err(code) = check::check_rules(&batch.op) {
            return Ok(v1::BatchWriteResponse { code: code.into(), ..Default::default() });
        }
        let answer = if ops.is_empty() {
            FrameResult::default()
        } else {
            let batch = Write { op: Op { value: &ops, ..batch.op }, ..batch };
            self.write(group_id, deadline, &batch).await?.0
        };
        let lowest_sequence = self.lowest_sequence(group_id, batch.scope, &answer.results);
        Ok(v1::BatchWriteResponse { lowest_sequence, ..batch_response(&answer, &refused, batch.stamp != 0)? })
    }

    pub(crate) async fn write(
        &self,
        group_id: u32,
        deadline: Instant,
        write: &Write<'_>,
    ) -> Result<ResultWithPermit, Failure> {
        let submission = Submission {
            group: GroupId(group_id),
            ops: write.pack().into(),
            count: 1,
            access: Access::Write,
            consistency: Consistency::Linearizable,
            deadline,
            generation: write.generation,
            stamp: write.stamp,
            has_other_owner: write.has_other_owner(),
            follows_write: false,
            is_checked: write.is_checked,
            reason: String::new(),
            checked_by: CheckedBy::AsCall,
        };
        self.ask(submission, write.auth).await
    }

    pub(crate) async fn read(
        &self,
        group_id: u32,
        deadline: Instant,
        keys: &[Bytes],
        consistency: i32,
        by: Author<'_>,
    ) -> Result<ResultWithPermit, Failure> {
        let consistency = Consistency::try_from(consistency).map_err(|_| unknown_consistency(consistency))?;
        let mut ops = Vec::new();
        for key in keys {
            // A key that is too long for the layout stays too long when it is cut, so it is refused later.
            Op::new(Kind::Get, &key[..key.len().min(u16::MAX.into())], b"").pack(&mut ops);
        }
        let submission = Submission {
            group: GroupId(group_id),
            ops: ops.into(),
            count: keys.len() as u32,
            access: Access::Read,
            consistency,
            deadline,
            generation: 0,
            stamp: by.stamp,
            has_other_owner: false,
            follows_write: false,
            is_checked: false,
            reason: String::new(),
            checked_by: CheckedBy::AsCall,
        };
        self.ask(submission, by.auth).await
    }

    pub(crate) async fn read_batch(
        &self,
        deadline: Instant,
        request: &v1::BatchGetRequest,
        by: Author<'_>,
    ) -> Result<v1::BatchGetResponse, Failure> {
        check_keys(&request.keys)?;
        let (answer, _permit) =
            self.read(request.group_id, deadline, &request.keys, request.consistency, by).await?;
        self.batch_get_response(&answer, request, request.keys.len())
    }

    pub(crate) async fn read_batch_page(
        &self,
        deadline: Instant,
        request: &v1::BatchGetRequest,
    ) -> Result<v1::BatchGetResponse, Failure> {
        let bytes = check_keys(&request.keys)?;
        let group = self.0.store.group(GroupId(request.group_id))?;
        Consistency::try_from(request.consistency).map_err(|_| unknown_consistency(request.consistency))?;
        let _permit = self.0.budget.take(group.id(), bytes + REQUEST_OVERHEAD_BYTES)?;
        let (count, answer) = group.get_page(request, deadline).await?;
        self.batch_get_response(&answer, request, count)
    }

    /// The response for an answer to the first `count` keys.
    fn batch_get_response(
        &self,
        answer: &FrameResult,
        request: &v1::BatchGetRequest,
        count: usize,
    ) -> Result<v1::BatchGetResponse, Failure> {
        let mut items = items(answer, &request.keys[..count])?;
        self.add_labels(request.group_id, items.iter_mut().flat_map(|(_, node)| node));
        let items =
            items.into_iter().map(|(code, node)| v1::BatchGetItem { code: code.into(), node }).collect();
        let remaining = (request.keys.len() - count) as u32;
        Ok(v1::BatchGetResponse { index: answer.index, items, lag_ms: answer.lag_ms, remaining })
    }

    /// Adds owner labels to temporary nodes. Packed results have none, because released clients could not skip them.
    pub(crate) fn add_labels<'n>(&self, group_id: u32, nodes: impl Iterator<Item = &'n mut v1::Node>) {
        for node in nodes.filter(|node| node.owner.is_some()) {
            self.0.store.group(GroupId(group_id)).iter().for_each(|group| group.add_label(node));
        }
    }

    /// The duration for which the caller was granted the lock, or that of its last renewal if that is longer.
    pub(crate) async fn current_hold_ms(
        &self,
        deadline: Instant,
        request: &v1::UpdateLeaseRequest,
    ) -> Result<Option<u64>, Failure> {
        let Some(session) = &request.session else { return Ok(None) };
        let key = entry_key(&request.key, &scope::of_session(session)?.0);
        let hold = |tree: &Tree, _| {
            let node = tree.get(&key).ok().filter(|node| node.is_lock())?;
            Some(LockEntry::read(node.value()?)?.hold_ms.max(node.ttl()?.ttl_ms))
        };
        let group = self.0.store.group(GroupId(request.group_id))?;
        Ok(group.read_tree(Consistency::Linearizable, deadline, hold).await?.0)
    }

    pub(crate) async fn list_page(
        &self,
        deadline: Instant,
        request: &v1::ListRequest,
    ) -> Result<v1::ListResponse, Failure> {
        let group = self.0.store.group(GroupId(request.group_id))?;
        Consistency::try_from(request.consistency).map_err(|_| unknown_consistency(request.consistency))?;
        if let Err(code) = check_key_or_root(&request.key) {
            return Ok(v1::ListResponse { code: code.into(), ..Default::default() });
        }
        let _permit = self.reserve_page(group.id())?;
        group.list(request, deadline).await
    }

    pub(crate) async fn owned_page(
        &self,
        deadline: Instant,
        request: &v1::ListOwnedRequest,
    ) -> Result<v1::ListResponse, Failure> {
        let group = self.0.store.group(GroupId(request.group_id))?;
        Consistency::try_from(request.consistency).map_err(|_| unknown_consistency(request.consistency))?;
        let owner = scope::client_id("client_id", &request.client_id)?;
        let _permit = self.reserve_page(group.id())?;
        group.list_owned(owner, request, deadline).await
    }

    /// Reserves memory for a page of maximum size, because its size is not known yet.
    pub(crate) fn reserve_page(&self, group: GroupId) -> Result<BudgetPermit, Failure> {
        self.0.budget.take(group, dtkv_contract::limits::LIST_BYTES_MAX + REQUEST_OVERHEAD_BYTES)
    }
}

/// The operation with the session and guard of its request, which are checked here.
pub(crate) fn owned<'a>(
    op: Op<'a>,
    session_of: &Option<v1::Session>,
    guard: &'a Option<v1::Guard>,
    Author { auth, once, stamp }: Author<'a>,
) -> Result<Write<'a>, Failure> {
    let (session, scope) = match session_of.as_ref().map(scope::of_session).transpose()? {
        None => (None, None),
        Some((client, scope)) => (Some((client, scope.map_or(0, |scope| scope.sequence))), scope),
    };
    let scope = once.or(scope);
    let guard = guard.as_ref().map(|guard| (guard.fencing_token, guard.lock.as_ref()));
    let generation = session_of.as_ref().map_or(0, |session| session.generation);
    Ok(Write { op: Op { session, guard, ..op }, scope, is_checked: false, generation, stamp, auth })
}

pub(crate) fn put_item<'a>(item: &'a v1::KeyValue, batch: &v1::BatchPutRequest) -> Op<'a> {
    let put = Op::new(Kind::Put, &item.key, &item.value).allow_empty(batch.allow_empty);
    Op { create_parents: batch.create_parents, ..put }
}

/// The codes of all items: those refused here, and the results of the others.
///
/// A shard's deduplication cache may have the answer to a larger part of the batch, from before a split. If the caller
/// `is_routing`, all of those results follow the codes; see `keyspace::batch`.
fn batch_response(
    answer: &FrameResult,
    refused: &[Option<Code>],
    is_routing: bool,
) -> Result<v1::BatchWriteResponse, Failure> {
    let index = answer.index;
    let (code, results) = match packed::results(&answer.results).next(Kind::Batch) {
        _ if answer.results.is_empty() => (Code::Success, &[][..]),
        Ok(PackedResult::Batch(code, results)) => (code, results),
        _ => return Err(not_a_result().unknown()),
    };
    if code != Code::Success {
        return Ok(v1::BatchWriteResponse { code: code.into(), index, ..Default::default() });
    }
    let all = results.iter().map(|code| i32::from(*code));
    let mut results = all.clone();
    let next = |refused: &Option<Code>| refused.map_or_else(|| results.next(), |code| Some(code.into()));
    let codes: Option<Vec<i32>> = refused.iter().map(next).collect();
    let mut codes = codes.ok_or_else(|| not_a_result().unknown())?;
    if is_routing && results.len() > 0 {
        codes.extend(all);
    }
    Ok(v1::BatchWriteResponse { code: code.into(), index, codes, ..Default::default() })
}

/// Checks the limits for a batch of gets, and returns the size of its keys.
pub(crate) fn check_keys(keys: &[Bytes]) -> Result<usize, Failure> {
    let bytes = keys.iter().map(Bytes::len).sum();
    check::check_batch_size(keys.len(), bytes).map_err(|what| Failure::invalid(what).in_field("keys"))?;
    Ok(bytes)
}

/// Converts packed results of gets into messages. Values stay slices of the answer.
pub(crate) fn items(answer: &FrameResult, keys: &[Bytes]) -> Result<Vec<(Code, Option<v1::Node>)>, Failure> {
    let mut results = packed::results(&answer.results);
    let item = |key: &Bytes| match results.next(Kind::Get) {
        Ok(PackedResult::Node(found)) => Ok((Code::Success, Some(node(key, &found, &answer.results)))),
        Ok(PackedResult::Code(code)) => Ok((code, None)),
        _ => Err(not_a_result()),
    };
    keys.iter().map(item).collect()
}

pub(crate) fn node(key: &Bytes, node: &PackedNode<'_>, results: &Bytes) -> v1::Node {
    v1::Node {
        key: key.clone(),
        value: (!node.dir).then(|| results.slice_ref(node.value)),
        create_index: node.create_index,
        create_time_ms: node.create_time_ms,
        update_index: node.update_index,
        update_time_ms: node.update_time_ms,
        dir: node.dir,
        temp: node.temp,
        lock: node.lock,
        child_count: node.child_count,
        ttl_remaining_ms: node.lease.map(|(ttl, _)| ttl),
        owner_label: None,
        owner: node.lease.map(|(_, owner)| Bytes::copy_from_slice(&owner)),
    }
}

pub(crate) fn not_a_result() -> Failure {
    Failure::internal("the store's answer does not match the request")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::AccessControl;
    use std::sync::Arc;

    #[test]
    fn refused_items_of_a_batch_take_their_place_among_the_codes() {
        let mut results = Vec::new();
        packed::pack_batch_result(Code::Success, &[0, 2], &mut results);
        let answer = FrameResult { index: 9, results: results.into(), lag_ms: None };
        let refused = [None, Some(Code::InvalidKey), None];
        let response = batch_response(&answer, &refused, false).expect("a response");
        assert_eq!((response.index, response.codes), (9, vec![0, 6, 2]));
        let response = batch_response(&FrameResult::default(), &refused[1..2], false).expect("a response");
        assert_eq!((response.index, response.codes), (0, vec![6]));
        assert!(batch_response(&answer, &[None; 3], false).is_err(), "too few codes");
    }

    #[test]
    fn a_session_needs_16_bytes() {
        let session = Some(v1::Session { client_id: Bytes::from_static(b"short"), ..Default::default() });
        let failure = owned(put(), &session, &None, anyone()).err().expect("must be refused");
        assert!(failure.message.contains("5 bytes"), "{failure}");
    }

    fn anyone() -> Author<'static> {
        let control = AccessControl::new(&Default::default(), Arc::default(), &prometheus::Registry::new());
        Author { stamp: 0, auth: Box::leak(Box::new(Arc::new(control).trust_identity("", ""))), once: None }
    }

    fn put() -> Op<'static> {
        Op::new(Kind::Put, b"k", b"v")
    }

    #[test]
    fn a_request_with_a_sequence_gets_a_scope_of_its_own() {
        let client_id = Bytes::from_static(&[1; 16]);
        let session = v1::Session { client_id, retry: true, ..Default::default() };
        let write = owned(put(), &Some(session.clone()), &None, anyone()).expect("a write");
        assert!(write.scope.is_none());
        assert_eq!(packed::ops(&write.pack()).next(), Some(Ok(Op { session: Some(([1; 16], 0)), ..put() })));
        let session = v1::Session { sequence: 7, acknowledged_below: 6, ..session };
        let write = owned(put(), &Some(session.clone()), &None, anyone()).expect("a write");
        let scope =
            Scope { client_id: [1; 16], sequence: 7, acknowledged_below: 6, operations: 1, is_retry: true };
        assert_eq!(write.scope, Some(scope));
        let packed = write.pack();
        let ops: Vec<_> = packed::ops(&packed).map(|op| op.expect("well formed")).collect();
        assert_eq!((Scope::read(&ops[0]), ops[1], ops.len()), (Some(scope), put(), 2));
        let session = v1::Session { acknowledged_below: 8, ..session };
        let failure = owned(put(), &Some(session), &None, anyone()).err().expect("must be refused");
        assert!(failure.message.contains("acknowledged_below is 8"), "{failure}");
    }
}
