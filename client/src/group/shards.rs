//! Scatter-gather and rerouting for calls on a keyspace that cannot go straight into the lane of one shard: they wait
//! for the shard map, span shards, or were packed by a stale map.

use super::map::{Map, Shard};
use super::resolver::{Lookup, Resolver};
use super::{Group, Target};
use crate::answer::{Node, OpAnswer, OpResult};
use crate::dispatch::frame::Waiter;
use crate::dispatch::lane::{Size, of_kind};
use crate::dispatch::{ended, round_up};
use crate::error::Error;
use crate::keyspace::partition;
use crate::packed::{self, Kind, Op};
use crate::retry::is_misdirected;
use crate::v1::failure::Reason;
use crate::v1::{self, Code};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The positions of some items of a call, and the result for them.
pub(crate) type Part<T> = (Vec<usize>, Result<T, Error>);

/// The shards of a keyspace, for one call.
pub(crate) struct Shards {
    group: Group,
    resolver: Arc<Resolver>,
    deadline: Instant,
}

impl Group {
    /// The shards for a call with this deadline; `None` for a numbered group.
    pub(crate) fn shards(&self, deadline: Instant) -> Option<Shards> {
        let Target::Keyspace(resolver) = &self.target else { return None };
        Some(Shards { group: self.clone(), resolver: resolver.clone(), deadline })
    }

    /// Calls `call` with the shard that has a key, and again if the map was stale. For a key above the partitions,
    /// `call` gets the whole keyspace, which any node can read.
    pub(crate) async fn call_at<T, F>(&self, key: &[u8], call: impl Fn(Group) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let Some(shards) = self.shards(self.deadline()) else { return call(self.clone()).await };
        let mut map = shards.map(Lookup::Cached).await?;
        loop {
            match call(shards.group_of(map.shard_of(key))).await {
                Err(cause) if is_misdirected(&cause) => map = shards.after(&map, &cause).await?,
                result => return result,
            }
        }
    }
}

impl Shards {
    pub async fn map(&self, lookup: Lookup) -> Result<Arc<Map>, Error> {
        self.resolver.map(lookup, self.deadline).await
    }

    async fn after(&self, tried: &Arc<Map>, cause: &Error) -> Result<Arc<Map>, Error> {
        self.resolver.after(tried, cause, self.deadline).await
    }

    /// Returns a map that passes the check. Asks a node before it refuses a call, because the keyspace may have been
    /// created again with another depth.
    pub async fn checked(
        &self,
        map: Arc<Map>,
        check: impl Fn(&Map) -> Result<(), Error>,
    ) -> Result<Arc<Map>, Error> {
        if check(&map).is_ok() {
            return Ok(map);
        }
        let map = self.map(Lookup::Recent).await?;
        check(&map).map(|()| map)
    }

    /// The shard that has a key. Refuses a key above the partitions.
    pub async fn shard_of(&self, map: Arc<Map>, key: &[u8]) -> Result<Shard, Error> {
        let shard = |map: &Map| map.shard_of(key).cloned().ok_or_else(|| map.above(key));
        shard(&*self.checked(map, |map| shard(map).map(drop)).await?)
    }

    fn left(&self) -> Duration {
        let left = self.deadline.saturating_duration_since(Instant::now());
        round_up(left, self.group.timeout)
    }

    /// A `Group` for one shard or the whole keyspace, with the remaining time as its timeout.
    fn group_of(&self, shard: Option<&Shard>) -> Group {
        let target = shard.map_or_else(|| self.group.target.clone(), |shard| Target::Group(shard.clone()));
        Group { target, timeout: self.left(), ..self.group.clone() }
    }

    /// Scatters `count` items over their shards, and calls those concurrently, each with the positions of its own
    /// items. The items of a shard that has changed are scattered again. Items without a shard go to the whole
    /// keyspace.
    pub async fn spread<T, F>(
        &self,
        mut map: Arc<Map>,
        count: usize,
        number_of: impl Fn(&Map, usize) -> Option<u32>,
        call: impl Fn(Group, &[usize]) -> F,
    ) -> Vec<Part<T>>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut open: Vec<usize> = (0..count).collect();
        let mut done = Vec::new();
        loop {
            let mut parts: BTreeMap<Option<u32>, Vec<usize>> = BTreeMap::new();
            open.drain(..).for_each(|at| parts.entry(number_of(&map, at)).or_default().push(at));
            let mut calls = Vec::new();
            for (number, items) in &parts {
                calls.push(call(self.group_of(number.map(|number| &map.shards[number as usize])), items));
            }
            let mut cause = None;
            for (result, items) in join_all(calls).await.into_iter().zip(parts.into_values()) {
                match result {
                    Err(error) if is_misdirected(&error) => {
                        open.extend(items);
                        cause = Some(error);
                    }
                    result => done.push((items, result)),
                }
            }
            let Some(cause) = cause else { return done };
            open.sort_unstable();
            match self.after(&map, &cause).await {
                Ok(next) => map = next,
                Err(error) => {
                    done.push((open, Err(error)));
                    return done;
                }
            }
        }
    }

    /// Writes a batch shard by shard. `write` gets packed items, and returns the answer to a batch.
    pub async fn write_batch<F>(
        &self,
        map: Arc<Map>,
        items: &[u8],
        write: impl Fn(Group, Bytes) -> F,
    ) -> Result<OpResult, Error>
    where
        F: Future<Output = Result<OpResult, Error>>,
    {
        let items: Vec<Op<'_>> = packed::ops(items).flatten().collect();
        let write_part = |group: Group, positions: &[usize]| {
            let mut ops = Vec::new();
            let count = positions.len();
            positions.iter().for_each(|at| items[*at].pack(&mut ops));
            let written = write(group, ops.into());
            async move { item_codes(written.await?, count) }
        };
        let number_of = |map: &Map, at: usize| Some(map.number_for_item(items[at].key));
        let parts = self.spread(map, items.len(), number_of, write_part).await;
        let mut codes = vec![0; items.len()];
        let mut index = 0;
        let mut failures = Vec::new();
        let mut answered = 0;
        for (positions, result) in parts {
            match result {
                Ok((own_index, own)) => {
                    index = if own.len() == codes.len() { own_index } else { 0 };
                    answered += own.len();
                    positions.into_iter().zip(own).for_each(|(at, code)| codes[at] = code);
                }
                Err(error) => failures.push((positions, error)),
            }
        }
        let done = format!("{answered} of the {} items of the batch were carried out", codes.len());
        let errors = failures.iter().map(|(_, error)| error.clone()).collect();
        fail_in_part(errors, (answered > 0).then_some(done)).map_err(|error| {
            // A batch on one shard has failed as a whole.
            if answered == 0 && failures.len() == 1 {
                return error;
            }
            error.with_item_results(0, item_results(&codes, failures))
        })?;
        Ok(OpResult { index, lag_ms: None, answer: OpAnswer::Batch(Code::Success, codes.into()) })
    }

    /// Sends an operation whose permits have been acquired. It reaches the lanes of its shards before any later
    /// operation.
    pub fn send(self, op: &Op<'_>, waiter: Waiter) {
        let size = Size::of(op);
        let op = Packed::of(op);
        let resolver = self.resolver.clone();
        let deadline = self.deadline;
        let then = move |map: Result<Arc<Map>, Error>| {
            let runtime = self.group.handle.shared().runtime.clone();
            let _entered = runtime.enter();
            let mut call = Box::pin(self.finish(map, op, size, waiter));
            // Poll once inline, which queues the operation in order. Spawned tasks would start in any order.
            if tokio::task::unconstrained(&mut call).now_or_never().is_none() {
                runtime.spawn(call);
            }
        };
        resolver.with_map(Lookup::Cached, deadline, Box::new(then));
    }

    /// Sends an operation from a frame that went to the wrong shard. Its permits were released with the frame.
    pub fn send_again(mut self, op: &Op<'_>, waiter: Waiter, lookup: Lookup) {
        let size = Size::of(op);
        let op = Packed::of(op);
        // Round the timeout up, so that the operations of the frame have equal timeouts and share frames again.
        let left = self.deadline.saturating_duration_since(Instant::now());
        self.group.timeout = Duration::from_millis((left.as_millis() as u64).next_multiple_of(50));
        self.group.handle.shared().runtime.clone().spawn(async move {
            if let Err(error) = self.group.handle.shared().acquire_permits(size, left).await {
                return waiter.fail(error);
            }
            let map = self.map(lookup).await;
            self.finish(map, op, size, waiter).await;
        });
    }

    async fn finish(self, map: Result<Arc<Map>, Error>, op: Packed, size: Size, waiter: Waiter) {
        let result = async { self.call(map?, &op.read()?).await }.await;
        self.group.handle.shared().limiter.give_back(size.ops, size.units as usize);
        waiter.finish(result);
    }

    async fn call(&self, mut map: Arc<Map>, op: &Op<'_>) -> Result<OpResult, Error> {
        loop {
            map = self.checked(map, |map| map.place(op).map(drop)).await?;
            let result = match (map.place(op)?, op.kind) {
                (Some(shard), _) => call_part(self.group_of(Some(shard)), *op).await,
                (None, Kind::Get) => return self.get_above(op.key).await,
                (None, Kind::Batch) => {
                    let write = |group, items: Bytes| async move {
                        call_part(group, Op { value: &items, ..*op }).await
                    };
                    return self.write_batch(map, op.value, write).await;
                }
                (None, _) => return self.change_owned(map, op).await,
            };
            match result {
                Err(cause) if is_misdirected(&cause) => map = self.after(&map, &cause).await?,
                result => return result,
            }
        }
    }

    async fn get_above(&self, key: &[u8]) -> Result<OpResult, Error> {
        let key = Bytes::copy_from_slice(key);
        let group = self.group_of(None);
        let request = v1::GetRequest { group_id: 0, key, consistency: group.consistency.into() };
        let read = group.unary_read(move |mut kv, attempt| {
            let request = attempt.wrap(request.clone());
            async move { kv.get(request).await }
        });
        let response = read.await?;
        let absent = OpAnswer::Code(response.code());
        let answer =
            response.node.map_or(absent, |node| OpAnswer::Node(Node { key: Bytes::new(), ..node.into() }));
        Ok(OpResult { index: response.index, lag_ms: response.lag_ms, answer })
    }

    /// Sends a keep-alive or drop-owner to one shard. A drop covers only the partition that the caller has named.
    async fn change_owned_on(&self, map: &Map, shard: &Shard, op: Op<'_>) -> Result<OpResult, Error> {
        let named = if op.kind == Kind::DropOwner { self.group.partition.as_deref() } else { None };
        if let Some(key @ [_, ..]) = named.and_then(|key| partition::of(key, map.keyspace.partition_depth)) {
            crate::limits::check_key(key).map_err(Error::refused)?;
            match call_part(self.group_of(Some(shard)), Op { key, ..op }).await {
                // A leader of 0.24.0 or earlier can only cover its whole shard.
                Err(error) if error.is_definite() && error.message().contains("does not take a key") => {}
                result => return result,
            }
        }
        call_part(self.group_of(Some(shard)), op).await
    }

    /// Sends a keep-alive or drop-owner to all its shards. If a shard has changed, all are called again, so that no new
    /// one is missed.
    async fn change_owned(&self, mut map: Arc<Map>, op: &Op<'_>) -> Result<OpResult, Error> {
        let mut count = 0_u32;
        let mut code = Code::Success;
        loop {
            let shards = match &self.group.partition {
                Some(key) => vec![self.shard_of(map.clone(), key).await?],
                None => map.shards.clone(),
            };
            let calls: Vec<_> = shards.iter().map(|shard| self.change_owned_on(&map, shard, *op)).collect();
            let mut index = 0;
            let mut failures = Vec::new();
            for result in join_all(calls).await {
                match result {
                    Ok(result) => {
                        if let OpAnswer::Count(_, own) = result.answer {
                            count = count.saturating_add(own);
                        }
                        code = if code == Code::Success { result.code() } else { code };
                        index = if shards.len() == 1 { result.index } else { 0 };
                    }
                    Err(error) => failures.push(error),
                }
            }
            if !failures.is_empty() && failures.iter().all(is_misdirected) {
                match self.after(&map, &failures[0]).await {
                    Ok(next) => {
                        map = next;
                        if op.kind == Kind::KeepAlive {
                            count = 0;
                        }
                        continue;
                    }
                    Err(error) => failures = vec![error],
                }
            }
            let verb = if op.kind == Kind::KeepAlive { "renewed" } else { "removed" };
            fail_in_part(failures, (count > 0).then(|| format!("{count} {verb}")))?;
            return Ok(OpResult { index, lag_ms: None, answer: OpAnswer::Count(code, count) });
        }
    }
}

/// An owned copy of an operation, which outlives the call that made it.
struct Packed(Vec<u8>);

impl Packed {
    fn of(op: &Op<'_>) -> Packed {
        let mut bytes = Vec::with_capacity(op.packed_len());
        op.pack(&mut bytes);
        Packed(bytes)
    }

    fn read(&self) -> Result<Op<'_>, Error> {
        packed::ops(&self.0).flatten().next().ok_or_else(|| Error::invalid("the operation cannot be packed"))
    }
}

/// Sends an operation to one shard, under the permits of the whole call.
async fn call_part(shard: Group, op: Op<'_>) -> Result<OpResult, Error> {
    let (caller, answer) = oneshot::channel();
    shard.send(&op, Size { units: 0, ..Size::of(&op) }, shard.timeout, Waiter::Part(caller));
    answer.await.unwrap_or_else(|_| Err(of_kind(shard.lane_kind(op.kind), ended())))
}

/// The index and the codes in one shard's answer to a batch.
fn item_codes(result: OpResult, count: usize) -> Result<(u64, Bytes), Error> {
    match result.answer {
        OpAnswer::Batch(Code::Success, codes) if codes.len() != count => {
            let message =
                format!("a shard returned {} codes for {count} items; please report it", codes.len());
            Err(Error::outcome_unknown(Reason::Internal, message))
        }
        OpAnswer::Batch(Code::Success, codes) if codes.iter().all(|code| *code == Code::WrongShard as u8) => {
            Err(Error::wrong_shard())
        }
        OpAnswer::Batch(Code::Success, codes) => Ok((result.index, codes)),
        answer => Err(Error::refused(answer.code())),
    }
}

/// The code of each item of a batch, or the error of its shard. `failures` has the positions of those items.
fn item_results(codes: &[u8], failures: Vec<(Vec<usize>, Error)>) -> Vec<Result<Code, Error>> {
    let mut results = Vec::from_iter(codes.iter().map(|code| super::batch::known_code((*code).into())));
    for (positions, error) in failures {
        positions.into_iter().for_each(|at| results[at] = Err(error.clone()));
    }
    results
}

/// Fails a write if any shard has failed. The failure is definite only if nothing was `done`, and no other shard may
/// have written.
fn fail_in_part(failures: Vec<Error>, done: Option<String>) -> Result<(), Error> {
    let Some(error) = failures.into_iter().min_by_key(Error::is_definite) else { return Ok(()) };
    Err(match done {
        Some(done) => Error::outcome_unknown(
            error.reason(),
            format!("{done}, but another shard failed: {}", error.message()),
        ),
        None => error,
    })
}
