//! TTLs of temporary nodes and lock entries, and their secondary indexes. The indexes are derived from the nodes and
//! never stored.

pub(super) mod annotation;
pub(super) mod inherited;
pub(super) mod owner;
pub(super) mod unrenewed;

use super::layout::slab::Slot;
use super::layout::walk::Walk;
use super::{ApplyContext, Tree};
use dtkv_contract::limits::check_ttl;
use dtkv_contract::packed::Op;
use dtkv_contract::packed::lock::LockEntry;
pub use dtkv_contract::records::{ClientId, Ttl};
use dtkv_contract::v1::Code;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::work;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// This many bytes of a key cost as much work as one more node.
const KEY_BYTES_PER_NODE: usize = 256;

/// Starts a TTL without a label at the group clock of this log entry.
///
/// # Errors
/// `CLIENT_REQ_ERROR` when there is no owner, `INVALID_TTL`.
pub(super) fn begin(at: ApplyContext, owner: Option<ClientId>, ttl_ms: u64) -> Result<Ttl, Code> {
    let owner = owner.ok_or(Code::ClientReqError)?;
    check_ttl(ttl_ms)?;
    Ok(Ttl { owner, ttl_ms, start_ms: at.clock_ms, ttl_index: at.index, label: None })
}

/// Adds the label of the operation to a TTL.
pub(super) fn labelled(ttl: Ttl, at: ApplyContext, op: &Op<'_>) -> Ttl {
    Ttl { label: annotation::label(at, op), ..ttl }
}

/// The time with which expiry compares deadlines: the group clock, unless a test has planted a mistake.
#[inline]
pub(super) fn expiry_clock(clock_ms: u64) -> u64 {
    if planted::has(Mistake::TtlEndsEarly) { clock_ms + 1 } else { clock_ms }
}

/// A node whose TTL has expired and which is still to be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    /// The full key.
    pub key: Arc<[u8]>,
    /// Log index of the operation that set or last renewed the TTL.
    pub ttl_index: u64,
    /// The last millisecond of the TTL, on the group clock.
    pub deadline_ms: u64,
    /// Orders nodes with the same deadline.
    pub(super) slot: Slot,
}

/// Indexes of the TTLs by deadline, by owner and by lock.
#[derive(Default)]
pub(super) struct Ttls {
    deadlines: BTreeSet<(u64, Slot)>,
    owned: BTreeMap<ClientId, BTreeMap<Arc<[u8]>, Slot>>,
    /// Lock directory, ticket, entry. The first entry of a lock is its holder.
    pub(super) queues: BTreeSet<(Slot, u64, Slot)>,
    /// The keys of all lock entries.
    entry_keys: BTreeSet<Arc<[u8]>>,
    /// The entries of each client that wait for their lock.
    waiting: BTreeMap<ClientId, BTreeSet<Slot>>,
    /// The clients whose keep-alive the current log entry has applied, with its result.
    pub(super) renewed: BTreeMap<ClientId, owner::Exceptions>,
    /// The bytes that a checkpoint would write after a renewal of all nodes in `owned`.
    pub(super) renewal_bytes: u64,
}

impl Ttls {
    /// Returns the nodes that a client owns, by key.
    pub(super) fn owned(&self, owner: &ClientId) -> Option<&BTreeMap<Arc<[u8]>, Slot>> {
        self.owned.get(owner)
    }

    /// Number of clients that own something.
    pub(super) fn owners(&self) -> usize {
        self.owned.len()
    }

    /// Number of nodes that a client owns, without its entries that wait for a lock.
    pub(super) fn held_count(&self, owner: &ClientId) -> usize {
        self.owned(owner).map_or(0, BTreeMap::len) - self.waiting.get(owner).map_or(0, BTreeSet::len)
    }

    /// Records that an entry no longer waits for its lock.
    pub(super) fn end_wait(&mut self, owner: &ClientId, entry: Slot) {
        if self.waiting.get_mut(owner).is_some_and(|waiting| waiting.remove(&entry) && waiting.is_empty()) {
            self.waiting.remove(owner);
        }
    }

    /// Returns all nodes with a TTL.
    pub(super) fn all(&self) -> impl Iterator<Item = Slot> {
        self.deadlines.iter().map(|(_, slot)| *slot)
    }

    /// Whether there is a lock below a directory other than the root.
    pub(super) fn has_lock_below(&self, dir: &[u8]) -> bool {
        let [from, to] = bounds_below(dir);
        let keys = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
        self.entry_keys.range::<[u8], _>(keys).next().is_some()
    }

    /// Returns the nodes with a TTL below a directory other than the root.
    pub(super) fn below(&self, dir: &[u8]) -> Vec<Slot> {
        let [from, to] = bounds_below(dir);
        let keys = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
        self.owned.values().flat_map(|owned| owned.range::<[u8], _>(keys)).map(|(_, slot)| *slot).collect()
    }
}

/// The half-open range of the keys below a directory other than the root.
fn bounds_below(dir: &[u8]) -> [Vec<u8>; 2] {
    [b'.', b'.' + 1].map(|end| [dir, &[end]].concat())
}

impl Tree {
    /// The earliest deadline of all TTLs, on the group clock.
    #[inline]
    pub fn next_deadline(&self) -> Option<u64> {
        self.ttls.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Whether the client has a temporary node or a lock entry.
    pub fn is_owner(&self, client: &ClientId) -> bool {
        self.ttls.owned.contains_key(client)
    }

    /// Number of nodes with a TTL, including lock entries.
    #[inline]
    pub fn ttl_count(&self) -> u64 {
        self.ttls.deadlines.len() as u64
    }

    /// Returns a batch of nodes whose TTL has expired, earliest deadline first, starting after `after`. Removing the
    /// batch is about as much work as removing `limit` nodes.
    pub fn due(&self, clock_ms: u64, after: Option<&Due>, limit: usize) -> Vec<Due> {
        let from = after.map_or(Bound::Unbounded, |last| {
            if planted::has(Mistake::DueSkipped) {
                Bound::Included((last.deadline_ms + 1, Slot(0)))
            } else {
                Bound::Excluded((last.deadline_ms, last.slot))
            }
        });
        self.due_from(from, clock_ms, limit)
    }

    fn due_from(&self, from: Bound<(u64, Slot)>, clock_ms: u64, limit: usize) -> Vec<Due> {
        let mut due = Vec::new();
        let mut weight = 0;
        for (deadline_ms, slot) in self.ttls.deadlines.range((from, Bound::Unbounded)) {
            if weight >= limit || expiry_clock(clock_ms) <= *deadline_ms {
                break;
            }
            let node = &self.slab[*slot];
            let Some(ttl) = &node.ttl else { continue };
            weight += self.weight(*slot, limit - weight);
            due.push(Due {
                key: Arc::clone(&node.key),
                ttl_index: ttl.ttl_index,
                deadline_ms: *deadline_ms,
                slot: *slot,
            });
        }
        due
    }

    /// The number of nodes that are removed together with this one, up to `limit`. A long key counts for several.
    fn weight(&self, slot: Slot, limit: usize) -> usize {
        1 + self.slab[slot].key.len() / KEY_BYTES_PER_NODE + Walk::new(self, slot, true).take(limit).count()
    }

    /// Adds the TTL of a node to the indexes.
    pub(super) fn index_ttl(&mut self, slot: Slot) {
        let node = &self.slab[slot];
        let Some(ttl) = &node.ttl else { return };
        self.ttls.deadlines.insert((ttl.deadline_ms(), slot));
        if self.ttls.owned.entry(ttl.owner).or_default().insert(Arc::clone(&node.key), slot).is_none() {
            self.ttls.renewal_bytes += node.renewal_bytes();
        }
        if let Some(entry) = node.lock_entry() {
            self.ttls.queues.insert((node.parent, entry.ticket, slot));
            self.ttls.entry_keys.insert(Arc::clone(&node.key));
            if entry.token == 0 {
                self.ttls.waiting.entry(ttl.owner).or_default().insert(slot);
            }
        }
    }

    /// Deletes the TTL of a node from the indexes.
    pub(super) fn unindex_ttl(&mut self, slot: Slot) {
        let node = &self.slab[slot];
        let Some(ttl) = &node.ttl else { return };
        self.ttls.deadlines.remove(&(ttl.deadline_ms(), slot));
        if let Some(owned) = self.ttls.owned.get_mut(&ttl.owner) {
            if owned.remove(&node.key).is_some() {
                self.ttls.renewal_bytes -= node.renewal_bytes();
            }
            if owned.is_empty() {
                self.ttls.owned.remove(&ttl.owner);
            }
        }
        if let Some(entry) = node.lock_entry() {
            self.ttls.queues.remove(&(node.parent, entry.ticket, slot));
            self.ttls.entry_keys.remove(&node.key);
            self.ttls.end_wait(&ttl.owner, slot);
        }
    }

    /// Replaces the TTL of a node; the owner must stay the same. Every renewal goes through here. It changes
    /// neither the update index nor the update time of the node. Without a new label, the old one stays.
    pub(super) fn set_ttl(&mut self, slot: Slot, ttl: Ttl) {
        work::add(1);
        self.count_renewal(slot);
        let deadline = ttl.deadline_ms();
        if let Some(current) = &mut self.change(slot).ttl {
            let before = current.deadline_ms();
            let old_len = current.label_len() as u64;
            **current = Ttl { label: ttl.label.or_else(|| current.label.take()), ..ttl };
            let new_len = current.label_len() as u64;
            self.bytes = self.bytes - old_len + new_len;
            self.ttls.deadlines.remove(&(before, slot));
            if !planted::has(Mistake::TtlNeverEnds) {
                self.ttls.deadlines.insert((deadline, slot));
            }
        }
    }

    /// Restarts the TTL of a node with the same length.
    pub(super) fn renew(&mut self, at: ApplyContext, slot: Slot) {
        if let Some(ttl) = &self.slab[slot].ttl {
            let renewed = Ttl {
                start_ms: at.clock_ms,
                ttl_index: inherited::next_index(ttl, at),
                label: None,
                ..**ttl
            };
            self.set_ttl(slot, renewed);
        }
    }
}

impl super::layout::node::Node {
    /// Decodes the node's value if the node is an entry of a lock.
    pub(super) fn lock_entry(&self) -> Option<LockEntry> {
        match &self.body {
            super::layout::node::Body::Value(value) if self.lock => LockEntry::read(value),
            _ => None,
        }
    }
}
