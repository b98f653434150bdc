//! Batches. Small ones are sent in frames like single operations, large ones as unary calls.

use crate::answer::{BatchRead, BatchWritten, Node, OpAnswer, OpResult, PutOptions};
use crate::dispatch::frame::ManyResults;
use crate::error::Error;
use crate::group::Group;
use crate::group::map::Map;
use crate::group::resolver::Lookup;
use crate::group::unary::{Attempt, Kv};
use crate::limits::{FRAME_BYTES_TARGET, check_key_or_root};
use crate::packed::{self, Kind, Op};
use crate::v1::{self, Code};
use bytes::Bytes;
use dtkv_contract::check::{check_batch_size, check_item, check_rules};

impl Group {
    /// Puts many values, in order and in one step, without rollback. In a keyspace, each shard takes its items in a
    /// step of its own.
    ///
    /// # Errors
    /// The batch fails if any item does, and [`Error::item_results`] has the result of each. The kind is
    /// `OutcomeUnknown` unless no item was applied. `InvalidRequest` if the batch is empty or exceeds 1,024 items or
    /// 4 MiB. See also [`Group`](Group#errors).
    pub async fn batch_put<K, V>(
        &self,
        items: impl IntoIterator<Item = (K, V)>,
    ) -> Result<BatchWritten, Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        self.batch_put_with(items, PutOptions::default()).await
    }

    /// Like [`Group::batch_put`], with options for all items.
    ///
    /// # Errors
    /// See [`Group::batch_put`]; also `InvalidRequest` if the options contain an expected index.
    pub async fn batch_put_with<K, V>(
        &self,
        items: impl IntoIterator<Item = (K, V)>,
        options: PutOptions,
    ) -> Result<BatchWritten, Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        let mut packer = Packer::default();
        for (key, value) in items {
            packer.push(&options.op(key.as_ref(), value.as_ref()).allow_empty(self.allow_empty))?;
        }
        write(self, packer).await
    }

    /// Removes many keys, in order and in one step, without rollback. A missing key is no failure.
    ///
    /// # Errors
    /// See [`Group::batch_put`].
    pub async fn batch_remove<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BatchWritten, Error> {
        let mut packer = Packer::default();
        for key in keys {
            packer.push(&Op::new(Kind::Remove, key.as_ref(), b""))?;
        }
        write(self, packer).await
    }

    /// Reads many nodes from the same state; in a keyspace, from one state of each shard.
    ///
    /// # Errors
    /// See [`Group::batch_put`]. A read never has an unknown outcome.
    pub async fn batch_get<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BatchRead, Error> {
        let keys = keys.into_iter().map(|key| Bytes::copy_from_slice(key.as_ref())).collect();
        read(self, keys).await
    }
}

/// Checks and packs the items of a batch of writes.
#[derive(Default)]
struct Packer {
    ops: Vec<u8>,
    items: usize,
    bytes: usize,
}

impl Packer {
    pub fn push(&mut self, op: &Op<'_>) -> Result<(), Error> {
        self.check(op)?;
        op.pack(&mut self.ops);
        Ok(())
    }

    /// Checks an item, and the size of the batch including it.
    fn check(&mut self, op: &Op<'_>) -> Result<(), Error> {
        let refused = |code| Error::refused(code).context(format!("item {} of the batch", self.items));
        check_rules(op).map_err(refused)?;
        check_item(op, op.kind).map_err(Error::invalid)?;
        self.items += 1;
        self.bytes += op.key.len() + op.value.len();
        self.check_size()
    }

    fn check_size(&self) -> Result<(), Error> {
        check_batch_size(self.items, self.bytes).map_err(Error::invalid)
    }
}

/// Sends a packed batch of puts or of removes.
async fn write(group: &Group, batch: Packer) -> Result<BatchWritten, Error> {
    batch.check_size()?;
    let result = if batch.ops.len() > FRAME_BYTES_TARGET {
        Box::pin(write_large(group, batch.ops.into())).await?
    } else {
        group.call(&Op::new(Kind::Batch, b"", &batch.ops)).await?
    };
    match result.answer {
        OpAnswer::Batch(Code::Success, codes) => {
            written(result.index, codes.iter().map(|&code| i32::from(code)))
        }
        _ => Err(Error::refused(result.code())),
    }
}

fn written(index: u64, codes: impl Iterator<Item = i32>) -> Result<BatchWritten, Error> {
    let codes: Vec<Code> = codes.map(known_code).collect::<Result<_, _>>()?;
    let is_refusal = |code: &Code| !matches!(code, Code::Success | Code::SuccessOverwrite | Code::NotFound);
    let Some(first) = codes.iter().position(is_refusal) else { return Ok(BatchWritten { index, codes }) };
    let refused = codes.iter().filter(|code| is_refusal(code)).count();
    let summary = format!("{refused} of {} items were refused, first item {first}", codes.len());
    let cause = Error::refused(codes[first]);
    let error = if refused == codes.len() { cause.context(summary) } else { cause.after(summary) };
    Err(error.with_item_results(index, codes.into_iter().map(Ok).collect()))
}

pub(super) fn known_code(number: i32) -> Result<Code, Error> {
    Code::try_from(number).map_err(|error| {
        let message = format!("the store returned a code that this client does not know; update it: {error}");
        Error::outcome_unknown(v1::failure::Reason::Internal, message)
    })
}

async fn write_large(group: &Group, ops: Bytes) -> Result<OpResult, Error> {
    let Some(shards) = group.shards(group.deadline()) else { return write_unary(group.clone(), ops).await };
    let guard = group.guard.as_ref().map(|token| (token.fencing_token(), &token.lock()[..]));
    let batch = Op { guard, ..Op::new(Kind::Batch, b"", &ops) };
    let map = shards.checked(shards.map(Lookup::Cached).await?, |map| map.place(&batch).map(drop)).await?;
    shards.write_batch(map, &ops, write_unary).await
}

async fn write_unary(group: Group, ops: Bytes) -> Result<OpResult, Error> {
    let group = &group;
    let ops = &ops;
    let first = packed::ops(ops).next().and_then(Result::ok);
    let response = if first.is_some_and(|op| op.kind == Kind::Remove) {
        let request =
            v1::BatchRemoveRequest { guard: group.guard_message(), ..remove_request(group.id(), ops) };
        let call = move |mut kv: Kv, attempt: Attempt| {
            let request = v1::BatchRemoveRequest { session: attempt.session.clone(), ..request.clone() };
            async move { kv.batch_remove(attempt.wrap(request)).await }
        };
        group.unary_write(call).await?
    } else {
        let request = v1::BatchPutRequest { guard: group.guard_message(), ..put_request(group.id(), ops) };
        let call = move |mut kv: Kv, attempt: Attempt| {
            let request = v1::BatchPutRequest { session: attempt.session.clone(), ..request.clone() };
            async move { kv.batch_put(attempt.wrap(request)).await }
        };
        group.unary_write(call).await?
    };
    let codes = response.codes.iter().map(|code| u8::try_from(*code).unwrap_or(u8::MAX)).collect();
    Ok(OpResult { index: response.index, lag_ms: None, answer: OpAnswer::Batch(response.code(), codes) })
}

fn put_request(group_id: u32, ops: &Bytes) -> v1::BatchPutRequest {
    let mut request = v1::BatchPutRequest { group_id, ..Default::default() };
    for op in packed::ops(ops).flatten() {
        request.create_parents |= op.create_parents;
        request.allow_empty |= op.uses_empty_value();
        request.items.push(v1::KeyValue { key: ops.slice_ref(op.key), value: ops.slice_ref(op.value) });
    }
    request
}

fn remove_request(group_id: u32, ops: &Bytes) -> v1::BatchRemoveRequest {
    let keys = packed::ops(ops).flatten().map(|op| ops.slice_ref(op.key)).collect();
    v1::BatchRemoveRequest { group_id, keys, ..Default::default() }
}

async fn read(group: &Group, keys: Vec<Bytes>) -> Result<BatchRead, Error> {
    let mut bytes = 0;
    for (item, key) in keys.iter().enumerate() {
        check_key_or_root(key)
            .map_err(|code| Error::refused(code).context(format!("item {item} of the batch")))?;
        bytes += key.len();
    }
    check_batch_size(keys.len(), bytes).map_err(Error::invalid)?;
    let Some(shards) = group.shards(group.deadline()) else { return read_together(group, keys).await };
    let number_of = |map: &Map, at: usize| map.keyspace.shard_of(&keys[at]);
    let read_part = |group: Group, positions: &[usize]| {
        let keys = positions.iter().map(|at| keys[*at].clone()).collect();
        async move { read_together(&group, keys).await }
    };
    let mut parts = shards.spread(shards.map(Lookup::Cached).await?, keys.len(), number_of, read_part).await;
    if parts.len() == 1 {
        return parts.swap_remove(0).1;
    }
    let mut all = BatchRead { index: 0, lag_ms: Some(0), nodes: vec![None; keys.len()] };
    for (positions, part) in parts {
        let part = part?;
        all.lag_ms = all.lag_ms.zip(part.lag_ms).map(|(one, other)| one.max(other));
        positions.into_iter().zip(part.nodes).for_each(|(at, node)| all.nodes[at] = node);
    }
    Ok(all)
}

/// Reads many keys with one request.
async fn read_together(group: &Group, keys: Vec<Bytes>) -> Result<BatchRead, Error> {
    match group.call_gets(&keys).await {
        Some(results) => from_frame(keys, results?),
        None => read_unary(group, keys).await,
    }
}

fn from_frame(keys: Vec<Bytes>, results: ManyResults) -> Result<BatchRead, Error> {
    let nodes: Result<Vec<_>, Error> = keys
        .into_iter()
        .zip(results.answers)
        .map(|(key, answer)| match answer {
            OpAnswer::Node(node) => Ok(Some(Node { key, ..node })),
            OpAnswer::Code(Code::NotFound) => Ok(None),
            other => Err(Error::refused(other.code())),
        })
        .collect();
    Ok(BatchRead { index: results.index, lag_ms: results.lag_ms, nodes: nodes? })
}

async fn read_unary(group: &Group, keys: Vec<Bytes>) -> Result<BatchRead, Error> {
    let request = v1::BatchGetRequest {
        group_id: group.id(),
        keys: keys.clone(),
        consistency: group.consistency.into(),
    };
    let response = group
        .unary_read(move |mut kv, attempt| {
            let request = attempt.wrap(request.clone());
            async move { kv.batch_get(request).await }
        })
        .await?;
    let index = response.index;
    let lag_ms = response.lag_ms;
    let nodes: Result<Vec<_>, Error> = response.items.into_iter().map(item_node).collect();
    Ok(BatchRead { index, lag_ms, nodes: nodes? })
}

fn item_node(item: v1::BatchGetItem) -> Result<Option<Node>, Error> {
    match item.code() {
        Code::Success => Ok(item.node.map(Node::from)),
        Code::NotFound => Ok(None),
        code => Err(Error::refused(code)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::BATCH_ITEMS_MAX;

    #[test]
    fn batch_beyond_a_limit_is_refused_naming_it() {
        let mut packer = Packer::default();
        for _ in 0..BATCH_ITEMS_MAX {
            packer.push(&Op::new(Kind::Remove, b"a", b"")).unwrap();
        }
        let error = packer.push(&Op::new(Kind::Remove, b"a", b"")).unwrap_err();
        assert!(error.message().contains("1024 items"), "{error}");
        let mut packer = Packer::default();
        let value = vec![1; 1 << 20];
        let refused = (0..5).find_map(|_| packer.push(&Op::new(Kind::Put, b"a", &value)).err()).unwrap();
        assert!(refused.message().contains("4194304 bytes"), "{refused}");
    }

    #[test]
    fn bad_item_is_named_by_its_position() {
        let mut packer = Packer::default();
        packer.push(&Op::new(Kind::Put, b"a", b"1")).unwrap();
        let error = packer.push(&Op::new(Kind::Put, b"a..b", b"1")).unwrap_err();
        assert_eq!(error.code(), Some(Code::InvalidKey));
        assert!(error.message().starts_with("item 1"), "{error}");
    }

    #[test]
    fn large_batch_becomes_the_same_unary_request() {
        let mut packer = Packer::default();
        packer.push(&Op { create_parents: true, ..Op::new(Kind::Put, b"a.b", b"1") }).unwrap();
        packer.push(&Op { create_parents: true, ..Op::new(Kind::Put, b"c", b"22") }).unwrap();
        let request = put_request(3, &packer.ops.into());
        assert!(request.create_parents);
        assert_eq!(request.items.len(), 2);
        assert_eq!(request.items[1].key, "c");
        assert_eq!(request.items[1].value, "22");
    }
}
