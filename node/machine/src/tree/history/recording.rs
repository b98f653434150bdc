//! Records the changes of permanent keys in the [journal](crate::journal). Expiries, locks, the steps of a split and
//! the implicit directories above partitions are never recorded.

use crate::journal::{Before, Clocks, Journal, Value};
use crate::tree::layout::node::{Body, NewNode, Node};
use crate::tree::layout::slab::Slot;
use crate::tree::{ApplyContext, Tree};
use dtkv_contract::history::CHANGE_BYTES;
use dtkv_node_base::peer_v1::Point;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::work;

impl ApplyContext {
    pub(crate) fn point(self) -> Point {
        Point { index: self.index, time_ms: self.time_ms }
    }
}

impl Tree {
    #[inline]
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Whether the journal needs an entry with these clocks, even if no client writes.
    pub fn journal_needs_entry(&self, now: Clocks) -> bool {
        let now = Clocks { clock_ms: now.clock_ms.max(self.counters.clock_ms), ..now };
        self.journal.needs_entry(now, self.counters.clock_ms, self.journal_level())
    }

    /// To be called before the group clock advances to that of the entry.
    pub(in crate::tree) fn begin_journal_entry(&mut self, at: ApplyContext) {
        let clock_ms = at.clock_ms.max(self.counters.clock_ms);
        let is_unconfirmed = self.journal.is_time_unconfirmed();
        let now = Clocks { time_ms: at.time_ms, clock_ms, format: at.format, is_unconfirmed };
        self.journal.begin_entry(at.index, now, self.counters.clock_ms, self.journal_level());
    }

    /// The level that determines the shard's share of the journal's size. It is 0 while the journal still has the
    /// changes of other shards, because trimming to the real share would drop the shard's own changes.
    pub(in crate::tree) fn journal_level(&self) -> u32 {
        if self.has_foreign { 0 } else { self.shard().map_or(0, |shard| shard.level) }
    }

    /// Whether a node is neither temporary nor part of a lock, nor below a temporary directory.
    #[inline]
    pub(in crate::tree) fn is_permanent(&self, node: &Node) -> bool {
        !node.lock && node.ttl.is_none() && (self.ttl_count() == 0 || !self.is_temp_or_below(node.parent))
    }

    /// To be called before a node and its missing parents are created.
    #[inline]
    pub(in crate::tree) fn record_creation(&mut self, above: Slot, key: &[u8], new: &NewNode<'_>) {
        if !self.journal.is_on() || !self.is_permanent(&self.slab[above]) {
            return;
        }
        let known = self.slab[above].key.len();
        for dot in memchr::memchr_iter(b'.', key).filter(|dot| *dot > known) {
            if !self.is_above_partitions(&key[..dot]) {
                self.journal.record(&key[..dot], Before::Absent, false);
            }
        }
        if !new.lock && new.ttl.is_none() {
            self.journal.record(key, Before::Absent, false);
        }
    }

    /// To be called before a value is overwritten.
    #[inline]
    pub(in crate::tree) fn record_overwrite(&mut self, slot: Slot) {
        let node = &self.slab[slot];
        if self.journal.is_on() && self.is_permanent(node) {
            self.journal.record(&node.key, before(node), false);
        }
    }

    /// To be called before a node is removed with everything below it.
    #[inline]
    pub(in crate::tree) fn record_removal(&mut self, slot: Slot) {
        if !self.journal.is_on() || !self.is_permanent(&self.slab[slot]) {
            return;
        }
        let mut nodes_left = self.recordable_nodes;
        let mut bytes_left = self.journal.call_bytes_max(self.journal_level());
        let below = self.removed_with(slot, &mut nodes_left, &mut bytes_left);
        self.recordable_nodes = nodes_left;
        let node = &self.slab[slot];
        let Some(below) = below else {
            return self.journal.record(&node.key, Before::OversizedDirectory, true);
        };
        for below in below {
            if !planted::has(Mistake::RemovedContentsNotRecorded) {
                self.journal.record(&self.slab[below].key, before(&self.slab[below]), true);
            }
        }
        self.journal.record(&node.key, before(node), true);
    }

    /// The permanent nodes below a permanent one; None if they are too many or too large. All replicas must agree, so this
    /// cannot use [`Tree::below`].
    pub(super) fn removed_with(
        &self,
        slot: Slot,
        nodes_left: &mut usize,
        bytes_left: &mut u64,
    ) -> Option<Vec<Slot>> {
        let mut below = Vec::new();
        let mut next = Some(slot);
        let mut visited = 0;
        while let Some(dir) = next {
            *nodes_left = nodes_left.checked_sub(self.slab[dir].child_count())?;
            for child in self.slab[dir].children().into_iter().flat_map(|children| children.iter()) {
                work::add(1);
                let node = &self.slab[child];
                if !node.lock && node.ttl.is_none() {
                    let bytes = CHANGE_BYTES + node.key.len() + node.body.value_len();
                    *bytes_left = bytes_left.checked_sub(bytes as u64)?;
                    below.push(child);
                }
            }
            next = below.get(visited).copied();
            visited += 1;
        }
        Some(below)
    }
}

#[inline]
fn before(node: &Node) -> Before<'_> {
    match &node.body {
        Body::Value(value) => Before::Value(Value::Shared(value)),
        Body::Dir(_) => Before::Directory,
    }
}
