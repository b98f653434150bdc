//! The permanent record of a cluster: the status fields that are set once or only grow. Every write is a
//! compare-and-swap on the object's resource version, so of two operators only one succeeds.

use super::convert;
use crate::api::Namespaced;
use crate::failure::Failure;
use dtkv_crds::{AccessMode, DtKvCluster, FailedNodes, ITEMS_MAX, Layout, TlsMode, TlsStage, names};
use dtkv_operator_decide::observed::{Identity, LayoutRecord, NodeId};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use serde::Serialize;

/// The permanent part of a cluster's status. It is always applied as a whole, because server-side apply would remove an
/// omitted field.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PermanentRecord {
    /// Set once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Set once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrapped_at: Option<Time>,
    /// Only grows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_node_id: Option<u64>,
    /// Only grows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_epoch: Option<u64>,
    /// Only grows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups_made: Option<u32>,
    /// Present while groups are being created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layout: Option<Layout>,
    /// Removed when a newer node serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_nodes: Option<FailedNodes>,
    /// The last effective TLS mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_default: Option<TlsMode>,
    /// The last effective access mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_default: Option<AccessMode>,
    /// Recorded before any pod is created with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_stage: Option<TlsStage>,
}

/// Reads the identity from the status, for decisions.
pub fn recorded(cluster: &DtKvCluster) -> Identity {
    let kept = PermanentRecord::of(cluster);
    let failed = kept.failed_nodes.filter(|failed| Some(failed.generation) == cluster.metadata.generation);
    Identity {
        cluster_id: kept.cluster_id,
        bootstrapped: kept.bootstrapped_at.is_some(),
        next_node_id: kept.next_node_id.unwrap_or(1),
        groups: kept.groups_made.unwrap_or_default(),
        layout: kept.layout.as_ref().map(convert::layout),
        failed: failed.map(|failed| failed.ids.into_iter().collect()).unwrap_or_default(),
    }
}

/// The copy of `status.groupsMade` in an annotation of a volume claim; 0 if there is none.
pub fn recorded_groups(claim: &PersistentVolumeClaim) -> u32 {
    claim.annotations().get(names::ANNOTATION_GROUPS).and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Whether a volume claim is retired. Every value of the annotation except `false` counts, because earlier operators
/// accepted any.
pub fn is_retired(claim: &PersistentVolumeClaim) -> bool {
    claim
        .annotations()
        .get(names::ANNOTATION_RETIRED)
        .is_some_and(|value| !value.eq_ignore_ascii_case("false"))
}

/// The namespace and name of this cluster, as its volume claims record them.
pub fn home(cluster: &DtKvCluster) -> String {
    names::home(&cluster.name_any(), &cluster.namespace().unwrap_or_default())
}

/// The namespace and name that a volume claim records, if they differ from `home`, which means that the claim was
/// copied. Claims of operators up to 0.24.0 record none.
pub fn copied_from(claim: &PersistentVolumeClaim, home: &str) -> Option<String> {
    claim.annotations().get(names::ANNOTATION_HOME).filter(|noted| *noted != home).cloned()
}

impl PermanentRecord {
    /// Reads the fields from the status.
    pub fn of(cluster: &DtKvCluster) -> PermanentRecord {
        let status = cluster.status.clone().unwrap_or_default();
        PermanentRecord {
            cluster_id: status.cluster_id,
            bootstrapped_at: status.bootstrapped_at,
            next_node_id: status.next_node_id,
            operator_epoch: status.operator_epoch,
            groups_made: status.groups_made,
            layout: status.layout,
            failed_nodes: status.failed_nodes,
            tls_default: status.tls_default,
            access_default: status.access_default,
            tls_stage: status.tls_stage,
        }
    }

    /// Sets the id of the store.
    ///
    /// # Errors
    /// If the cluster already has another id.
    pub fn record_cluster_id(&mut self, id: &str) -> Result<(), Failure> {
        match &self.cluster_id {
            Some(known) if known != id => {
                Err(Failure::Outdated(format!("the cluster already has the id {known}")))
            }
            _ => {
                self.cluster_id = Some(id.to_owned());
                Ok(())
            }
        }
    }

    /// Raises the next node id to at least `next`.
    pub fn record_next_node_id(&mut self, next: NodeId) {
        self.next_node_id = Some(self.next_node_id.unwrap_or(1).max(next));
    }

    /// Assigns the next node id.
    ///
    /// # Errors
    /// If `node` is not the next one.
    pub fn allocate_node_id(&mut self, node: NodeId) -> Result<(), Failure> {
        let next = self.next_node_id.unwrap_or(1);
        if next != node {
            return Err(Failure::Outdated(format!("the next node id is {next}, not {node}")));
        }
        self.next_node_id = Some(node + 1);
        Ok(())
    }

    /// Records a node that was created for this generation of the specification and is removed without ever having
    /// served. Nodes of other generations are dropped.
    pub fn record_failed(&mut self, node: NodeId, generation: i64) {
        let known = self.failed_nodes.take().filter(|failed| failed.generation == generation);
        let mut ids = known.map(|failed| failed.ids).unwrap_or_default();
        if !ids.contains(&node) {
            ids.push(node);
        }
        ids.drain(..ids.len().saturating_sub(ITEMS_MAX));
        self.failed_nodes = Some(FailedNodes { generation, ids });
    }

    /// Sets the layout of new groups.
    ///
    /// # Errors
    /// If other groups are being created, or these exist already.
    pub fn record_layout(&mut self, layout: &LayoutRecord) -> Result<(), Failure> {
        let wanted = convert::layout_object(layout);
        match &self.layout {
            Some(other) if *other != wanted => {
                Err(Failure::Outdated(format!("groups {} to {} are being created", other.first, other.last)))
            }
            // A deposed operator may still hold the layout of groups that its successor has already created.
            _ if self.groups_made.unwrap_or_default() + 1 != layout.first => {
                let made = self.groups_made.unwrap_or_default();
                Err(Failure::Outdated(format!(
                    "{made} groups exist, so the next one is not {}",
                    layout.first
                )))
            }
            _ => {
                self.layout = Some(wanted);
                Ok(())
            }
        }
    }

    /// Records that all groups of the layout exist.
    pub fn record_groups(&mut self, groups: u32, now: jiff::Timestamp) {
        self.groups_made = Some(self.groups_made.unwrap_or_default().max(groups));
        self.layout = None;
        // The API server stores whole seconds.
        let now = jiff::Timestamp::from_second(now.as_second()).unwrap_or(now);
        self.bootstrapped_at.get_or_insert(Time(now));
    }
}

/// Changes the permanent part of the status, if the object has not changed since it was read. Updates `cluster`, so
/// that the next change starts from there.
///
/// # Errors
/// If the object has changed, or the change is refused.
pub async fn change(
    api: &Namespaced,
    cluster: &mut DtKvCluster,
    change: impl FnOnce(&mut PermanentRecord) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let before = PermanentRecord::of(cluster);
    let mut after = before.clone();
    change(&mut after)?;
    if after == before {
        return Ok(());
    }
    let version = cluster.resource_version().unwrap_or_default();
    let name = cluster.name_any();
    let written: DtKvCluster =
        api.apply_status(&name, names::MANAGER_IDENTITY, Some(&version), &after).await?;
    // Keep the effective spec, which is the last valid one if the user's is invalid.
    *cluster = DtKvCluster { spec: cluster.spec.clone(), ..written };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_operator_decide::policy::ZoneRule;

    fn layout(first: u32, last: u32, hash: &str) -> LayoutRecord {
        LayoutRecord {
            first,
            last,
            replicas: 3,
            rule: ZoneRule::Preferred,
            nodes: Vec::new(),
            hash: hash.to_owned(),
        }
    }

    #[test]
    fn a_cluster_gets_one_id() {
        let mut kept = PermanentRecord::default();
        kept.record_cluster_id("a").expect("the first");
        kept.record_cluster_id("a").expect("the same");
        kept.record_cluster_id("b").expect_err("another");
        assert_eq!(kept.cluster_id.as_deref(), Some("a"));
    }

    #[test]
    fn a_node_id_is_handed_out_once() {
        let mut kept = PermanentRecord::default();
        kept.allocate_node_id(1).expect("the first");
        kept.allocate_node_id(1).expect_err("again");
        kept.allocate_node_id(3).expect_err("not the next");
        kept.record_next_node_id(7);
        kept.record_next_node_id(4);
        kept.allocate_node_id(7).expect("the next");
        assert_eq!(kept.next_node_id, Some(8));
    }

    #[test]
    fn nodes_that_failed_count_once_and_for_one_generation_of_the_specification() {
        let mut kept = PermanentRecord::default();
        for (node, generation, ids) in
            [(4, 1, vec![4]), (5, 1, vec![4, 5]), (5, 1, vec![4, 5]), (6, 2, vec![6])]
        {
            kept.record_failed(node, generation);
            assert_eq!(kept.failed_nodes, Some(FailedNodes { generation, ids }));
        }
        let mut cluster = DtKvCluster::new("orders", dtkv_crds::DtKvClusterSpec::new("0.1.0"));
        let status =
            dtkv_crds::DtKvClusterStatus { failed_nodes: kept.failed_nodes.clone(), ..Default::default() };
        cluster.status = Some(status);
        for (generation, failed) in [(2, vec![6]), (3, vec![])] {
            cluster.metadata.generation = Some(generation);
            assert_eq!(recorded(&cluster).failed, failed.into_iter().collect());
        }
        (0..100).for_each(|node| kept.record_failed(node, 3));
        assert_eq!(kept.failed_nodes.map(|failed| (failed.ids.len(), failed.ids[0])), Some((32, 68)));
    }

    #[test]
    fn groups_are_made_by_one_layout_at_a_time_and_once() {
        let mut kept = PermanentRecord::default();
        kept.record_layout(&layout(1, 16, "x")).expect("the first");
        kept.record_layout(&layout(1, 16, "x")).expect("the same");
        kept.record_layout(&layout(1, 16, "y")).expect_err("another");
        kept.record_groups(16, jiff::Timestamp::UNIX_EPOCH);
        assert_eq!((kept.groups_made, kept.layout.is_none()), (Some(16), true));
        kept.record_layout(&layout(1, 16, "x")).expect_err("made already");
        let begun = kept.bootstrapped_at.clone();
        kept.record_layout(&layout(18, 32, "z")).expect_err("one is left out");
        kept.record_layout(&layout(17, 32, "z")).expect("more groups");
        kept.record_groups(32, jiff::Timestamp::now());
        assert_eq!(kept.bootstrapped_at, begun);
    }
}
