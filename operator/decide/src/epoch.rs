//! The operator's epoch, a fencing token. Every change that the operator sends to the store carries it, and nodes
//! refuse a lower epoch than the highest that they have seen.
//!
//! Each leadership takes a new epoch for each cluster before its first change: one more than the highest in the status
//! or on any node that answers. It is written to the status first, and only if the object has not changed since it was
//! read. As long as the status exists, this makes the epoch higher than all earlier ones. If the object was deleted and
//! created again, the status is lost; therefore a majority of the nodes that ever served must answer too. A node that
//! answers later may still know a higher epoch. If the status names ours, that epoch belongs to the deleted object, and
//! the operator takes a higher one.

use crate::observed::{Cluster, Node};

/// The epoch for a new leadership; `recorded` is the one in the status.
///
/// # Errors
/// If too few nodes answer.
pub fn next(recorded: Option<u64>, cluster: &Cluster) -> Result<u64, String> {
    let counts = |node: &&Node| has_served(node, recorded.is_none());
    let all = cluster.nodes.values().filter(counts).count();
    let answering =
        cluster.nodes.values().filter(counts).filter(|node| node.store.answer().is_some()).count();
    if all > 0 && answering <= all / 2 {
        return Err(format!(
            "{answering} of {all} nodes answer; a majority must answer before this operator can take over from an earlier one"
        ));
    }
    let seen = cluster.nodes.values().filter_map(|node| Some(node.store.answer()?.epoch));
    Ok(seen.max().unwrap_or_default().max(recorded.unwrap_or_default()) + 1)
}

/// Whether the node has ever been part of the cluster. If the status was lost, every node with a volume counts.
fn has_served(node: &Node, is_memory_lost: bool) -> bool {
    let had_volume = node.object.as_ref().is_some_and(|object| object.recorded.volume.is_some());
    let is_gone = node.volume.as_ref().map_or(had_volume, |volume| volume.retired || volume.lost);
    let has_joined = node.object.as_ref().is_some_and(|object| object.recorded.incarnation.is_some())
        || node.store.answer().is_some_and(|store| store.cluster_id.is_some());
    let may_have_data = node.volume.as_ref().is_some_and(|volume| !volume.is_mistaken() || volume.groups > 0);
    !is_gone && (has_joined || (is_memory_lost && may_have_data))
}

/// How our epoch compares with those on the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// No node has seen a higher epoch.
    Highest,
    /// A node has seen this higher epoch, from before the object was created again. A new epoch is needed.
    Outdated(u64),
    /// A node has seen this higher epoch, from another operator that has taken over.
    Superseded(u64),
}

/// Compares our epoch with those on the nodes. An operator that has taken over has `recorded` its epoch in the status
/// before any node could see it.
pub fn standing(ours: u64, recorded: Option<u64>, cluster: &Cluster) -> Standing {
    match cluster.nodes.values().filter_map(|node| Some(node.store.answer()?.epoch)).max() {
        Some(seen) if seen > ours && recorded == Some(ours) => Standing::Outdated(seen),
        Some(seen) if seen > ours => Standing::Superseded(seen),
        _ => Standing::Highest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::{NodeObject, Reach, Recorded, Store, Volume};

    /// Nodes that answer with the epoch they have seen, or do not.
    fn cluster(nodes: &[Option<u64>]) -> Cluster {
        let node = |epoch: &Option<u64>| Node {
            object: Some(NodeObject {
                recorded: Recorded { incarnation: Some("i".to_owned()), volume: None },
                ..NodeObject::default()
            }),
            volume: Some(Volume::default()),
            store: epoch.map_or(Reach::Silent, |epoch| Reach::Answered(Store { epoch, ..Store::default() })),
            pod: None,
        };
        let nodes = nodes.iter().enumerate().map(|(i, epoch)| (i as u64 + 1, node(epoch))).collect();
        Cluster { nodes, ..Cluster::empty() }
    }

    #[test]
    fn epoch_is_above_everything_that_was_seen() {
        assert_eq!(next(None, &cluster(&[])), Ok(1));
        assert_eq!(next(Some(7), &cluster(&[])), Ok(8));
        assert_eq!(next(Some(7), &cluster(&[Some(9), Some(3), None])), Ok(10));
        assert_eq!(next(None, &cluster(&[Some(0), Some(2), Some(1)])), Ok(3));
    }

    #[test]
    fn a_majority_of_the_nodes_that_served_must_answer() {
        assert!(next(Some(1), &cluster(&[Some(1), None])).is_err());
        assert!(next(Some(1), &cluster(&[Some(1), None, None])).is_err_and(|why| why.contains("1 of 3")));
        assert!(next(Some(1), &cluster(&[Some(1), Some(1), None])).is_ok());
    }

    #[test]
    fn nodes_that_never_served_do_not_count_unless_nothing_is_remembered() {
        let mut cluster = cluster(&[None, None, None]);
        for node in cluster.nodes.values_mut() {
            node.object = Some(NodeObject::default());
        }
        assert_eq!(next(Some(1), &cluster), Ok(2));
        assert!(next(None, &cluster).is_err());
        for node in cluster.nodes.values_mut() {
            node.volume = Some(Volume { retired: true, ..Volume::default() });
        }
        assert_eq!(next(None, &cluster), Ok(1));
    }

    #[test]
    fn a_higher_epoch_than_ours_is_another_operators_unless_the_status_names_ours() {
        let seen = cluster(&[Some(3), Some(4), None]);
        assert_eq!(standing(4, Some(4), &seen), Standing::Highest);
        assert_eq!(standing(3, Some(4), &seen), Standing::Superseded(4));
        assert_eq!(standing(3, None, &seen), Standing::Superseded(4));
        assert_eq!(standing(3, Some(3), &seen), Standing::Outdated(4));
        assert_eq!(next(Some(3), &seen), Ok(5));
        assert_eq!(standing(3, Some(3), &cluster(&[])), Standing::Highest);
    }
}
