//! Decides which nodes get the replicas of new groups, and records it before any of them is created.

use crate::decision::ProblemKind;
use crate::draft::{Draft, list, nodes};
use crate::observed::{Cluster, GroupId, LayoutNode, LayoutRecord, NodeId, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::groups::{self, is_layout_interrupted, last_reported, silent_nodes};
use crate::ops::shared::{found, zones};
use crate::placement::{initial_layout, layout_record};
use crate::planted::{Mistake, has};
use crate::step::Step;
use dtkv_client::placement::GroupPlacement;

/// A new cluster waits this long for nodes that it could do without.
const LATE_NODES: Seconds = 120;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    if cluster.identity.layout.is_some()
        || cluster.policy.groups <= cluster.identity.groups
        || !cluster.identity.bootstrapped && cluster.identity.groups > 0
        || groups::await_restore(cluster)
    {
        return OperationState::Idle;
    }
    let kind = groups::kind(cluster);
    let taken: Vec<GroupId> =
        groups::unreported(cluster).into_iter().filter(|id| is_new(cluster, *id)).collect();
    if cluster.identity.bootstrapped && !taken.is_empty() {
        let why = format!(
            "groups exist of which no node reports a replica ({}), so no empty ones are created; bring back their nodes, \
             give them up with dtkv group destroy, or set spec.groups.count back to {}",
            list(taken),
            cluster.identity.groups
        );
        draft.raise(ProblemKind::CannotPlaceGroups, why.clone());
        return OperationState::blocked(kind, "place the groups", why);
    }
    let ready = ready(draft);
    if let Some(waiting_for) = missing(draft, &ready) {
        return OperationState::blocked(kind, "wait for nodes", waiting_for);
    }
    match lay_out(draft, &ready) {
        Ok(record) => draft.begin(kind, "record the layout", Step::RecordLayout(record)),
        Err(why) => {
            draft.raise(ProblemKind::CannotPlaceGroups, why.clone());
            OperationState::blocked(kind, "place the groups", why)
        }
    }
}

fn is_new(cluster: &Cluster, id: GroupId) -> bool {
    cluster.identity.groups < id && id <= cluster.policy.groups
}

fn ready(draft: &Draft) -> Vec<NodeId> {
    let ready = draft.facts.nodes.iter().filter(|(_, node)| node.serving && !node.offline);
    ready.map(|(id, _)| *id).collect()
}

/// What the layout has to wait for, if anything.
fn missing(draft: &Draft, ready: &[NodeId]) -> Option<String> {
    let cluster = draft.cluster();
    let mut silent = silent_nodes(draft.facts);
    if !cluster.identity.bootstrapped {
        silent.extend(found::lost(draft.facts));
    } else if let Some(waiting_for) = groups::lacking_majority(draft.facts) {
        return Some(waiting_for);
    } else if groups::records(cluster).into_keys().any(|id| is_new(cluster, id)) {
        // A node that has missed the destroy of a group still has its replica.
        silent = groups::absent(draft.facts);
    }
    if !silent.is_empty() {
        return Some(format!("an answer from {}, which may have groups", nodes(silent)));
    }
    let is_late = cluster.now.saturating_sub(draft.waiting_since(groups::kind(cluster))) >= LATE_NODES;
    let wanted = if is_layout_interrupted(draft.facts) {
        draft.facts.nodes.len() as u32
    } else if is_late || cluster.identity.bootstrapped {
        cluster.policy.replicas
    } else {
        cluster.policy.nodes
    };
    let is_enough = ready.len() as u32 >= wanted.max(1) && groups::know_each_other(cluster, ready);
    (!is_enough).then(|| format!("{wanted} nodes that serve and know each other; there are {}", ready.len()))
}

fn lay_out(draft: &Draft, ready: &[NodeId]) -> Result<LayoutRecord, String> {
    let cluster = draft.cluster();
    let planner = draft.planner();
    let leads = |node: NodeId| {
        let leaders = draft.facts.groups.values().filter_map(|group| group.leader);
        leaders.filter(|leader| leader.node == node).count()
    };
    let layout_nodes = ready.iter().map(|&node| LayoutNode {
        node,
        zone: draft.facts.zone_of(node),
        replicas: planner.load(node) as u32,
        leaders: leads(node) as u32,
    });
    let there = if has(Mistake::GroupsLaidOutAnew) { 0 } else { cluster.identity.groups };
    let groups = (there + 1, cluster.policy.groups.max(last_reported(cluster)));
    let record = layout_record(groups, cluster.policy.replicas, layout_nodes.collect(), cluster.policy.zones)
        .map_err(|error| zones::unreadable(cluster).map_or_else(|| error.to_string(), str::to_owned))?;
    if is_as_reported(draft, &record) {
        return Ok(record);
    }
    Err("some groups were created with other members, and their record was lost; if the cluster has never served \
         clients, delete its volumes"
        .to_owned())
}

/// Whether every node that has a replica of one of these groups is a member of it in this layout as well.
fn is_as_reported(draft: &Draft, record: &LayoutRecord) -> bool {
    let fits = |placement: &GroupPlacement| {
        let group = draft.cluster().groups.get(&placement.group_id);
        let mut replicas = group.into_iter().flat_map(|group| &group.replicas);
        replicas.all(|(node, replica)| {
            let voters = &replica.config.voters;
            placement.members.contains(node) && (voters.is_empty() || voters.iter().eq(&placement.members))
        })
    };
    initial_layout(record).is_ok_and(|layout| layout.iter().all(fits))
}

#[cfg(test)]
mod tests {
    use crate::policy::ZoneRule;
    use crate::simulation::{
        Disks, Event, Operator, World, assert_wanted, converge, live_through, message, policy, with_zones,
    };
    use crate::step::Step;

    #[test]
    fn a_cluster_recreated_during_its_bootstrap_gets_all_groups() {
        for most in 1..18 {
            let mut world = World::new(policy(4, 6, 3), 0, 7);
            let mut operator = Operator::new();
            let begins = |step: &Step| matches!(step, Step::Bootstrap { .. });
            while !operator.decide(&mut world).steps.iter().any(begins) {
                operator.reconcile(&mut world, usize::MAX);
                world.tick(3);
            }
            operator.reconcile(&mut world, most);
            live_through(&mut world, &mut operator, &[Event::Recreate]);
            assert_eq!(world.identity.cluster_id, None);
            converge(&mut world, &mut operator);
            assert_wanted(&world, &mut operator);
        }
    }

    #[test]
    fn the_status_names_the_missing_permission_to_read_zones() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Required, Disks::Anywhere);
        world.places.unreadable = u64::MAX;
        for _ in 0..60 {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(3);
        }
        let said = message(&operator.decide(&mut world), "PlacementSatisfied");
        assert!(said.contains("not permitted to read Kubernetes nodes"), "{said}");
        assert!(said.contains("rbac.clusterReader=true"), "{said}");
        world.places.unreadable = 0;
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
    }
}
