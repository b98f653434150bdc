//! Packs the writes of the source into transactions for the target. A write that fits into one transaction is never
//! split, so it stays atomic.

use dtkv_client::cost::parent_bytes;
use dtkv_client::key::{covers, is_below};
use dtkv_client::keyspace::partition;
use dtkv_client::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX, CREATED_BYTES_MAX, CREATED_NODE_BYTES};
use dtkv_client::{Event, EventKind};
use dtkv_transfer::{Action, Change};
use std::collections::HashMap;

/// Changes of one partition that should arrive together.
#[derive(Debug, PartialEq)]
pub enum Unit {
    /// One or more writes that fit into a transaction.
    Small(Vec<Change>),
    /// One write that is too large for a transaction, with a change for each of its events.
    Large(Vec<Change>),
}

/// The size of some changes, measured against the limits of a transaction.
#[derive(Clone, Copy, Default)]
struct Size {
    items: usize,
    bytes: usize,
    created_bytes: usize,
}

impl Size {
    fn with(self, changes: &[Change]) -> Size {
        changes.iter().fold(self, |size, Change { key, value, .. }| Size {
            items: size.items + 1,
            bytes: size.bytes + key.len() + value.as_ref().map_or(0, Vec::len),
            created_bytes: size.created_bytes + CREATED_NODE_BYTES + parent_bytes(key, 0),
        })
    }

    fn fits(self) -> bool {
        self.items <= BATCH_ITEMS_MAX
            && self.bytes <= BATCH_BYTES_MAX
            && self.created_bytes <= CREATED_BYTES_MAX
    }
}

/// The units of one partition, in order.
#[derive(Default)]
struct Lane {
    units: Vec<Unit>,
    /// The size of the last unit.
    size: Size,
}

impl Lane {
    fn add(&mut self, write: Vec<Change>) {
        let is_covered = covered(&write);
        let needed = write.iter().zip(&is_covered).filter(|(_, is_covered)| !**is_covered);
        let own = needed.fold(Size::default(), |size, (change, _)| size.with(std::slice::from_ref(change)));
        if !own.fits() {
            return self.units.push(Unit::Large(write));
        }
        let write = without_covered(write, is_covered);
        let together = self.size.with(&write);
        match self.units.last_mut() {
            Some(Unit::Small(changes)) if together.fits() => {
                changes.extend(write);
                self.size = together;
            }
            _ => {
                self.units.push(Unit::Small(write));
                self.size = own;
            }
        }
    }
}

/// Marks the changes that a later one implies. The events of a recursive removal come bottom-up, and the last one
/// implies all of them. The events of new parents directly precede the key that created them.
fn covered(write: &[Change]) -> Vec<bool> {
    let mut is_covered = vec![false; write.len()];
    let mut removed = None::<&[u8]>;
    for (at, change) in write.iter().enumerate().rev() {
        let is_removal = change.action == Action::Removed;
        let is_child = |next: &Change| next.action != Action::Removed && is_below(&next.key, &change.key);
        is_covered[at] = if is_removal {
            removed.is_some_and(|dir| covers(dir, &change.key))
        } else {
            change.value.is_none() && write.get(at + 1).is_some_and(is_child)
        };
        if !is_covered[at] {
            removed = (is_removal && change.old.is_none()).then_some(&change.key[..]);
        }
    }
    is_covered
}

fn without_covered(write: Vec<Change>, is_covered: Vec<bool>) -> Vec<Change> {
    write
        .into_iter()
        .zip(is_covered)
        .filter_map(|(change, is_covered)| (!is_covered).then_some(change))
        .collect()
}

/// Converts an event. As in import plans, a removal without an old value is the removal of a directory.
fn change(event: Event) -> Change {
    let is_removal = matches!(event.kind, EventKind::Remove | EventKind::Expire);
    Change {
        action: if is_removal { Action::Removed } else { Action::Created },
        key: event.key.into(),
        value: event.value.map(Vec::from),
        old: (is_removal && !event.dir).then(Vec::new),
    }
}

/// Takes the events of each log entry, and returns the units of each partition.
pub fn pack(entries: Vec<Vec<Event>>, depth: u32) -> Vec<Vec<Unit>> {
    let mut lanes: HashMap<Vec<u8>, Lane> = HashMap::new();
    for events in entries {
        let mut writes: HashMap<Vec<u8>, Vec<Change>> = HashMap::new();
        for event in events {
            let partition = partition::of(&event.key, depth).unwrap_or_default().to_vec();
            writes.entry(partition).or_default().push(change(event));
        }
        writes.into_iter().for_each(|(partition, write)| lanes.entry(partition).or_default().add(write));
    }
    lanes.into_values().map(|lane| lane.units).collect()
}

/// Cuts a large write into transactions.
pub fn split(write: Vec<Change>) -> Vec<Vec<Change>> {
    let is_covered = covered(&write);
    let mut lane = Lane::default();
    without_covered(write, is_covered).into_iter().for_each(|change| lane.add(vec![change]));
    lane.units.into_iter().map(|(Unit::Small(changes) | Unit::Large(changes))| changes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventKind, key: &str, dir: bool) -> Event {
        let value = (kind == EventKind::Put).then(|| "v".into());
        Event { kind, key: key.to_owned().into(), value, dir, index: 1, time_ms: 0, prev_index: 0 }
    }

    fn values(kind: EventKind, count: usize) -> Vec<Event> {
        (0..count).map(|number| event(kind, &format!("p.d.{number}"), false)).collect()
    }

    /// The number of changes in each unit, negative for a large unit.
    fn sizes(entries: Vec<Vec<Event>>) -> Vec<isize> {
        let size = |unit: &Unit| match unit {
            Unit::Small(changes) => changes.len() as isize,
            Unit::Large(changes) => -(changes.len() as isize),
        };
        pack(entries, 1).iter().flatten().map(size).collect()
    }

    #[test]
    fn writes_share_a_transaction_only_as_a_whole() {
        let entries = [600, 424, 1, 1_025, 2].map(|count| values(EventKind::Put, count));
        assert_eq!(sizes(entries.into()), [1_024, 1, -1_025, 2]);
    }

    #[test]
    fn new_parents_do_not_count_against_a_transaction() {
        let with_parents = |number| {
            let [dir, inner, key] = ["", ".a", ".a.k"].map(|end| format!("p.{number}{end}"));
            let made = |dir: &str| event(EventKind::Mkdir, dir, true);
            [made(&dir), made(&inner), event(EventKind::Put, &key, false)]
        };
        assert_eq!(sizes(vec![(0..1_024).flat_map(with_parents).collect()]), [1_024]);
        let left_empty = [(EventKind::Mkdir, "p.d", true), (EventKind::Remove, "p.d.k", false)];
        assert_eq!(sizes(vec![left_empty.map(|(kind, key, dir)| event(kind, key, dir)).into()]), [2]);
    }

    #[test]
    fn a_recursive_removal_is_one_operation_and_spares_what_follows() {
        let mut events = vec![event(EventKind::Remove, "p.e", false)];
        events.extend(values(EventKind::Remove, 5_000));
        events.extend([event(EventKind::Remove, "p.d", true), event(EventKind::Put, "p.d", false)]);
        assert_eq!(sizes(vec![events]), [3]);
    }
}
