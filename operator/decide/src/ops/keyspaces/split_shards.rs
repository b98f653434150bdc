//! Requests the next split of a keyspace that needs one, or records in its entry why there is none. The nodes carry the
//! split out.

use crate::decision::OperationKind::Keyspaces;
use crate::draft::Draft;
use crate::ops::OperationState;
use crate::ops::shared::catalog::{CHANGES_AT_ONCE, change, with_limits};
use crate::ops::shared::growth::{candidates, evaluate, growth_input};
use dtkv_client::v1::Keyspace;
use dtkv_planner::growth::Verdict;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let most = draft.steps.len() + CHANGES_AT_ONCE;
    let mut known = None;
    for (entry, wanted) in candidates(cluster) {
        // New limits are being written, and a second change of the entry would fail.
        if with_limits(draft.facts, entry, wanted) != *entry {
            continue;
        }
        let growth_input = known.get_or_insert_with(|| growth_input(draft));
        if let Some(why) = growth_input.outdated_node() {
            draft.keyspaces.insert(entry.name.clone(), why);
            continue;
        }
        // Leaders look for large partitions only once the entry has a maximum.
        let verdict = if entry.max_shards == wanted.max_shards {
            evaluate(growth_input, entry, wanted)
        } else {
            Verdict::Stay
        };
        let after = Keyspace {
            max_shards: wanted.max_shards,
            ..verdict.applied_to(entry).unwrap_or_else(|| entry.clone())
        };
        if after == *entry || draft.steps.len() >= most || !change(draft, Some(entry), Some(after.clone())) {
            continue;
        }
        let note =
            format!("keyspace {}: {}", entry.name, after.without_keys().growth_note().unwrap_or_default());
        match verdict {
            Verdict::Stay => {}
            Verdict::Split(..) => draft.announce("ShardSplitting", note),
            Verdict::Wait(_) if after.growth.as_ref().is_none_or(|growth| growth.failure.is_empty()) => {}
            _ => draft.warn("ShardNotSplit", note),
        }
        growth_input.entries.retain(|other| other.number != after.number);
        growth_input.entries.push(after);
    }
    let entries = known.map(|growth_input| growth_input.entries).unwrap_or_default();
    match entries.iter().find(|entry| entry.split().is_some()) {
        Some(entry) => OperationState::working(
            Keyspaces,
            format!("split keyspace {} to {} shards", entry.name, entry.shards_with_split()),
        ),
        None => OperationState::Idle,
    }
}
