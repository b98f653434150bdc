//! The first layout of new groups. It is computed from a record; the same record gives the same layout in every
//! operator and every version.

use crate::observed::{GroupId, LayoutNode, LayoutRecord, NodeId};
use crate::policy::ZoneRule;
use dtkv_client::placement::{GroupPlacement, NodeLoad, digest, spread_leaders};
use dtkv_planner::{NodeInput, zone_limit};
use std::collections::{BTreeMap, BTreeSet};

/// The reason why there is no layout.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitialError {
    /// A group cannot be placed.
    #[error(
        "the placement rule does not allow {replicas} replicas on {nodes} nodes in {zones} zones; add nodes or zones, or specify fewer replicas"
    )]
    NoHeadroom {
        replicas: u32,
        /// Number of nodes that can take replicas.
        nodes: usize,
        /// Number of zones of those nodes.
        zones: usize,
    },
    /// The layout is not the one that was recorded.
    #[error("the computed layout {found} differs from the recorded one, {recorded}; no group is created")]
    Differs {
        /// Hash of the record.
        recorded: String,
        /// Hash of the computed layout.
        found: String,
    },
}

/// The record of a layout for new groups, with its hash.
///
/// # Errors
/// When the groups cannot be placed.
pub fn layout_record(
    groups: (GroupId, GroupId),
    replicas: u32,
    nodes: Vec<LayoutNode>,
    rule: ZoneRule,
) -> Result<LayoutRecord, InitialError> {
    let mut record =
        LayoutRecord { first: groups.0, last: groups.1, replicas, rule, nodes, hash: String::new() };
    record.hash = hash_of(&place(&record)?);
    Ok(record)
}

/// The layout of a record.
///
/// # Errors
/// When the groups cannot be placed, or the layout differs from the recorded one.
pub fn initial_layout(record: &LayoutRecord) -> Result<Vec<GroupPlacement>, InitialError> {
    let layout = place(record)?;
    let found = hash_of(&layout);
    if found == record.hash {
        return Ok(layout);
    }
    Err(InitialError::Differs { recorded: record.hash.clone(), found })
}

fn hash_of(layout: &[GroupPlacement]) -> String {
    let line = |group: &GroupPlacement| {
        format!("{}:{:?}:{};", group.group_id, group.members, group.preferred_leader)
    };
    digest(layout.iter().map(line).collect::<String>().as_bytes())
}

/// Each group in turn takes the least loaded nodes that the placement rule allows.
fn place(record: &LayoutRecord) -> Result<Vec<GroupPlacement>, InitialError> {
    let zone_of: BTreeMap<NodeId, &str> =
        record.nodes.iter().map(|node| (node.node, node.zone.as_deref().unwrap_or_default())).collect();
    let mut loads: BTreeMap<NodeId, NodeLoad> = BTreeMap::new();
    for node in &record.nodes {
        let load = NodeLoad { replicas: node.replicas as usize, leaders: node.leaders as usize };
        loads.insert(node.node, load);
    }
    let cap = zone_cap(&zone_of, record.replicas as usize, record.rule);
    let given = loads.clone();
    let mut layout = Vec::new();
    for group_id in record.first..=record.last {
        let members = choose(&loads, &zone_of, record.replicas as usize, cap, layout.len());
        if members.len() < record.replicas as usize || members.is_empty() {
            let zones: BTreeSet<_> = zone_of.values().collect();
            return Err(InitialError::NoHeadroom {
                replicas: record.replicas,
                nodes: record.nodes.len(),
                zones: zones.len(),
            });
        }
        for member in &members {
            loads.entry(*member).or_default().replicas += 1;
        }
        layout.push(GroupPlacement { group_id, preferred_leader: members[0], members });
    }
    spread_leaders(&given, &mut layout);
    Ok(layout)
}

fn zone_cap(zones: &BTreeMap<NodeId, &str>, replicas: usize, rule: ZoneRule) -> usize {
    let node_input =
        |zone: &str| NodeInput { zone: zone.to_owned(), keeps_replicas: true, ..NodeInput::default() };
    let nodes = zones.iter().map(|(node, zone)| (*node, node_input(zone))).collect();
    zone_limit(&nodes, rule, replicas)
}

/// Chooses the least loaded nodes for one group. Among equals, the first choice rotates, so that the same nodes do not
/// always share groups.
fn choose(
    loads: &BTreeMap<NodeId, NodeLoad>,
    zones: &BTreeMap<NodeId, &str>,
    replicas: usize,
    cap: usize,
    rotation: usize,
) -> Vec<NodeId> {
    if loads.is_empty() {
        return Vec::new();
    }
    let start = (rotation.wrapping_mul(replicas).wrapping_add(rotation / loads.len())) % loads.len();
    let mut order: Vec<(usize, usize, NodeId)> = loads
        .iter()
        .enumerate()
        .map(|(at, (node, load))| (load.replicas, (at + loads.len() - start) % loads.len(), *node))
        .collect();
    order.sort_unstable();
    let mut taken: BTreeMap<&str, usize> = BTreeMap::new();
    let mut members = Vec::with_capacity(replicas);
    for (_, _, node) in order {
        let count = taken.entry(zones[&node]).or_default();
        if members.len() < replicas && *count < cap {
            *count += 1;
            members.push(node);
        }
    }
    members.sort_unstable();
    members
}
