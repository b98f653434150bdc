//! Refuses writes that add data to a keyspace which has reached its quota. Like a full node, it keeps a `reserve` for
//! the writes that keep applications alive.
//!
//! The leader of a shard decides, by the last known sizes of the other shards. The machine cannot: it knows only its own
//! shard, and replicas free removed directories at their own pace. Sizes are fetched only for keyspaces in use.

mod reserve;

use crate::admission::{self, scope};
use crate::calls::decode;
use crate::calls::forward::Hop;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::packed::{Kind, single_ops};
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_machine::tree::Demand;
use dtkv_node_raft::group::Group;
use parking_lot::Mutex;
use prost::Message;
use reserve::Reserve;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

/// The method with which a node asks another one for the sizes of the shards that it leads.
pub(crate) const METHOD: &str = "Usage";

/// How often the sizes of shards on this node, and of those on others, are read again.
const LOCAL_INTERVAL: Duration = Duration::from_millis(10);
const FETCH_INTERVAL: Duration = Duration::from_millis(500);
const FETCH_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long after a write they are fetched.
const IN_USE: Duration = Duration::from_secs(60);

/// The keyspaces with a quota to which this node was asked to write, by name.
#[derive(Default)]
pub(crate) struct Quotas(Mutex<BTreeMap<String, Usage>>);

#[derive(Default)]
struct Usage {
    /// By the group of the shard.
    bytes: BTreeMap<u32, u64>,
    /// When a write last made the node look at its own replicas.
    looked: Option<Instant>,
    /// While the keyspace is full.
    reserve: Option<Reserve>,
}

/// In a question, all sizes are 0.
#[derive(Message)]
struct Sizes {
    #[prost(btree_map = "uint32, uint64", tag = "1")]
    by_group: BTreeMap<u32, u64>,
}

impl Usage {
    fn of(&self, keyspace: &Keyspace) -> u64 {
        self.bytes.range(keyspace.group_ids()).map(|(_, bytes)| bytes).sum()
    }

    fn drop_outdated_reserve(&mut self, keyspace: &Keyspace) {
        let used = self.of(keyspace);
        self.reserve.take_if(|reserve| !reserve.lasts(keyspace.quota_bytes, used));
    }
}

impl Service {
    /// Checks well-formed writes to any group.
    #[inline]
    pub(crate) fn check_quota(&self, group: &Group, ops: &[u8]) -> Result<(), Failure> {
        if !group.is_of_keyspaces() {
            return Ok(());
        }
        let catalog = self.0.store.catalog();
        let limited = catalog.of_group(group.id().0).filter(|keyspace| keyspace.quota_bytes > 0);
        let Some(keyspace) = limited.filter(|_| admission::grows(ops)) else { return Ok(()) };
        let (Keyspace { name, quota_bytes, .. }, used) = (&**keyspace, self.usage(keyspace, group));
        // The write that has filled the keyspace must get its first answer, and not hear that it did not happen.
        if used < *quota_bytes || scope::first(ops).is_some_and(|scope| group.remembers(&scope)) {
            return Ok(());
        }
        // Other nodes only refer to the leader.
        if !group.is_leader() {
            return Ok(());
        }
        let until_then = match group.demand_of(ops)? {
            Demand::Growth => "Until then, it accepts no writes that grow the data",
            _ if self.take_reserve(keyspace, group.bytes_added_by(ops)?, ops) => return Ok(()),
            _ => "Its reserve for locks and registrations has no room for this write either",
        };
        self.0.metrics.quota_refusals.with_label_values(&[name]).inc();
        let message = format!(
            "keyspace {name} uses {used} bytes, and its quota is {quota_bytes}; remove keys or raise the quota. {until_then}"
        );
        Err(group.refuse_write(Failure::new(Reason::QuotaExceeded, message)))
    }

    fn take_reserve(&self, keyspace: &Keyspace, added: u64, ops: &[u8]) -> bool {
        let has_lock = single_ops(ops).any(|op| op.kind == Kind::TryLock);
        let mut all = self.0.quotas.0.lock();
        let usage = all.entry(keyspace.name.clone()).or_default();
        let used = usage.of(keyspace);
        usage.reserve.get_or_insert_with(|| Reserve::new(keyspace.quota_bytes)).admit(used, added, has_lock)
    }

    fn usage(&self, keyspace: &Keyspace, own: &Group) -> u64 {
        let (now, own_bytes, mut all) = (clock::now(), own.used_bytes(), self.0.quotas.0.lock());
        if let Some(usage) = all.get_mut(&keyspace.name) {
            usage.bytes.insert(own.id().0, own_bytes);
            // A refusal looks again, because the caller may just have made room.
            if usage.looked.is_some_and(|at| now < at + LOCAL_INTERVAL)
                && usage.of(keyspace) < keyspace.quota_bytes
            {
                return usage.of(keyspace);
            }
        }
        drop(all);
        let local = self.sizes(keyspace.group_ids(), |group| group.id() == own.id() || group.is_ready());
        let mut all = self.0.quotas.0.lock();
        let usage = all.entry(keyspace.name.clone()).or_default();
        usage.bytes.extend(local.by_group);
        usage.looked = Some(now);
        usage.drop_outdated_reserve(keyspace);
        usage.of(keyspace)
    }

    fn sizes(&self, ids: impl Iterator<Item = u32>, counts: impl Fn(&Group) -> bool) -> Sizes {
        let groups = ids.filter_map(|id| self.0.store.group(GroupId(id)).ok()).filter(counts);
        Sizes { by_group: groups.map(|group| (group.id().0, group.used_bytes())).collect() }
    }

    /// Answers [`METHOD`].
    pub(crate) fn answer_usage(&self, question: Bytes) -> Result<Vec<u8>, Failure> {
        let ids = decode::<Sizes>(question)?.by_group.into_keys();
        Ok(self.sizes(ids, |group| group.is_leader() && group.is_ready()).encode_to_vec())
    }

    pub(super) async fn follow_usage(&self) -> Infallible {
        loop {
            tokio::time::sleep(FETCH_INTERVAL).await;
            let question = &self.wanted_sizes();
            let ask = |peer| async move {
                // Without an answer, the last known sizes stay.
                let answer = self.forward(Hop::own(peer, METHOD, GroupId(0), FETCH_TIMEOUT), question).await;
                self.note_sizes(answer.unwrap_or_default());
            };
            if !question.by_group.is_empty() {
                futures::future::join_all(self.peers().map(ask)).await;
            }
        }
    }

    /// Also forgets the keyspaces that are gone. A full one stays in use, so that old sizes refuse no write.
    fn wanted_sizes(&self) -> Sizes {
        let (catalog, mut wanted) = (self.0.store.catalog(), Sizes::default());
        self.0.quotas.0.lock().retain(|name, usage| {
            let Some(keyspace) = catalog.named(name).filter(|keyspace| keyspace.quota_bytes > 0) else {
                let _ = self.0.metrics.quota_refusals.remove_label_values(&[name]);
                return false;
            };
            usage.bytes.retain(|id, _| keyspace.group_ids().contains(id));
            usage.drop_outdated_reserve(keyspace);
            if usage.looked.is_some_and(|at| at.elapsed() < IN_USE)
                || usage.of(keyspace) >= keyspace.quota_bytes
            {
                wanted.by_group.extend(keyspace.group_ids().map(|id| (id, 0)));
            }
            true
        });
        let local = self.sizes(wanted.by_group.keys().copied(), Group::is_ready);
        wanted.by_group.retain(|id, _| !local.by_group.contains_key(id));
        self.note_sizes(local);
        wanted
    }

    fn note_sizes(&self, sizes: Sizes) {
        let (catalog, mut all) = (self.0.store.catalog(), self.0.quotas.0.lock());
        for (id, bytes) in sizes.by_group {
            if let Some(usage) = catalog.of_group(id).and_then(|keyspace| all.get_mut(&keyspace.name)) {
                usage.bytes.insert(id, bytes);
            }
        }
    }
}
