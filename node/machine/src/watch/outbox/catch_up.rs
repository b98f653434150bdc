//! Event watches that read the history until they are live. One scan serves all watches of a group.

use super::build::Packed;
use super::{Mode, State, Watch, bit, compacted};
use crate::watch::Hub;
use crate::watch::by_key::ByKey;
use crate::watch::history::EntryEvents;
use dtkv_node_base::planted::{self, Mistake};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Entries of history that are read at once.
const SCANNED_AT_ONCE: usize = 256;
/// Number of such reads before the stream yields.
const SCANS_MAX: usize = 8;

/// A position among the events of a group: an entry, and the number of its events that come before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub index: u64,
    pub at: u32,
}

impl Position {
    /// The position before an entry.
    pub fn of_entry(index: u64) -> Position {
        Position { index, at: 0 }
    }

    pub fn after_event(self) -> Position {
        Position { at: self.at + 1, ..self }
    }
}

/// The watches of one group that are catching up.
pub(super) struct CatchUp {
    hub: Arc<Hub>,
    /// Where the scan began, and the first event that it has not read.
    began: Position,
    cursor: Position,
    by_key: ByKey<BTreeSet<u32>>,
}

impl CatchUp {
    fn new(hub: Arc<Hub>, from: Position) -> CatchUp {
        CatchUp { hub, began: from, cursor: from, by_key: ByKey::default() }
    }

    fn remove(&mut self, id: u32, key: &[u8]) {
        let Some(ids) = self.by_key.get_mut(key) else { return };
        ids.remove(&id);
        if ids.is_empty() {
            self.by_key.remove(key);
        }
    }

    /// Index up to which every event has been read.
    pub fn read_through(&self) -> u64 {
        self.cursor.index.saturating_sub(1)
    }
}

impl State {
    /// Lets an event watch read the history, starting with the next event that it needs.
    pub(super) fn catch_up(&mut self, id: u32) {
        let Some(watch) = self.watches.get(&id) else { return };
        let Mode::Events { next, .. } = watch.mode else { return };
        let hub = watch.hub.clone();
        let key = watch.key.clone();
        let group = hub.group();
        let mut catch_up = self.catching_up.remove(&group).unwrap_or_else(|| CatchUp::new(hub, next));
        if next < catch_up.cursor {
            self.record_scanned(&catch_up);
            catch_up.began = next;
            catch_up.cursor = next;
        }
        catch_up.by_key.or_default(&key).insert(id);
        self.catching_up.insert(group, catch_up);
    }

    /// Lets all live watches read the history from this event on, so that none overtakes one that has fallen back.
    pub(super) fn catch_up_all(&mut self, from: Position) {
        let mut ids = Vec::new();
        for (id, watch) in &mut self.watches {
            if let Mode::Events { next, is_live: is_live @ true, .. } = &mut watch.mode {
                *next = from.max(*next);
                *is_live = false;
                ids.push(*id);
            }
        }
        ids.into_iter().for_each(|id| self.catch_up(id));
    }

    /// Removes a watch that no longer needs the history.
    pub(super) fn leave_catch_up(&mut self, id: u32, hub: &Hub, key: &[u8]) {
        let Some(catch_up) = self.catching_up.get_mut(&hub.group()) else { return };
        catch_up.remove(id, key);
        if catch_up.by_key.is_empty() {
            self.catching_up.remove(&hub.group());
        }
    }

    /// Continues to read the history for watches that are catching up. True if there is more to read.
    pub(super) fn pack_history(&mut self, packed: &mut Packed) -> bool {
        // The queued events are older, so they go first.
        if !self.queue.is_empty() && !planted::has(Mistake::EventOutOfOrder) {
            return false;
        }
        for (group, mut catch_up) in std::mem::take(&mut self.catching_up) {
            if !self.scan(&mut catch_up, packed) {
                self.catching_up.insert(group, catch_up);
            }
        }
        !self.catching_up.is_empty()
    }

    /// Reads and packs a bounded part of the history. Returns true if the watches are live now.
    fn scan(&mut self, catch_up: &mut CatchUp, packed: &mut Packed) -> bool {
        for _ in 0..SCANS_MAX {
            let batches = match catch_up.hub.read(catch_up.cursor.index, SCANNED_AT_ONCE) {
                Ok(batches) => batches,
                Err(gone) => {
                    self.cut(catch_up, gone.oldest);
                    continue;
                }
            };
            for batch in &batches {
                if !self.pack_batch(catch_up, batch, packed) {
                    return false;
                }
            }
            let is_stuck = planted::has(Mistake::LiveOnlyAfterEvent)
                && catch_up.hub.completed() >= catch_up.cursor.index;
            if batches.is_empty() && !is_stuck {
                self.go_live(catch_up);
                return true;
            }
        }
        false
    }

    /// Packs the remaining events of an entry. False if the response is full before the end.
    fn pack_batch(&mut self, catch_up: &mut CatchUp, batch: &Arc<EntryEvents>, packed: &mut Packed) -> bool {
        debug_assert!(
            batch.index >= catch_up.cursor.index,
            "a scan must not go back: entry {} is before {:?}",
            batch.index,
            catch_up.cursor
        );
        let mut here = Position::of_entry(batch.index).max(catch_up.cursor);
        let mut ids: [Vec<u32>; 2] = Default::default();
        for event in &batch.events[here.at as usize..] {
            if packed.is_full() {
                return false;
            }
            ids.iter_mut().for_each(Vec::clear);
            for id in catch_up.by_key.at_and_above(&event.key).flatten() {
                let Some(watch) = self.watches.get_mut(id) else { continue };
                let Mode::Events { next, kinds, .. } = &mut watch.mode else { continue };
                if here >= *next && *kinds & bit(event.kind as i32) != 0 {
                    *next = here.after_event();
                    ids[usize::from(watch.keys_only)].push(*id);
                }
            }
            self.skip_known(batch.index, &mut ids);
            if batch.lacks_value(here.at) {
                ids[0].drain(..).for_each(|id| self.end_scanning(catch_up, id, batch.index + 1));
            }
            packed.event(batch, here.at, &ids);
            here = here.after_event();
            catch_up.cursor = here;
        }
        catch_up.cursor = Position::of_entry(batch.index + 1);
        true
    }

    /// Ends the watches that need history below `oldest`. The others continue there.
    fn cut(&mut self, catch_up: &mut CatchUp, oldest: u64) {
        let is_lost = |id: &u32| matches!(self.watches.get(id), Some(Watch { mode: Mode::Events { next, .. }, .. }) if next.index < oldest);
        let lost: Vec<u32> = catch_up.by_key.values().flatten().copied().filter(is_lost).collect();
        lost.into_iter().for_each(|id| self.end_scanning(catch_up, id, oldest));
        catch_up.cursor = catch_up.cursor.max(Position::of_entry(oldest));
    }

    /// Ends a watch of this scan, for which the history begins at `oldest`.
    fn end_scanning(&mut self, catch_up: &mut CatchUp, id: u32, oldest: u64) {
        let Some(watch) = self.watches.remove(&id) else { return };
        catch_up.remove(id, &watch.key);
        watch.hub.metrics().compacted.inc();
        self.ended.push_back(compacted(id, oldest));
        self.orphans.push((id, watch));
    }

    fn go_live(&mut self, catch_up: &CatchUp) {
        self.record_scanned(catch_up);
        for id in catch_up.by_key.values().flatten() {
            if let Some(Mode::Events { is_live, .. }) = self.watches.get_mut(id).map(|watch| &mut watch.mode)
            {
                *is_live = true;
            }
        }
    }

    /// Records in the watches how far the scan has read, so that they never get these events again.
    fn record_scanned(&mut self, catch_up: &CatchUp) {
        if catch_up.began == catch_up.cursor {
            return;
        }
        for id in catch_up.by_key.values().flatten() {
            if let Some(Mode::Events { next, .. }) = self.watches.get_mut(id).map(|watch| &mut watch.mode) {
                *next = (*next).max(catch_up.cursor);
            }
        }
    }
}
