//! Scatter-gather for batches: splits them by shard, and puts the results back into the order of the request.
//!
//! All parts of a batch carry its sequence number, so each shard applies its part only once. That survives a split:
//! both halves inherit the cached answer, with the codes for their parent's part, whose items follow from the keys and
//! the parent's level.

use super::Routed;
use super::list::{implicit, worst_lag};
use super::router::Router;
use super::routes::lock_of;
use crate::calls;
use crate::calls::unary::put_item;
use crate::calls::unary::{check_keys, not_a_result};
use bytes::Bytes;
use dtkv_contract::check::check_batch_size;
use dtkv_contract::check::check_rules;
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::limits::{ANSWER_BYTES_MAX, GET_PAGE_BYTES_MAX};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, BatchGetItem, BatchGetRequest, BatchGetResponse, BatchWriteResponse, Code};
use dtkv_node_base::disk_format::FORMAT_PARTITION_RULES;
use dtkv_node_base::failure::Failure;
use futures::{StreamExt, stream};
use prost::Message;

/// Limits the memory of concurrent reads, because each shard may return an answer of the maximum size.
const READS_AT_ONCE: usize = 4;

/// The overhead of an item in a response.
const ITEM_OVERHEAD_BYTES: usize = 8;

/// The positions of the items of a batch.
#[derive(Default)]
struct Parts {
    /// The positions for each shard. Shards are in the order of their first items.
    of_shards: Vec<(u32, Vec<usize>)>,
    /// The positions of keys above the partitions, which belong to no single shard.
    above: Vec<usize>,
}

fn pick<T: Clone>(items: &[T], positions: &[usize]) -> Vec<T> {
    positions.iter().map(|at| items[*at].clone()).collect()
}

impl Router<'_> {
    fn split(&self, keys: &[Bytes]) -> Parts {
        let mut parts = Parts::default();
        for (at, key) in keys.iter().enumerate() {
            let shard = self.shard_of(key);
            match (shard, parts.of_shards.iter_mut().find(|part| Some(part.0) == shard)) {
                (_, Some((_, positions))) => positions.push(at),
                (Some(shard), None) => parts.of_shards.push((shard, vec![at])),
                (None, _) => parts.above.push(at),
            }
        }
        parts
    }

    pub async fn batch_put(&self, request: &v1::BatchPutRequest) -> Result<BatchWriteResponse, Failure> {
        let bytes = request.items.iter().map(|item| item.key.len() + item.value.len()).sum();
        check_batch_size(request.items.len(), bytes).map_err(Failure::invalid)?;
        let keys: Vec<Bytes> = request.items.iter().map(|item| item.key.clone()).collect();
        let empty = v1::BatchPutRequest { items: Vec::new(), ..request.clone() };
        let part = |at: &[usize]| v1::BatchPutRequest { items: pick(&request.items, at), ..empty.clone() };
        let is_valid = |at: usize| check_rules(&put_item(&request.items[at], request)).is_ok();
        self.write_batch::<calls::BatchPut>(&keys, &request.session, &request.guard, part, is_valid).await
    }

    pub async fn batch_remove(
        &self,
        request: &v1::BatchRemoveRequest,
    ) -> Result<BatchWriteResponse, Failure> {
        check_keys(&request.keys)?;
        let empty = v1::BatchRemoveRequest { keys: Vec::new(), ..request.clone() };
        let part = |at: &[usize]| v1::BatchRemoveRequest { keys: pick(&request.keys, at), ..empty.clone() };
        let is_valid = |at: usize| check_rules(&Op::new(Kind::Remove, &request.keys[at], b"")).is_ok();
        self.write_batch::<calls::BatchRemove>(
            &request.keys,
            &request.session,
            &request.guard,
            part,
            is_valid,
        )
        .await
    }

    async fn write_batch<C: Routed<Response = BatchWriteResponse>>(
        &self,
        keys: &[Bytes],
        session: &Option<v1::Session>,
        guard: &Option<v1::Guard>,
        part: impl Fn(&[usize]) -> C::Request,
        is_valid: impl Fn(usize) -> bool,
    ) -> Result<BatchWriteResponse, Failure> {
        let is_numbered =
            self.caller.once.is_some() || session.as_ref().is_some_and(|session| session.sequence > 0);
        let what = if guard.is_some() {
            "a batch with its guard"
        } else {
            "until all nodes run 0.25.0, a batch with a sequence or idempotency key"
        };
        let only = self.only_shard(what, keys.iter().map(|key| &key[..]).chain(lock_of(guard)));
        let awaits_upgrade = is_numbered && self.service.0.engine.format() < FORMAT_PARTITION_RULES;
        if only.is_ok() || awaits_upgrade || guard.is_some() {
            let mut answer = self.ask::<C>(only?, part(&Vec::from_iter(0..keys.len()))).await?;
            answer.codes.truncate(keys.len());
            return Ok(answer);
        }
        let request = |shard: &v1::Shard| {
            let positions = positions_in(shard, keys);
            if positions.is_empty() { None } else { Some(part(&positions)) }
        };
        let mut answers = Vec::new();
        let mut positions = Vec::new();
        for (shard, mut answer) in self.write_each::<C>(request).await? {
            let own = positions_in(&shard, keys);
            if answer.codes.len() > own.len() {
                let valid_at = |level| {
                    Vec::from_iter(
                        positions_in(&shard.ancestor(level), keys).into_iter().filter(|at| is_valid(*at)),
                    )
                };
                pick_cached(&mut answer.codes, &own, (0..shard.level).map(valid_at));
            }
            answers.push(answer);
            positions.push(own);
        }
        join_writes(answers, positions.into_iter(), keys.len())
    }

    pub async fn get(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, Failure> {
        if let Some(shard) = self.shard_of(&request.key) {
            return self.ask::<calls::Get>(shard, request.clone()).await;
        }
        let copies = self.read_all::<calls::Get>(request).await?;
        let BatchGetItem { code, node } =
            directory(&request.key, copies.iter().any(|copy| copy.node.is_some()));
        Ok(v1::GetResponse { code, index: 0, node, lag_ms: worst_lag(copies.iter().map(|copy| copy.lag_ms)) })
    }

    pub async fn batch_get<C: Routed<Request = BatchGetRequest, Response = BatchGetResponse>>(
        &self,
        request: &BatchGetRequest,
        is_page: bool,
    ) -> Result<BatchGetResponse, Failure> {
        let keys = &request.keys;
        let key_bytes = check_keys(&request.keys)?;
        let only = self.only_shard("", keys.iter().map(|key| &key[..]));
        if let Ok(shard) = only {
            return self.ask::<C>(shard, request.clone()).await;
        }
        let part = |at: &[usize]| BatchGetRequest { keys: pick(keys, at), ..*request };
        let Parts { of_shards, above } = self.split(keys);
        let mut items = vec![None; keys.len()];
        let mut lags = Vec::new();
        let mut permit = self.reserve(key_bytes)?;
        if !above.is_empty() {
            let asked =
                (0..self.keyspace.shards).map(|shard| self.ask::<calls::BatchGet>(shard, part(&above)));
            let mut copies = stream::iter(Vec::from_iter(asked)).buffered(READS_AT_ONCE);
            above.iter().for_each(|at| items[*at] = Some(directory(&keys[*at], false)));
            while let Some(copy) = copies.next().await.transpose()? {
                lags.push(copy.lag_ms);
                let found = above.iter().zip(copy.items).filter(|(_, item)| item.node.is_some());
                found.for_each(|(at, _)| items[*at] = Some(directory(&keys[*at], true)));
            }
        }
        let asked: Vec<_> = of_shards.iter().map(|(shard, at)| self.ask::<C>(*shard, part(at))).collect();
        let mut answers = stream::iter(asked).buffered(READS_AT_ONCE);
        let mut bytes = 0;
        for (_, positions) in &of_shards {
            let answer = answers.next().await.ok_or_else(not_a_result)??;
            permit.grow(answer.encoded_len());
            bytes += answer.encoded_len();
            lags.push(answer.lag_ms);
            positions.iter().zip(answer.items).for_each(|(at, item)| items[*at] = Some(item));
            if bytes > ANSWER_BYTES_MAX + key_bytes {
                if is_page {
                    break;
                }
                return Err(too_large());
            }
        }
        let items = first_items(items, if is_page { GET_PAGE_BYTES_MAX } else { usize::MAX });
        Ok(BatchGetResponse {
            index: 0,
            remaining: (keys.len() - items.len()) as u32,
            items,
            lag_ms: worst_lag(lags),
        })
    }
}

/// The positions of the keys that belong to a shard. As in `Router::shard_of`, invalid keys without a partition go to
/// shard 0.
fn positions_in(shard: &v1::Shard, keys: &[Bytes]) -> Vec<usize> {
    let has = |key: &[u8]| match partition::of(key, shard.partition_depth) {
        Some(partition) => shard.has(partition),
        None => shard.number == 0 && check_key_or_root(key).is_err(),
    };
    (0..keys.len()).filter(|at| has(&keys[*at])).collect()
}

/// Extracts a shard's codes from an answer that was cached before a split. In `codes`, those for the `own` items are
/// followed by those that an ancestor gave to its part. The ancestors' `parts` contain each other, so the number of
/// codes shows which part it was.
fn pick_cached(codes: &mut Vec<i32>, own: &[usize], mut parts: impl Iterator<Item = Vec<usize>>) {
    let cached = codes.split_off(own.len());
    let Some(part) = parts.find(|part| part.len() == cached.len()) else { return };
    for (code, at) in codes.iter_mut().zip(own) {
        *code = part.binary_search(at).map_or(*code, |found| cached[found]);
    }
}

fn join_writes(
    answers: Vec<BatchWriteResponse>,
    positions: impl Iterator<Item = Vec<usize>>,
    count: usize,
) -> Result<BatchWriteResponse, Failure> {
    let is_expired = |answer: &BatchWriteResponse| answer.code() == Code::SessionExpired;
    if answers.iter().any(is_expired) {
        // After `SESSION_EXPIRED`, a client would resend the whole batch under another sequence, and so apply some
        // parts twice. Parts without an index have only invalid items.
        if answers.iter().any(|answer| !is_expired(answer) && answer.index > 0) {
            let message = "some shards have applied their part of the batch, and others no longer accept its sequence \
                           (SESSION_EXPIRED); read the keys, and write the rest with another client id";
            return Err(Failure::precondition(message).unknown());
        }
        let lowest_sequence = answers.iter().filter_map(|answer| answer.lowest_sequence).max();
        return Ok(BatchWriteResponse {
            code: Code::SessionExpired.into(),
            lowest_sequence,
            ..Default::default()
        });
    }
    let mut codes = vec![Code::AbovePartition.into(); count];
    let mut indexes = vec![0; count];
    for (answer, positions) in answers.into_iter().zip(positions) {
        // A part that was refused as a whole has no codes of its own.
        let results = answer.codes.into_iter().chain(std::iter::repeat(answer.code));
        for (at, code) in positions.into_iter().zip(results) {
            codes[at] = code;
            indexes[at] = answer.index;
        }
    }
    Ok(BatchWriteResponse { codes, indexes, ..Default::default() })
}

/// The items up to the first one that is missing or does not fit. The largest item always fits into an empty page.
fn first_items(items: Vec<Option<BatchGetItem>>, mut capacity: usize) -> Vec<BatchGetItem> {
    let take = |item: Option<BatchGetItem>| {
        capacity = capacity.checked_sub(item.as_ref()?.encoded_len() + ITEM_OVERHEAD_BYTES)?;
        item
    };
    items.into_iter().map_while(take).collect()
}

fn directory(key: &Bytes, exists: bool) -> BatchGetItem {
    let code = if exists { Code::Success } else { Code::NotFound };
    BatchGetItem { code: code.into(), node: exists.then(|| implicit(key)) }
}

fn too_large() -> Failure {
    Failure::invalid(format!(
        "the response is larger than the limit of {ANSWER_BYTES_MAX} bytes; request fewer keys at a time"
    ))
}
