//! Builds the next response of a stream from its outbox.

use super::catch_up::CatchUp;
use super::{Mode, OutboxOptions, State, Watch};
use crate::watch::history::EntryEvents;
use crate::watch::pack::{pack_event, pack_state};
use dtkv_contract::v1;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// Deliveries are added to a response until it has this size.
const RESPONSE_BYTES: u64 = 128 << 10;
/// Maximum registrations and ends in one response.
const CONTROL_MESSAGES_MAX: usize = 4096;

/// Deliveries under construction.
pub(super) struct Packed {
    bytes: Vec<u8>,
    deliveries: u64,
    bytes_max: u64,
    /// Whether to track `last`, which only a stream that keeps the order needs.
    tracks_last: bool,
    /// The last packed event: its entry, and its offset there.
    last: Option<(Arc<EntryEvents>, u32)>,
}

impl Packed {
    pub fn is_full(&self) -> bool {
        self.bytes.len() as u64 >= self.bytes_max
    }

    /// Adds an event for these watches. The second list is for watches without values.
    pub fn event(&mut self, batch: &Arc<EntryEvents>, at: u32, ids: &[Vec<u32>; 2]) {
        for (keys_only, ids) in [false, true].into_iter().zip(ids).filter(|(_, ids)| !ids.is_empty()) {
            pack_event(batch, &batch.events[at as usize], keys_only, ids, &mut self.bytes);
            self.deliveries += 1;
            if self.tracks_last {
                self.record_last(batch, at);
            }
        }
    }

    /// Records the last packed event. The `Arc` is cloned only once for each entry, because many streams contend on its
    /// reference count.
    fn record_last(&mut self, batch: &Arc<EntryEvents>, at: u32) {
        match &mut self.last {
            Some((known, last)) if Arc::ptr_eq(known, batch) => *last = at,
            last => *last = Some((batch.clone(), at)),
        }
    }
}

impl State {
    /// The response, or None if there is nothing to send. The flag is true if there is more history to read.
    pub(super) fn build(&mut self, options: &OutboxOptions) -> (Option<v1::WatchResponse>, bool) {
        let mut response = v1::WatchResponse::default();
        if !self.marks.is_empty() {
            response.progress = std::mem::take(&mut self.marks);
            return (Some(response), false);
        }
        let mut is_due = std::mem::take(&mut self.is_progress_due);
        if !self.is_opened {
            self.is_opened = true;
            is_due = true;
            response.opened = Some(v1::WatchOpened {
                progress_interval_ms: options.progress_interval.as_millis() as u32,
                window_bytes: options.window_bytes,
                watches_max: u32::try_from(options.watches_max).unwrap_or(u32::MAX),
            });
        }
        response.created = take_some(&mut self.created);
        let mut again = false;
        debug_assert!(
            self.acknowledged_bytes <= self.sent_bytes,
            "only sent bytes may open the window: {} acknowledged, {} sent",
            self.acknowledged_bytes,
            self.sent_bytes
        );
        let window_left = (self.acknowledged_bytes + options.window_bytes).saturating_sub(self.sent_bytes);
        if window_left > 0 {
            let bytes_max = window_left.min(RESPONSE_BYTES);
            let tracks_last = self.keeps_order;
            let mut packed = Packed { bytes: Vec::new(), deliveries: 0, bytes_max, tracks_last, last: None };
            self.pack_states(&mut packed);
            if planted::has(Mistake::EventOutOfOrder) {
                self.pack_history(&mut packed);
            }
            self.pack_queue(&mut packed);
            again = self.pack_history(&mut packed);
            if let Some((batch, at)) = &packed.last {
                self.has_more_of_entry = self.wants_more_of(batch, *at);
            }
            self.count(&packed);
            response.bytes = u32::try_from(packed.bytes.len()).unwrap_or(u32::MAX);
            self.sent_bytes += u64::from(response.bytes);
            response.deliveries = packed.bytes.into();
        }
        response.ended = take_some(&mut self.ended);
        response.refused = take_some(&mut self.refused);
        if is_due {
            response.progress = self.progress();
        }
        let says_something = is_due
            || !response.refused.is_empty()
            || !(response.created.is_empty() && response.deliveries.is_empty() && response.ended.is_empty());
        (says_something.then_some(response), again)
    }

    fn pack_states(&mut self, packed: &mut Packed) {
        while !packed.is_full() {
            let Some(id) = self.marked.pop_front() else { break };
            let Some(watch) = self.watches.get_mut(&id) else { continue };
            let Mode::State { known, is_marked } = &mut watch.mode else { continue };
            *is_marked = planted::has(Mistake::LastStateLost);
            let Some(state) = watch.source.state(&watch.key) else { continue };
            if known.is_some_and(|known| state.index <= known) {
                continue;
            }
            *known = Some(state.index);
            pack_state(&state, watch.keys_only, id, &mut packed.bytes);
            packed.deliveries += 1;
        }
    }

    /// Updates the metrics. All hubs share those of the node, so any watch's hub will do.
    fn count(&self, packed: &Packed) {
        if packed.deliveries > 0
            && let Some(watch) = self.watches.values().next()
        {
            watch.hub.metrics().deliveries.inc_by(packed.deliveries);
            watch.hub.metrics().bytes.inc_by(packed.bytes.len() as u64);
        }
    }

    /// Packs one delivery for all watches that wait for the same event, or two if some of them want no
    /// values.
    fn pack_queue(&mut self, packed: &mut Packed) {
        let mut ids: [Vec<u32>; 2] = Default::default();
        while !packed.is_full() {
            let Some(first) = self.queue.pop() else { break };
            ids.iter_mut().for_each(Vec::clear);
            let others = std::iter::from_fn(|| self.queue.pop_same(&first));
            for id in std::iter::once(first.id).chain(others) {
                if let Some(watch) = self.watches.get(&id) {
                    ids[usize::from(watch.keys_only)].push(id);
                }
            }
            self.skip_known(first.batch.index, &mut ids);
            packed.event(&first.batch, first.at, &ids);
        }
    }

    /// The index of each group up to which everything has been sent.
    fn progress(&self) -> Vec<v1::WatchProgress> {
        // Send no progress before pending ends: the client would advance an ended watch past the events that it has
        // missed.
        let hides_ends = !self.ended.is_empty() && !planted::has(Mistake::ProgressBeforeEnd);
        if !self.queue.is_empty() || hides_ends {
            return Vec::new();
        }
        let mut groups: FxHashMap<GroupId, v1::WatchProgress> = FxHashMap::default();
        for watch in self.watches.values() {
            groups.entry(watch.hub.group()).or_insert_with(|| self.progress_of(watch));
        }
        groups.into_values().collect()
    }

    /// The progress of a watch's group, apart from the queue.
    fn progress_of(&self, watch: &Watch) -> v1::WatchProgress {
        let group = watch.hub.group();
        let read_through = self.catching_up.get(&group).map_or(u64::MAX, CatchUp::read_through);
        let index = read_through.min(watch.hub.completed());
        let lag_ms = u64::try_from(watch.source.lag().as_millis()).unwrap_or(u64::MAX);
        v1::WatchProgress { group_id: group.0, index, lag_ms }
    }

    /// The progress of one group, even while events are queued.
    pub(super) fn mark_for(&self, group: GroupId) -> Option<v1::WatchProgress> {
        let is_of_group = |watch: &&Watch| watch.hub.group() == group;
        if !self.is_opened || !self.ended.is_empty() {
            return None;
        }
        let watch = self.watches.values().find(is_of_group)?;
        let progress = self.progress_of(watch);
        let queued = self.queue.first_index(|id| self.watches.get(&id).filter(is_of_group).is_some());
        Some(v1::WatchProgress {
            index: queued.map_or(progress.index, |index| progress.index.min(index - 1)),
            ..progress
        })
    }
}

fn take_some<T>(messages: &mut VecDeque<T>) -> Vec<T> {
    messages.drain(..messages.len().min(CONTROL_MESSAGES_MAX)).collect()
}
