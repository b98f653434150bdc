//! The pure state machine of a cache: applies listings and events, and decides when the copy may be shown and when it
//! is current.

#[cfg(test)]
mod tests;

use super::snapshot::Snapshot;
use crate::answer::Node;
use crate::keyspace::cursor::Position;
use crate::keyspace::partition;
use crate::watch::{Assembler, Event, EventKind, Response};
use bytes::Bytes;
use rustc_hash::FxHashSet;

/// How far the watch is behind the store.
#[derive(Debug, PartialEq, Eq)]
enum Progress {
    /// The watch has no stream, or lacks a shard.
    Interrupted,
    /// The watch runs, and a linearizable read must find the goal: the store's current indexes.
    NeedsGoal,
    /// The watch has yet to reach these positions.
    CatchingUp(Vec<Position>),
    Current,
}

pub(super) struct Mirror {
    copy: Snapshot,
    /// False from a listing until its goal is reached. Until then, the copy may have a part of a write.
    is_consistent: bool,
    has_changed: bool,
    assembler: Assembler,
    /// The position of the watch in each shard.
    positions: Vec<Position>,
    progress: Progress,
    /// Counts listings and interruptions. A goal is valid only if none has happened during its read.
    epoch: u64,
}

impl Mirror {
    pub fn new(root: Bytes) -> Mirror {
        Mirror {
            copy: Snapshot::empty(root),
            is_consistent: false,
            has_changed: false,
            assembler: Assembler::default(),
            positions: Vec::new(),
            progress: Progress::Interrupted,
            epoch: 0,
        }
    }

    /// Replaces the copy with a listing of a keyspace with this partition depth.
    pub fn replace(&mut self, nodes: &[Node], depth: u32) {
        let locks: FxHashSet<&[u8]> =
            nodes.iter().filter(|node| node.lock).map(|lock| &lock.key[..]).collect();
        self.copy = Snapshot::empty(self.copy.root.clone());
        for node in nodes {
            let is_of_lock = node.lock || parent(&node.key).is_some_and(|parent| locks.contains(parent));
            // No event would report that a directory above the partitions has become empty, and so is gone.
            let is_above_partitions = partition::of(&node.key, depth).is_none();
            if !is_of_lock && !is_above_partitions {
                // Slices would keep whole pages in memory.
                let value = node.value.as_deref().map(Bytes::copy_from_slice);
                self.copy.nodes.insert_mut(Bytes::copy_from_slice(&node.key), value);
            }
        }
        self.is_consistent = false;
        self.has_changed = true;
        self.assembler = Assembler::default();
        self.interrupt();
    }

    pub fn apply(&mut self, response: Response) {
        for (event, flags) in response.events {
            if let Some(write) = self.assembler.push(response.shard, event, flags) {
                write.events.into_iter().for_each(|event| self.apply_event(event));
            }
        }
        self.positions = response.cursor.positions();
        if !response.missing_shards.is_empty() {
            self.interrupt();
        } else if self.progress == Progress::Interrupted {
            self.progress = Progress::NeedsGoal;
        }
        self.check_goal();
    }

    fn apply_event(&mut self, event: Event) {
        match event.kind {
            EventKind::Put | EventKind::Mkdir => self.copy.nodes.insert_mut(event.key, event.value),
            EventKind::Remove | EventKind::Expire => _ = self.copy.nodes.remove_mut(&event.key),
        }
        self.has_changed = true;
    }

    pub fn interrupt(&mut self) {
        self.progress = Progress::Interrupted;
        self.epoch += 1;
    }

    /// The epoch for [`Mirror::set_goal`], if a goal is needed.
    pub fn needs_goal(&self) -> Option<u64> {
        (self.progress == Progress::NeedsGoal).then_some(self.epoch)
    }

    /// Sets the positions that the watch must catch up to. In each shard, that is the index after the last one that it
    /// needs.
    pub fn set_goal(&mut self, epoch: u64, goal: Vec<Position>) {
        if self.needs_goal() == Some(epoch) {
            self.progress = Progress::CatchingUp(goal);
            self.check_goal();
        }
    }

    fn check_goal(&mut self) {
        let Progress::CatchingUp(goal) = &self.progress else { return };
        let is_behind = |own: &Position| {
            let next = self.next_index(own);
            goal.iter().any(|wanted| own.overlaps(wanted) && next < wanted.index)
        };
        if !self.positions.iter().any(is_behind) {
            self.progress = Progress::Current;
            self.is_consistent = true;
        }
    }

    /// The first index of a shard whose write has not been applied.
    fn next_index(&self, position: &Position) -> u64 {
        let received = if position.skip > 0 { position.index + 1 } else { position.index };
        self.assembler.incomplete_index(position.shard).unwrap_or(received)
    }

    pub fn is_current(&self) -> bool {
        self.progress == Progress::Current
    }

    /// The copy, if it may be shown and has changed since the last call that returned it.
    pub fn take_changed(&mut self) -> Option<Snapshot> {
        let is_due = self.is_consistent && std::mem::take(&mut self.has_changed);
        is_due.then(|| self.copy.clone())
    }
}

fn parent(key: &[u8]) -> Option<&[u8]> {
    key.iter().rposition(|byte| *byte == b'.').map(|dot| &key[..dot])
}
