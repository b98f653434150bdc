//! Copies the event history of the moving partitions to the child of a split, so that their watches can resume there
//! from any index at which they could have resumed in the parent.

use super::{EntryEvents, Hub};
use crate::tree::{Event, EventKind, dominant_partition};
use bytes::Bytes;
use dtkv_contract::limits::{BATCH_BYTES_MAX, FRAME_BYTES_TARGET};
use dtkv_contract::v1::Shard;
use dtkv_node_base::peer_v1::{CopiedEntry, CopiedEvent, CopiedHistory};
use prost::Message;

const ENTRIES_AT_ONCE: usize = 4_096;
/// The events of an entry must fit into one message. Only the removal of a huge directory has more, and leaves a gap.
const ENTRY_BYTES_MAX: usize = BATCH_BYTES_MAX + FRAME_BYTES_TARGET;
/// The number of recent entries that are sampled to find the busiest partition.
const SAMPLED_EVENTS: usize = 1_024;

impl Hub {
    /// The child's events after an index, or from the oldest one on, up to about `budget` bytes.
    pub fn copy_out(&self, child: &Shard, after: u64, mut budget: usize) -> CopiedHistory {
        let history = self.history.lock();
        let after = after.max(history.oldest() - 1);
        let batches = history.read(after + 1, ENTRIES_AT_ONCE).unwrap_or_default();
        let through = history.known_through(batches.last().map_or(after, |last| last.index));
        drop(history);

        let mut copied = CopiedHistory { after, through, entries: Vec::new() };
        for batch in batches {
            let events = batch.events.iter().filter(|event| !child.excludes(&event.key)).map(pack).collect();
            let entry = CopiedEntry { index: batch.index, time_ms: batch.time_ms, events };
            let bytes = entry.encoded_len();
            if bytes > ENTRY_BYTES_MAX {
                copied.after = batch.index;
                copied.entries.clear();
            } else if !entry.events.is_empty() {
                copied.entries.push(entry);
            }
            budget = budget.saturating_sub(bytes);
            if budget == 0 {
                copied.through = batch.index;
                break;
            }
        }
        copied
    }

    /// Adds events of the parent to a history that has none of its own yet.
    pub fn copy_in(&self, CopiedHistory { after, through, entries }: CopiedHistory) {
        let batch = |entry: CopiedEntry| {
            EntryEvents::new(entry.index, entry.time_ms, entry.events.iter().filter_map(unpack).collect())
        };
        self.history.lock().inherit(after, through, entries.into_iter().map(batch));
    }

    /// The partition that has most of the latest events.
    pub fn busiest_partition(&self, shard: &Shard) -> Option<Bytes> {
        let batches = self.history.lock().latest(SAMPLED_EVENTS);
        // Sample one key of each entry, because a single batch may be all for one partition.
        let keys = batches
            .iter()
            .filter_map(|batch| Some((&batch.events.first()?.key[..], batch.events.len() as u64)));
        dominant_partition(shard, keys).map(Bytes::copy_from_slice)
    }
}

fn pack(event: &Event) -> CopiedEvent {
    let Event { kind, dir, lock, temp, key, value, prev_index } = event.clone();
    CopiedEvent { kind: kind as u32, dir, lock, temp, key: Bytes::from_owner(key), value, prev_index }
}

/// Decodes an event. The value is copied, or it would keep the whole piece in memory.
fn unpack(event: &CopiedEvent) -> Option<Event> {
    let kinds = [EventKind::Put, EventKind::Remove, EventKind::Expire, EventKind::Mkdir];
    Some(Event {
        kind: kinds.into_iter().find(|kind| *kind as u32 == event.kind)?,
        dir: event.dir,
        lock: event.lock,
        temp: event.temp,
        key: event.key[..].into(),
        value: event.value.as_deref().map(Bytes::copy_from_slice),
        prev_index: event.prev_index,
    })
}
