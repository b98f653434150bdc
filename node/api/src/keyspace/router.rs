//! Finds the shards for one call, and sends it to them.

use super::routes::Answer;
use super::{Address, Routed};
use crate::access::AuthContext;
use crate::admission::{Access, BudgetPermit};
use crate::caller::{Caller, Forwarding};
use crate::calls::Needs;
use crate::rate_limits::cost::Cost;
use crate::service::Service;
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Keyspace, Shard};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all, try_join_all};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How often a call polls for a shard map that has a new shard.
const MAP_INTERVAL: Duration = Duration::from_millis(20);

/// One attempt of a call, with one map of its keyspace.
pub(crate) struct Router<'a> {
    pub service: &'a Service,
    pub address: &'a Address,
    pub keyspace: Arc<Keyspace>,
    pub caller: Caller,
    pub auth: &'a AuthContext,
    /// Whether a shard has been asked. The cost of a call covers only its first part, so further ones add to the
    /// estimated load.
    has_asked: AtomicBool,
}

impl Service {
    /// Runs `attempt` with the known shard map, and again with a newer one if a shard has split or is gone.
    pub(super) async fn route<'a, T, F: Future<Output = Result<T, Failure>>>(
        &'a self,
        address: &'a Address,
        caller: Caller,
        auth: &'a AuthContext,
        attempt: impl Fn(Router<'a>) -> F,
    ) -> Result<T, Failure> {
        let deadline = self.deadline_of(caller);
        let keyspace = self.resolve(&address.name, false, deadline).await?;
        self.route_from(keyspace, address, Caller { deadline: Some(deadline), ..caller }, auth, attempt).await
    }

    /// Like [`Service::route`], for a caller that has looked up the map.
    pub(super) async fn route_from<'a, T, F: Future<Output = Result<T, Failure>>>(
        &'a self,
        mut keyspace: Arc<Keyspace>,
        address: &'a Address,
        caller: Caller,
        auth: &'a AuthContext,
        attempt: impl Fn(Router<'a>) -> F,
    ) -> Result<T, Failure> {
        let deadline = self.deadline_of(caller);
        let caller = Caller { forwarding: Forwarding::On, deadline: Some(deadline), ..caller };
        loop {
            let has_asked = AtomicBool::new(false);
            let router =
                Router { service: self, address, keyspace: keyspace.clone(), caller, auth, has_asked };
            let failure = match attempt(router).await {
                Err(failure) if may_have_stale_map(&failure) => failure,
                result => return result,
            };
            keyspace = Box::pin(self.next_map(&keyspace, &failure, deadline)).await?;
        }
    }

    /// Waits for a shard map that is newer than `tried`. A shard splits before the nodes learn of it.
    async fn next_map(
        &self,
        tried: &Keyspace,
        failure: &Failure,
        deadline: Instant,
    ) -> Result<Arc<Keyspace>, Failure> {
        let mut must_refresh = false;
        loop {
            let map = self.resolve(&tried.name, must_refresh, deadline).await?;
            if (map.number, map.shards) != (tried.number, tried.shards) {
                return Ok(map);
            }
            if std::mem::replace(&mut must_refresh, true) {
                if failure.reason != Reason::WrongShard || clock::now() + 2 * MAP_INTERVAL >= deadline {
                    // NOT_FOUND would look like an answer about the key.
                    let message =
                        format!("a shard of {} is missing, see dtkv status: {}", tried.name, failure.message);
                    return Err(Failure::new(Reason::GroupNotReady, message));
                }
                tokio::time::sleep(MAP_INTERVAL).await;
            }
        }
    }
}

/// Whether a request that a shard has refused should go to its halves.
pub(super) fn has_split(shard: &Shard, failure: &Failure) -> bool {
    failure.reason == Reason::WrongShard && shard.halves()[1].is_valid()
}

fn may_have_stale_map(failure: &Failure) -> bool {
    !failure.outcome_unknown && matches!(failure.reason, Reason::GroupNotFound | Reason::WrongShard)
}

impl Router<'_> {
    /// The shard of a key, or `None` for a key above the partitions. An invalid key goes to shard 0, since any shard
    /// can refuse it.
    pub fn shard_of(&self, key: &[u8]) -> Option<u32> {
        self.keyspace.shard_of(key).or_else(|| check_key_or_root(key).is_err().then_some(0))
    }

    /// The shard of the one partition in which all these keys are. `what` names the call for the refusal.
    pub fn only_shard<'k>(
        &self,
        what: &str,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> Result<u32, Failure> {
        let keyspace = &*self.keyspace;
        let mut first = None;
        for key in keys.into_iter().filter(|key| check_key_or_root(key).is_ok()) {
            let above = || Failure::new(Reason::AbovePartition, partition::explain_above(keyspace, key));
            let partition = partition::of(key, keyspace.partition_depth).ok_or_else(above)?;
            let first = *first.get_or_insert(partition);
            if first != partition {
                let message = partition::explain_across(keyspace, what, first, partition);
                return Err(Failure::new(Reason::CrossPartition, message));
            }
        }
        Ok(first.and_then(|partition| keyspace.shard_of(partition)).unwrap_or(0))
    }

    /// The shard for a call about an owner; None if it goes to all of them.
    pub fn shard_of_owner(&self) -> Result<Option<u32>, Failure> {
        let Some(key) = &self.address.partition else {
            return Ok((self.keyspace.partition_depth == 0).then_some(0));
        };
        check_key_or_root(key)
            .map_err(|code| Failure::invalid(format!("the partition: {}", code.as_str_name())))?;
        self.only_shard("", [&key[..]]).map(Some)
    }

    /// Reserves bytes in the node's budget, against the share of the keyspace.
    pub fn reserve(&self, bytes: usize) -> Result<BudgetPermit, Failure> {
        self.service.0.budget.take(GroupId(self.keyspace.group_id(0)), bytes)
    }

    pub fn ask<C: Routed>(
        &self,
        shard: u32,
        request: C::Request,
    ) -> BoxFuture<'_, Result<C::Response, Failure>> {
        self.ask_stamped::<C>(shard, self.keyspace.stamp(shard), request)
    }

    fn ask_stamped<C: Routed>(
        &self,
        shard: u32,
        stamp: u64,
        mut request: C::Request,
    ) -> BoxFuture<'_, Result<C::Response, Failure>> {
        Box::pin(async move {
            let group = self.keyspace.group_id(shard);
            C::set_group(&mut request, group);
            if self.has_asked.swap(true, Relaxed) {
                let access = Access::of(C::destination(&request).1 != Needs::Write);
                self.service.add_debt(GroupId(group), Cost::of_part(access));
            }
            let caller = Caller { stamp, ..self.caller };
            let result = self.service.answer_allowed::<C>(caller, self.auth, None, &request).await;
            self.service.0.metrics.traffic.add(group, 1, result.as_ref().err());
            match result {
                Ok(answer) if answer.is_misdirected() => {
                    Err(Failure::new(Reason::WrongShard, format!("shard {shard} has split")))
                }
                result => result,
            }
        })
    }

    /// Sends the same read to every shard.
    pub async fn read_all<C: Routed>(&self, request: &C::Request) -> Result<Vec<C::Response>, Failure> {
        try_join_all((0..self.keyspace.shards).map(|shard| self.ask::<C>(shard, request.clone()))).await
    }

    /// Sends each shard its part of a write, and waits for all. The part of a shard that has split goes to its halves. A
    /// failure is definite only if that of every shard is.
    pub async fn write_each<C: Routed>(
        &self,
        part: impl Fn(&Shard) -> Option<C::Request>,
    ) -> Result<Vec<(Shard, C::Response)>, Failure> {
        let mut open = Vec::from_iter((0..self.keyspace.shards).map(|number| self.keyspace.shard(number)));
        let mut results = Vec::new();
        while !open.is_empty() {
            let ask = |shard: Shard| {
                Some(
                    self.ask_stamped::<C>(shard.number, shard.stamp(), part(&shard)?)
                        .map(|result| (shard, result)),
                )
            };
            let asked = Vec::from_iter(open.drain(..).filter_map(ask));
            for (shard, result) in join_all(asked).await {
                match result {
                    Err(failure) if has_split(&shard, &failure) => open.extend(shard.halves()),
                    result => results.push(result.map(|answer| (shard, answer))),
                }
            }
        }
        let failures = || results.iter().filter_map(|result| result.as_ref().err());
        let failed = failures().count();
        let all = results.len();
        match failures().max_by_key(|failure| failure.outcome_unknown).cloned() {
            None => results.into_iter().collect(),
            Some(failure) if failed == all => Err(failure),
            Some(failure) => {
                let message = format!(
                    "only {} of {all} shards have done their part: {}",
                    all - failed,
                    failure.message
                );
                Err(Failure { message, ..failure }.unknown())
            }
        }
    }
}
