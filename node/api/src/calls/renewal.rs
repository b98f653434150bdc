//! Finds the *slack* of a request: how long a rate limit may delay it without costing a lock or a temporary node. A renewal
//! has none.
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

/// The method with which a node without a replica asks a peer for the slack of operations.
pub(crate) const METHOD: &str = "Renews";
const ANSWER_TIME_MAX: Duration = Duration::from_millis(100);
/// A client counts the duration of a lock or a TTL from its request, so a delay may take only the duration divided by
/// this.
const TTL_DIVISOR: u64 = 3;
/// A read of more keys has to wait even if one is a lock entry.
const SMALL_READ_KEYS_MAX: usize = 16;

/// The renewals, releases and possible renewals among the operations of one request.
#[derive(Default)]
pub(super) struct Renewals {
    has_renewal: bool,
    has_release: bool,
    has_other: bool,
    shortest_ttl_ms: Option<u64>,
    /// The packed operations that may renew or read a lock entry, with their owners and without their values.
    candidates: Vec<u8>,
}

#[derive(Message)]
struct SlackQuery {
    #[prost(bytes = "vec", tag = "1")]
    candidates: Vec<u8>,
}

impl Renewals {
    pub fn of_call<C: Call>(request: &C::Request) -> Renewals {
        if C::destination(request).1 != Needs::Write {
            let mut renewals = Renewals::default();
            let mut keys = 0_usize;
            request.needs(&mut |need| {
                if let Need::Read(key) = need {
                    keys += 1;
                    renewals.add_read(key, keys);
                }
            });
            return renewals;
        }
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
        let mut renewals = Renewals::default();
        let mut client = None;
        for op in single_ops(ops) {
            match op.kind {
                Kind::Scope => client = op.session.map(|(id, _)| id),
                _ => renewals.add(&op, client),
            }
        }
        renewals
    }

    pub fn of_read_frame(ops: &[u8]) -> Renewals {
        let mut renewals = Renewals::default();
        for (at, op) in packed::ops(ops).flatten().take(SMALL_READ_KEYS_MAX + 1).enumerate() {
            renewals.add_read(op.key, at + 1);
        }
        renewals
    }

    /// Records a read of `key`. `keys` is the number of keys so far, including this one.
    fn add_read(&mut self, key: &[u8], keys: usize) {
        if keys > SMALL_READ_KEYS_MAX {
            self.candidates.clear();
        } else if may_be_lock_entry(key) {
            Op::new(Kind::Get, key, b"").pack(&mut self.candidates);
        }
    }

    fn add(&mut self, op: &Op<'_>, client: Option<ClientId>) {
        let is_release = matches!(op.kind, Kind::Unlock | Kind::DropOwner);
        self.has_renewal |= is_renewal(op.kind);
        self.has_release |= is_release;
        self.has_other |= !is_release;
        self.shortest_ttl_ms = self.shortest_ttl_ms.into_iter().chain(op.ttl_ms).min();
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

    /// The slack, if the operations alone decide it; `None` if it depends on the tree. Releases are not delayed either,
    /// so that the next holder need not wait. But they exempt no other writes, because nearly every frame of a client
    /// that uses many locks has a release.
    fn without_tree(&self) -> Option<Duration> {
        if self.has_renewal || (self.has_release && !self.has_other) {
            return Some(Duration::ZERO);
        }
        self.candidates.is_empty().then_some(Duration::MAX)
    }

    /// Caps a slack at a fraction of the shortest lock duration or TTL. The cap is never zero, which would mean a
    /// renewal.
    fn within_ttl(&self, slack: Duration) -> Duration {
        let of_ttl = |ttl_ms: u64| Duration::from_millis((ttl_ms / TTL_DIVISOR).max(1));
        slack.min(self.shortest_ttl_ms.map_or(Duration::MAX, of_ttl))
    }
}

/// Whether a key has the form of a lock entry. Reads of other keys need no request to a peer.
fn may_be_lock_entry(key: &[u8]) -> bool {
    let name = key.rsplit(|byte| *byte == b'.').next().unwrap_or_default();
    key.len() <= KEY_BYTES_MAX
        && name.len() == 2 * size_of::<ClientId>()
        && name.iter().all(u8::is_ascii_hexdigit)
}

impl Service {
    /// How long the request may be delayed. Asks a peer if no local replica can decide that.
    pub(super) async fn slack(&self, group: GroupId, renewals: &Renewals) -> Duration {
        if let Some(slack) = self.slack_here(group, renewals) {
            return slack;
        }
        let question = SlackQuery { candidates: renewals.candidates.clone() };
        match tokio::time::timeout(ANSWER_TIME_MAX, self.ask_replica_about(group, &question)).await {
            Ok(Ok(slack_ms)) => renewals.within_ttl(Duration::from_millis(slack_ms)),
            _ => Duration::ZERO,
        }
    }

    /// Like [`Service::slack`], but returns `None` instead of asking a peer.
    pub(super) fn slack_here(&self, group: GroupId, renewals: &Renewals) -> Option<Duration> {
        let slack = renewals.without_tree().or_else(|| self.slack_in_tree(group, &renewals.candidates))?;
        Some(renewals.within_ttl(slack))
    }

    fn slack_in_tree(&self, group: GroupId, candidates: &[u8]) -> Option<Duration> {
        let replica = self.0.store.group(group).ok().filter(|replica| replica.is_ready())?;
        // After a split, the other shard may have the temporary node.
        let has_moved = |op: Op<'_>| replica.shard().is_some_and(|defined| defined.shard.excludes(op.key));
        if packed::ops(candidates).flatten().any(has_moved) {
            return Some(Duration::ZERO);
        }
        replica.slack_of(candidates)
    }

    async fn ask_replica_about(&self, group: GroupId, question: &SlackQuery) -> Result<u64, Failure> {
        let deadline = clock::now() + ANSWER_TIME_MAX;
        let mut route = Route::new(&self.0.peers, Caller::default(), group, Needs::FreshRead, deadline, 0)
            .without_waiting();
        match route.first().await? {
            Target::Here => Ok(0),
            Target::Peer(to) => {
                self.0.peers.forward(Hop::own(to, METHOD, group, ANSWER_TIME_MAX), question).await
            }
        }
    }

    /// Answers [`METHOD`], in ms.
    pub(crate) fn answer_renews(&self, group: GroupId, question: Bytes) -> Result<Vec<u8>, Failure> {
        let SlackQuery { candidates } = decode(question)?;
        let slack = self.slack_in_tree(group, &candidates).unwrap_or_default();
        Ok((slack.as_millis() as u64).encode_to_vec())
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
        let put = Op::new(Kind::Put, b"k", b"v");
        let unlock = Op::new(Kind::Unlock, b"lock", b"");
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
            assert_eq!(of_ops(&ops).without_tree().map(|slack| slack.is_zero()), expected, "{ops:?}");
        }
    }

    #[test]
    fn a_new_lock_or_node_waits_for_a_third_of_the_shortest_ttl() {
        let put = |ttl_ms| Op { ttl_ms, ..Op::new(Kind::Put, b"k", b"v") };
        let lock = v1::TryLockRequest { key: "lock".into(), hold_ms: 900, ..Default::default() };
        let requests = [
            of_ops(&[put(Some(6_000)), put(None), put(Some(3_000))]),
            of_ops(&[put(Some(0))]),
            Renewals::of_call::<TryLock>(&lock),
        ];
        assert_eq!(requests.map(|renewals| renewals.within_ttl(Duration::MAX).as_millis()), [1_000, 1, 300]);
    }

    #[test]
    fn only_a_small_read_of_what_looks_like_a_lock_entry_depends_on_the_tree() {
        let depends = |key: &[u8], count: usize| {
            let mut ops = Vec::new();
            (0..count).for_each(|_| Op::new(Kind::Get, key, b"").pack(&mut ops));
            Renewals::of_read_frame(&ops).without_tree().is_none()
        };
        let entry = packed::lock::entry_key(b"lock", &ME);
        assert!(depends(&entry, SMALL_READ_KEYS_MAX));
        assert!(!depends(&entry, SMALL_READ_KEYS_MAX + 1));
        assert!(!depends(b"lock.other", 1));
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
