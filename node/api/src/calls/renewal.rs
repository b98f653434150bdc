//! Recognizes the writes that keep a lock or a temporary node alive, which a rate limit must not delay.
//!
//! A try-lock or a put with a TTL may renew or create, and only a replica can tell which. In doubt, it counts as a renewal.

use super::forward::{Hop, Route, Target};
use super::frame::is_renewal;
use super::rights::Guarded;
use super::{Call, Needs, decode};
use crate::access::Need;
use crate::access::effects::Effects;
use crate::caller::Caller;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::limits::KEY_BYTES_MAX;
use dtkv_contract::packed::{self, Kind, Op, single_ops};
use dtkv_contract::v1::Code;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_machine::tree::{ClientId, REGISTRATION_BYTES_MAX};
use prost::Message;
use std::time::Duration;

/// The method with which a node without a replica asks a peer whether writes renew anything.
pub(crate) const METHOD: &str = "Renews";
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);

/// What the operations of one request say about that.
#[derive(Default)]
pub(super) struct Renewals {
    has_renewal: bool,
    has_release: bool,
    has_other: bool,
    /// The packed operations that may renew, with their owners and without their values.
    candidates: Vec<u8>,
}

#[derive(Message)]
struct Question {
    #[prost(bytes = "vec", tag = "1")]
    candidates: Vec<u8>,
    /// How long they would wait otherwise.
    #[prost(uint64, tag = "2")]
    wait_ms: u64,
}

impl Renewals {
    pub fn of_call<C: Call>(request: &C::Request) -> Renewals {
        let mut owner: Option<ClientId> = None;
        request.needs(&mut |need| {
            if let Need::Owner(id) = need {
                owner = id.try_into().ok();
            }
        });
        let mut renewals = Renewals::default();
        request.effects(None, &mut |op: &Op<'_>, _: Option<Code>, _: u32| renewals.add(op, owner));
        renewals
    }

    pub fn of_frame(ops: &[u8]) -> Renewals {
        let (mut renewals, mut client) = (Renewals::default(), None);
        for op in single_ops(ops) {
            match op.kind {
                Kind::Scope => client = op.session.map(|(id, _)| id),
                _ => renewals.add(&op, client),
            }
        }
        renewals
    }

    fn add(&mut self, op: &Op<'_>, client: Option<ClientId>) {
        let is_release = matches!(op.kind, Kind::Unlock | Kind::DropOwner);
        self.has_renewal |= is_renewal(op.kind);
        self.has_release |= is_release;
        self.has_other |= !is_release;
        let is_small = op.key.len() <= KEY_BYTES_MAX && op.value.len() <= REGISTRATION_BYTES_MAX;
        if is_small && (op.kind == Kind::TryLock || op.ttl_ms.is_some()) {
            let session = op.session.or(client.map(|id| (id, 0)));
            Op { session, ..Op::new(op.kind, op.key, b"") }.pack(&mut self.candidates);
        }
    }

    /// The key of the first candidate. Those of a unary call are all in one partition.
    pub fn first_key(&self) -> Option<&[u8]> {
        packed::ops(&self.candidates).flatten().next().map(|op| op.key)
    }

    /// None if that depends on the tree. Releases pass too, so that the next holder need not wait. They take no other
    /// writes along, because nearly every frame of a client that uses many locks has one.
    fn without_tree(&self) -> Option<bool> {
        if self.has_renewal || (self.has_release && !self.has_other) {
            return Some(true);
        }
        self.candidates.is_empty().then_some(false)
    }
}

impl Service {
    /// Whether it could cost a lock or a temporary node if these writes waited for so long.
    pub(super) async fn renews(&self, group: GroupId, renewals: &Renewals, wait: Duration) -> bool {
        if let Some(renews) = self.renews_here(group, renewals, wait) {
            return renews;
        }
        let question = Question { candidates: renewals.candidates.clone(), wait_ms: wait.as_millis() as u64 };
        let answer = tokio::time::timeout(ANSWER_TIME_MAX, self.ask_replica_about(group, &question)).await;
        !matches!(answer, Ok(Ok(false)))
    }

    /// Like [`Service::renews`]; None if this node has no replica that can tell.
    pub(super) fn renews_here(&self, group: GroupId, renewals: &Renewals, wait: Duration) -> Option<bool> {
        renewals.without_tree().or_else(|| self.find_renewal(group, &renewals.candidates, wait))
    }

    fn find_renewal(&self, group: GroupId, candidates: &[u8], wait: Duration) -> Option<bool> {
        let replica = self.0.store.group(group).ok().filter(|replica| replica.is_ready())?;
        // After a split, the other half may have the node.
        let has_moved = |op: Op<'_>| replica.shard().is_some_and(|defined| defined.shard.excludes(op.key));
        Some(packed::ops(candidates).flatten().any(has_moved) || replica.decides_ttl(candidates, wait))
    }

    async fn ask_replica_about(&self, group: GroupId, question: &Question) -> Result<bool, Failure> {
        let deadline = clock::now() + ANSWER_TIME_MAX;
        let mut route =
            Route::new(self, Caller::default(), group, Needs::FreshRead, deadline, 0).without_waiting();
        match route.first().await? {
            Target::Here => Ok(true),
            Target::Peer(to) => self.forward(Hop::own(to, METHOD, group, ANSWER_TIME_MAX), question).await,
        }
    }

    /// Answers [`METHOD`].
    pub(crate) fn answer_renews(&self, group: GroupId, question: Bytes) -> Result<Vec<u8>, Failure> {
        let Question { candidates, wait_ms } = decode(question)?;
        let renews = self.find_renewal(group, &candidates, Duration::from_millis(wait_ms));
        Ok(renews.unwrap_or(true).encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::TryLock;
    use dtkv_contract::packed::scope::Scope;
    use dtkv_contract::v1;

    const ME: ClientId = [1; 16];

    fn of_ops(ops: &[Op<'_>]) -> Renewals {
        let mut packed = Vec::new();
        let operations = ops.len() as u16;
        Scope { client_id: ME, sequence: 1, acknowledged_below: 0, operations, is_retry: false }
            .pack(&mut packed);
        ops.iter().for_each(|op| op.pack(&mut packed));
        Renewals::of_frame(&packed)
    }

    #[test]
    fn only_try_locks_and_small_writes_with_a_ttl_depend_on_the_tree() {
        let (put, unlock) = (Op::new(Kind::Put, b"k", b"v"), Op::new(Kind::Unlock, b"lock", b""));
        let temporary = Op { ttl_ms: Some(1_000), ..put };
        let large = [0; REGISTRATION_BYTES_MAX + 1];
        let cases = [
            (vec![put], Some(false)),
            (vec![put, Op::new(Kind::KeepAlive, b"", b"")], Some(true)),
            (vec![unlock], Some(true)),
            (vec![put, unlock], Some(false)),
            (vec![put, temporary], None),
            (vec![Op { value: &large, ..temporary }], Some(false)),
        ];
        for (ops, expected) in cases {
            assert_eq!(of_ops(&ops).without_tree(), expected, "{ops:?}");
        }
    }

    #[test]
    fn a_try_lock_has_the_owner_of_its_scope_or_session() {
        let session = Some(v1::Session { client_id: ME.to_vec().into(), ..Default::default() });
        let call = v1::TryLockRequest { key: "lock".into(), session, ..Default::default() };
        let expected = Op { session: Some((ME, 0)), ..Op::new(Kind::TryLock, b"lock", b"") };
        for renewals in
            [of_ops(&[Op::new(Kind::TryLock, b"lock", &[0; 8])]), Renewals::of_call::<TryLock>(&call)]
        {
            assert_eq!(Vec::from_iter(packed::ops(&renewals.candidates).flatten()), [expected]);
        }
    }
}
