//! Asks the planner about the keyspaces that may get more shards.

use crate::draft::Draft;
use crate::facts::Facts;
use crate::keyspace::Wanted;
use crate::observed::{Cluster, GroupId};
use dtkv_client::v1::Keyspace;
use dtkv_client::v1::keyspace::State;
use dtkv_planner::growth::{GrowthInput, Verdict};

/// The keyspaces that may split. Only a keyspace with an object has an allowance, so no other does.
pub fn candidates(cluster: &Cluster) -> impl Iterator<Item = (&Keyspace, &Wanted)> {
    let ready = cluster
        .catalog
        .in_state(State::Ready)
        .filter_map(|entry| Some((entry, cluster.keyspaces.get(&entry.name)?)));
    ready.filter(|(entry, wanted)| {
        !wanted.destroy
            && (wanted.shards > entry.shards
                || wanted.max_shards.max(entry.max_shards) > 0
                || entry.growth.is_some())
    })
}

/// The input for decisions on splits: the cluster after the moves in progress.
pub fn growth_input(draft: &Draft) -> GrowthInput {
    let cluster = draft.cluster();
    let joined = draft.facts.nodes.iter().filter(|(_, node)| node.joined);
    GrowthInput {
        placement_input: draft.facts.after_moves(&draft.memory),
        nodes: joined
            .filter_map(|(id, _)| Some((*id, cluster.nodes[id].store.answer()?.usage.clone())))
            .collect(),
        shards: cluster
            .shards()
            .filter_map(|(id, group)| Some((id, group.leader.as_ref()?.usage.clone())))
            .collect(),
        entries: cluster.catalog.entries().cloned().collect(),
        rule: cluster.policy.splits,
        now_ms: cluster.now * 1_000,
    }
}

/// The shards whose leaders must be asked with confirmation before a decision, because only then they send their samples.
pub fn shards_to_confirm(cluster: &Cluster) -> Vec<GroupId> {
    if candidates(cluster).next().is_none() {
        return Vec::new();
    }
    let facts = Facts::of(cluster);
    let growth_input = growth_input(&Draft::new(&facts));
    let shards = |(entry, wanted): (&Keyspace, &Wanted)| {
        growth_input
            .shards_to_confirm(&Keyspace { max_shards: wanted.max_shards, ..entry.clone() }, wanted.shards)
    };
    candidates(cluster).flat_map(shards).collect()
}

/// The planner's verdict, limited by the namespace's allowance. The minimum number of shards was checked against the
/// allowance before.
pub fn evaluate(growth_input: &GrowthInput, entry: &Keyspace, wanted: &Wanted) -> Verdict {
    match growth_input.evaluate(&Keyspace { max_shards: wanted.max_shards, ..entry.clone() }, wanted.shards) {
        Verdict::Split(..) | Verdict::NoHeadroom(_) if wanted.is_allowance_spent && entry.shards >= wanted.shards => Verdict::Refuse(
            "a shard is too large or too busy, but the namespace has all the shards of its allowance; ask the cluster's \
                 owner to raise spec.keyspaces".into()),
        verdict => verdict,
    }
}
