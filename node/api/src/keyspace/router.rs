//! Finds the shards for one call, and sends it to them.

use super::{Address, Routed};
use crate::access::Pass;
use crate::admission::Hold;
use crate::caller::{Caller, Forwarding};
use crate::service::Service;
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::future::{BoxFuture, join_all, try_join_all};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// One attempt of a call, with one map of its keyspace.
pub(crate) struct Router<'a> {
    pub service: &'a Service,
    pub address: &'a Address,
    pub keyspace: Arc<Keyspace>,
    pub caller: Caller,
    pub pass: &'a Pass,
    /// Only one part of the first call of a connection pays for that.
    is_first: AtomicBool,
}

impl Service {
    /// Makes an attempt with the known map. If its shards are gone, the name may have other ones by now.
    pub(super) async fn route<'a, T, F: Future<Output = Result<T, Failure>>>(
        &'a self,
        address: &'a Address,
        caller: Caller,
        pass: &'a Pass,
        attempt: impl Fn(Router<'a>) -> F,
    ) -> Result<T, Failure> {
        let deadline = self.deadline_of(caller);
        let latest_turn = Some(self.latest_turn_of(caller));
        let caller = Caller { forwarding: Forwarding::On, deadline: Some(deadline), latest_turn, ..caller };
        let mut keyspace = self.resolve(&address.name, false, deadline).await?;
        loop {
            let is_first = caller.is_first.into();
            let router =
                Router { service: self, address, keyspace: keyspace.clone(), caller, pass, is_first };
            let failure = match attempt(router).await {
                Err(failure) if is_map_in_doubt(&failure) => failure,
                result => return result,
            };
            let tried = std::mem::replace(&mut keyspace, self.resolve(&address.name, true, deadline).await?);
            if tried == keyspace {
                // NOT_FOUND would look like an answer about the key.
                let message =
                    format!("a shard of {} is missing, see dtkv status: {}", tried.name, failure.message);
                return Err(Failure::new(Reason::GroupNotReady, message));
            }
        }
    }
}

fn is_map_in_doubt(failure: &Failure) -> bool {
    !failure.outcome_unknown && matches!(failure.reason, Reason::GroupNotFound | Reason::WrongShard)
}

impl Router<'_> {
    /// None for a key above the partitions. Any shard can refuse an invalid key.
    pub fn shard_of(&self, key: &[u8]) -> Option<u32> {
        self.keyspace.shard_of(key).or_else(|| check_key_or_root(key).is_err().then_some(0))
    }

    /// The shard of the one partition in which all these keys are. `what` names the call for the refusal.
    pub fn only_shard<'k>(
        &self,
        what: &str,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> Result<u32, Failure> {
        let (keyspace, mut first) = (&*self.keyspace, None);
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

    /// Reserves bytes on the account of the keyspace.
    pub fn hold(&self, bytes: usize) -> Result<Hold, Failure> {
        self.service.0.budget.take(GroupId(self.keyspace.group_id(0)), bytes)
    }

    pub fn caller_of(&self, shard: u32) -> Caller {
        Caller { stamp: self.keyspace.stamp(shard), ..self.caller }
    }

    pub fn ask<C: Routed>(
        &self,
        shard: u32,
        mut request: C::Request,
    ) -> BoxFuture<'_, Result<C::Response, Failure>> {
        Box::pin(async move {
            let group = self.keyspace.group_id(shard);
            C::set_group(&mut request, group);
            let caller = Caller { is_first: self.is_first.swap(false, Relaxed), ..self.caller_of(shard) };
            let result = self.service.answer_allowed::<C>(caller, self.pass, &request).await;
            self.service.0.metrics.traffic.add(group, 1, result.as_ref().err());
            result
        })
    }

    /// Sends the same read to every shard.
    pub async fn read_all<C: Routed>(&self, request: &C::Request) -> Result<Vec<C::Response>, Failure> {
        try_join_all((0..self.keyspace.shards).map(|shard| self.ask::<C>(shard, request.clone()))).await
    }

    /// Sends writes to their shards, and waits for all. A failure is definite only if that of every shard is.
    pub async fn write_each<C: Routed>(
        &self,
        parts: Vec<(u32, C::Request)>,
    ) -> Result<Vec<C::Response>, Failure> {
        let results = join_all(parts.into_iter().map(|(shard, request)| self.ask::<C>(shard, request))).await;
        let failures = || results.iter().filter_map(|result| result.as_ref().err());
        let (failed, all) = (failures().count(), results.len());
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
