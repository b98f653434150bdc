//! Detects history limits that came back with a revived catalog. Such a catalog may have lost the write that raised
//! them, and leaders would erase changes before a repair has corrected the entry.

use dtkv_contract::v1::{HistoryLimits, Keyspace};
use std::collections::BTreeMap;

/// The limits that a new generation of the catalog has lowered, by the number of their keyspace.
#[derive(Default)]
pub(super) struct OutdatedLimits(BTreeMap<u32, HistoryLimits>);

impl OutdatedLimits {
    /// Processes the entries of a new copy. `replaced` are those of the previous copy, if that is of another generation.
    /// Limits stay outdated until their entry gets others.
    pub fn update(&mut self, entries: &[Keyspace], replaced: &[&Keyspace]) {
        let before = BTreeMap::from_iter(replaced.iter().copied().filter_map(numbered_limits));
        let is_outdated = |(number, limits): &(u32, HistoryLimits)| {
            self.0.get(number) == Some(limits)
                || before.get(number).is_some_and(|before| lowers(limits, before))
        };
        self.0 = entries.iter().filter_map(numbered_limits).filter(is_outdated).collect();
    }

    /// Whether the limits of an entry are outdated, and would erase changes in a shard with the `present` ones.
    pub fn would_erase(&self, entry: &Keyspace, present: &HistoryLimits) -> bool {
        self.0.get(&entry.number).is_some_and(|outdated| lowers(outdated, present))
    }
}

fn numbered_limits(entry: &Keyspace) -> Option<(u32, HistoryLimits)> {
    Some((entry.number, entry.history_in_effect()?))
}

fn lowers(new: &HistoryLimits, old: &HistoryLimits) -> bool {
    new.age_ms < old.age_ms || new.size_bytes < old.size_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(age_ms: u64) -> Keyspace {
        let history = Some(HistoryLimits { age_ms, ..HistoryLimits::default() });
        Keyspace { number: 1, history, ..Keyspace::default() }
    }

    #[test]
    fn only_limits_that_a_new_generation_has_lowered_are_outdated_until_they_change() {
        let present = entry(30).history_in_effect().unwrap();
        let mut outdated = OutdatedLimits::default();
        let mut erases = |age_ms, replaced: &[&Keyspace]| {
            outdated.update(&[entry(age_ms)], replaced);
            outdated.would_erase(&entry(age_ms), &present)
        };
        assert!(!erases(1, &[]) && !erases(1, &[&entry(1)]));
        assert!(erases(1, &[&entry(30)]) && erases(1, &[]));
        assert!(!erases(30, &[]) && !erases(1, &[]));
    }
}
