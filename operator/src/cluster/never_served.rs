//! Recognizes nodes that never served under the specification that they were created for. The operator counts them when
//! it removes them, to stop creating nodes that keep failing.

use dtkv_crds::{DtKvCluster, DtKvNode, condition};
use kube::ResourceExt;

/// Annotation with the generation of the cluster's specification that a node was created for.
const MADE_FOR: &str = "dtkv.dev/made-for-generation";

/// Marks a new node's object with the current generation of the specification.
pub fn made_for(mut node: DtKvNode, cluster: &DtKvCluster) -> DtKvNode {
    if let Some(generation) = cluster.metadata.generation {
        node.annotations_mut().insert(MADE_FOR.to_owned(), generation.to_string());
    }
    node
}

/// The current generation of the specification, if the node was created for it and never served. A change by the user,
/// like fewer nodes, starts a new generation and does not count as a failure.
pub fn failed_for(node: &DtKvNode, cluster: &DtKvCluster) -> Option<i64> {
    let generation = cluster.metadata.generation?;
    let is_same =
        node.annotations().get(MADE_FOR).is_some_and(|made_for| *made_for == generation.to_string());
    let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    (is_same && !condition::is_true(conditions, condition::SERVED)).then_some(generation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::at;
    use dtkv_crds::condition::Status;
    use dtkv_crds::{DtKvClusterSpec, DtKvNodeSpec, DtKvNodeStatus};

    fn cluster(generation: i64) -> DtKvCluster {
        let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
        cluster.metadata.generation = Some(generation);
        cluster
    }

    #[test]
    fn a_node_failed_if_it_never_served_the_specification_that_it_was_made_for() {
        let found = DtKvNode::new("orders-4", DtKvNodeSpec::new("orders", 4, None));
        assert_eq!(failed_for(&found, &cluster(2)), None, "it was made before anybody counted, or adopted");
        let mut made = made_for(found, &cluster(2));
        assert_eq!(failed_for(&made, &cluster(2)), Some(2));
        assert_eq!(failed_for(&made, &cluster(3)), None, "people wanted something else since");
        let mut status = DtKvNodeStatus::default();
        condition::set(&mut status.conditions, condition::SERVED, Status::True, "HasServed", "", None, at(1));
        made.status = Some(status);
        assert_eq!(failed_for(&made, &cluster(2)), None, "it served");
    }
}
