//! Executes the steps of a decision.
//!
//! The state may change between decision and execution. So each step carries a precondition (the uid of a pod, the
//! index of a Raft configuration), and every change of the store carries the operator's epoch as a fencing token. A
//! stale step does nothing.

pub mod admission;
mod cluster_id;
pub mod failpoint;
mod node;
mod pod;
mod store;

use super::build::Blueprint;
use super::objects::Objects;
use super::storage::{Record, earlier_placements};
use super::{identity, never_served};
use crate::api::Namespaced;
use crate::backup::restore;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, DtKvNode, Placement, names};
use dtkv_operator_decide::observed::NodeId;
use dtkv_operator_decide::quantity;
use dtkv_operator_decide::step::{PodDeletion, Step, Subject};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;

/// Maximum number of subjects whose steps run concurrently.
const CONCURRENCY_MAX: usize = 16;

/// Carries out the steps of one decision.
pub struct Executor<'a> {
    context: &'a Context,
    api: &'a Namespaced,
    blueprint: &'a Blueprint<'a>,
    uid: String,
    addresses: BTreeMap<NodeId, String>,
    /// The operator's epoch, or why there is none yet.
    epoch: Result<u64, String>,
    nodes: Mutex<BTreeMap<NodeId, DtKvNode>>,
    volumes: BTreeMap<NodeId, PersistentVolumeClaim>,
    earlier_placements: BTreeMap<NodeId, Placement>,
}

#[derive(Debug, Default)]
pub struct StepResults {
    /// Number of successful steps.
    pub done: usize,
    /// Failed steps.
    pub failures: Vec<(Step, Failure)>,
}

impl<'a> Executor<'a> {
    /// `objects` are the objects on which the decision was based.
    pub fn new(
        context: &'a Context,
        api: &'a Namespaced,
        blueprint: &'a Blueprint<'a>,
        objects: &Objects,
        epoch: Result<u64, String>,
    ) -> Executor<'a> {
        Executor {
            context,
            api,
            blueprint,
            uid: objects.uid().to_owned(),
            addresses: super::observe::addresses(objects),
            epoch,
            nodes: Mutex::new(objects.nodes.clone()),
            volumes: objects.volumes.clone(),
            earlier_placements: earlier_placements(objects),
        }
    }

    /// Carries out the steps in order. After a failure, the remaining steps for the same subject are skipped; after a
    /// failure for the cluster, all of them. `cluster` is updated with every write.
    pub async fn run(&self, steps: &[Step], cluster: &mut DtKvCluster) -> StepResults {
        let mut outcome = StepResults::default();
        for batch in batches(steps) {
            if let [step] = batch
                && step.subject() == Subject::Cluster
            {
                let answer = self.run_step(step, cluster).await;
                if !outcome.take(step, answer) {
                    break;
                }
                continue;
            }
            let cluster = &*cluster;
            let chains: Vec<_> =
                by_subject(batch).into_iter().map(|chain| self.chain(chain, cluster)).collect();
            let done: Vec<StepResults> =
                stream::iter(chains).buffer_unordered(CONCURRENCY_MAX).collect().await;
            done.into_iter().for_each(|chain| outcome.add(chain));
        }
        outcome
    }

    /// Carries out the steps for one subject.
    async fn chain(&self, steps: Vec<&Step>, cluster: &DtKvCluster) -> StepResults {
        let mut outcome = StepResults::default();
        for step in steps {
            let answer = self.run_step(step, &mut cluster.clone()).await;
            if !outcome.take(step, answer) {
                break;
            }
        }
        outcome
    }

    async fn run_step(&self, step: &Step, cluster: &mut DtKvCluster) -> Result<(), Failure> {
        self.context.failpoints.reach("before", step.name());
        let answer = match self.kubernetes(step, cluster).await {
            Some(answer) => answer,
            None => self.store(step, cluster).await,
        };
        self.context.failpoints.reach("after", step.name());
        self.context.metrics.stepped(step.name(), answer.is_ok());
        let name = cluster.name_any();
        match &answer {
            Ok(()) => tracing::info!(cluster = name, ?step, "done"),
            Err(failure) if failure.is_harmless() => {
                tracing::info!(cluster = name, ?step, %failure, "not now")
            }
            Err(failure) => tracing::warn!(cluster = name, ?step, %failure, "failed"),
        }
        answer
    }

    /// Carries out a step that changes Kubernetes objects; `None` for a step that changes the store.
    async fn kubernetes(&self, step: &Step, cluster: &mut DtKvCluster) -> Option<Result<(), Failure>> {
        Some(match step {
            Step::RecordClusterId { adopt, groups } => {
                self.record_cluster_id(adopt.as_deref(), *groups, cluster).await
            }
            Step::RecordNextNodeId { next } => {
                let record = |kept: &mut identity::PermanentRecord| {
                    kept.record_next_node_id(*next);
                    Ok(())
                };
                identity::change(self.api, cluster, record).await
            }
            Step::RecordLayout(layout) => {
                identity::change(self.api, cluster, |kept| kept.record_layout(layout)).await
            }
            Step::RecordGroups { groups } => {
                let record = |kept: &mut identity::PermanentRecord| {
                    kept.record_groups(*groups, jiff::Timestamp::now());
                    Ok(())
                };
                identity::change(self.api, cluster, record).await
            }
            Step::ForgetFailedNodes => {
                let forget = |kept: &mut identity::PermanentRecord| {
                    kept.failed_nodes = None;
                    Ok(())
                };
                identity::change(self.api, cluster, forget).await
            }
            Step::StartRestore => self.if_leader(restore::start(self.api, self.context, cluster)).await,
            Step::EndRestore => restore::end(self.api, cluster).await,
            Step::CreateNode { node, zone, replaces, addition } => {
                let handed_out =
                    identity::change(self.api, cluster, |kept| kept.allocate_node_id(*node)).await;
                match handed_out {
                    Ok(()) => {
                        self.context.failpoints.reach("within", step.name());
                        let mut object = self.blueprint.node(*node, zone.clone(), *replaces);
                        super::addition::write(&mut object, *addition);
                        self.create_node(never_served::made_for(object, cluster)).await
                    }
                    Err(failure) => Err(failure),
                }
            }
            Step::AdoptNode { node, zone } => {
                let mut object = self.blueprint.node(*node, zone.clone(), None);
                object.annotations_mut().insert(names::ANNOTATION_ADOPTED.to_owned(), "true".to_owned());
                self.create_node(object).await
            }
            Step::CreateVolume { node } => self.create_volume(*node, cluster).await,
            Step::RecordVolume { node, uid } => self.record_in_node(*node, Some(uid), None).await,
            Step::RecordIncarnation { node, incarnation } => {
                self.record_incarnation(*node, incarnation).await
            }
            Step::CreatePod { node } => self.create_pod(*node).await,
            Step::DeletePod { node, uid, why: PodDeletion::Restart } => {
                self.restart_pod(&cluster.name_any(), *node, uid).await
            }
            Step::DeletePod { node, uid, .. } => {
                self.api.delete::<Pod>(&names::node(&cluster.name_any(), *node), Some(uid)).await
            }
            Step::ExpandVolume { node, bytes } => {
                let request = json!({"storage": quantity::of_bytes(*bytes)});
                self.change_volume(*node, None, json!({"spec": {"resources": {"requests": request}}})).await
            }
            Step::RetireVolume { node, uid } => {
                let annotations = json!({names::ANNOTATION_RETIRED: "true"});
                let change = json!({"metadata": {"annotations": annotations}});
                self.if_leader(self.change_volume(*node, Some(uid), change)).await
            }
            Step::DeleteVolume { node, uid } => {
                let name = names::volume(&cluster.name_any(), *node);
                self.if_leader(self.api.delete::<PersistentVolumeClaim>(&name, Some(uid))).await
            }
            Step::DeleteNode { node } => self.if_leader(self.delete_node(*node, cluster)).await,
            Step::SetOffline { node, offline } => self.set(*node, json!({"offline": offline})).await,
            Step::SetZone { node, zone } => self.set_zone(*node, zone).await,
            Step::SetEvictLeaders { node, evict } => self.set(*node, json!({"evictLeaders": evict})).await,
            _ => return None,
        })
    }

    fn epoch(&self) -> Result<u64, Failure> {
        self.epoch.clone().map_err(Failure::Waiting)
    }

    /// Runs an irreversible step only if this operator holds an epoch, which proves that it is the leader.
    async fn if_leader(&self, step: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        self.epoch()?;
        step.await
    }

    fn node(&self, node: NodeId) -> Result<DtKvNode, Failure> {
        let found = self.nodes.lock().get(&node).cloned();
        found.ok_or_else(|| Failure::Outdated(format!("node {node} has no object")))
    }

    async fn create_node(&self, object: DtKvNode) -> Result<(), Failure> {
        match self.api.create(&object).await? {
            Some(made) => {
                self.nodes.lock().insert(made.spec.node_id, made);
                Ok(())
            }
            None => Err(Failure::Outdated(format!("{} already exists", object.name_any()))),
        }
    }

    async fn create_volume(&self, node: NodeId, cluster: &DtKvCluster) -> Result<(), Failure> {
        let object = self.node(node)?;
        if object.status.as_ref().is_some_and(|status| status.volume_uid.is_some()) {
            return Err(Failure::Outdated(format!(
                "node {node} already had a volume; a node never gets a second one"
            )));
        }
        let id = identity::PermanentRecord::of(cluster).cluster_id;
        let id = id.ok_or_else(|| Failure::Outdated("the cluster has no id yet".to_owned()))?;
        let mut record = Record::new(cluster);
        record.replaces = object.spec.replaces;
        let mut claim = self.blueprint.volume(node, &id);
        claim.annotations_mut().insert(names::ANNOTATION_STORAGE.to_owned(), record.text());
        match self.api.create(&claim).await? {
            Some(_) => Ok(()),
            None => Err(Failure::Outdated(format!("the volume of node {node} already exists"))),
        }
    }

    async fn change_volume(
        &self,
        node: NodeId,
        uid: Option<&str>,
        mut change: serde_json::Value,
    ) -> Result<(), Failure> {
        let claim = self.volumes.get(&node);
        let claim = claim.ok_or_else(|| Failure::Outdated(format!("node {node} has no volume")))?;
        if uid.is_some_and(|uid| claim.metadata.uid.as_deref() != Some(uid)) {
            return Err(Failure::Outdated(format!("node {node} has another volume")));
        }
        change["metadata"]["resourceVersion"] = json!(claim.metadata.resource_version);
        self.api.merge::<PersistentVolumeClaim>(&claim.name_any(), &change).await.map(drop)
    }

    /// Changes the specification of a node's object.
    async fn set(&self, node: NodeId, spec: serde_json::Value) -> Result<(), Failure> {
        let object = self.node(node)?;
        let change = json!({"metadata": {"resourceVersion": object.metadata.resource_version}, "spec": spec});
        let changed = self.api.merge::<DtKvNode>(&object.name_any(), &change).await?;
        self.nodes.lock().insert(node, changed);
        Ok(())
    }

    /// Records the volume or incarnation of a node, unless another one is already recorded.
    async fn record_in_node(
        &self,
        node: NodeId,
        volume: Option<&str>,
        incarnation: Option<&str>,
    ) -> Result<(), Failure> {
        let object = self.node(node)?;
        let kept = NodeRecord::of(&object).with(volume, incarnation)?;
        let name = object.name_any();
        let version = object.resource_version();
        let written =
            self.api.apply_status(&name, names::MANAGER_IDENTITY, version.as_deref(), &kept).await?;
        self.nodes.lock().insert(node, written);
        Ok(())
    }
}

/// The fields of a node's status that are written once.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeRecord {
    #[serde(skip_serializing_if = "Option::is_none")]
    volume_uid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<String>,
}

impl NodeRecord {
    fn of(object: &DtKvNode) -> NodeRecord {
        let status = object.status.clone().unwrap_or_default();
        NodeRecord { volume_uid: status.volume_uid, incarnation: status.incarnation }
    }

    fn with(self, volume: Option<&str>, incarnation: Option<&str>) -> Result<NodeRecord, Failure> {
        Ok(NodeRecord {
            volume_uid: set_once("volume", self.volume_uid, volume)?,
            incarnation: set_once("incarnation", self.incarnation, incarnation)?,
        })
    }
}

/// The value of a write-once field after an update: `new`, or else `known`; `None` if neither is set. Fails if they differ.
fn set_once(what: &str, known: Option<String>, new: Option<&str>) -> Result<Option<String>, Failure> {
    match (known, new) {
        (Some(known), Some(new)) if known != new => {
            Err(Failure::Outdated(format!("the {what} {known} is already recorded")))
        }
        (known, new) => Ok(new.map(str::to_owned).or(known)),
    }
}

impl StepResults {
    /// Adds the result of a step. Returns whether to continue with the same subject.
    fn take(&mut self, step: &Step, answer: Result<(), Failure>) -> bool {
        match answer {
            Ok(()) => self.done += 1,
            Err(failure) => self.failures.push((step.clone(), failure)),
        }
        self.failures.is_empty() || self.failures.last().is_none_or(|(last, _)| last != step)
    }

    fn add(&mut self, other: StepResults) {
        self.done += other.done;
        self.failures.extend(other.failures);
    }
}

/// Splits the steps into batches. A cluster-wide step is a barrier and forms its own batch; the steps between two
/// barriers can run concurrently.
fn batches(steps: &[Step]) -> Vec<&[Step]> {
    let is_cluster = |step: &Step| step.subject() == Subject::Cluster;
    steps.chunk_by(|a, b| !is_cluster(a) && !is_cluster(b)).collect()
}

fn by_subject(steps: &[Step]) -> Vec<Vec<&Step>> {
    let mut chains: BTreeMap<Subject, Vec<&Step>> = BTreeMap::new();
    for step in steps {
        chains.entry(step.subject()).or_default().push(step);
    }
    chains.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_about_the_cluster_stand_alone_and_those_of_a_subject_in_their_order() {
        let steps = [
            Step::RecordNextNodeId { next: 1 },
            Step::RecordGroups { groups: 1 },
            Step::CreateVolume { node: 1 },
            Step::CreateVolume { node: 2 },
            Step::CreatePod { node: 1 },
            Step::RecordGroups { groups: 2 },
        ];
        let sizes: Vec<usize> = batches(&steps).iter().map(|batch| batch.len()).collect();
        assert_eq!(sizes, [1, 1, 3, 1]);
        let chains = by_subject(&steps[2..5]);
        assert_eq!(chains, [vec![&steps[2], &steps[4]], vec![&steps[3]]]);
    }

    #[test]
    fn a_disk_is_recorded_once() {
        let kept = NodeRecord::default().with(Some("v"), None).expect("the first");
        let kept = kept.with(None, Some("i")).expect("the other");
        assert_eq!(kept, kept.clone().with(Some("v"), Some("i")).expect("the same"));
        kept.clone().with(Some("w"), None).expect_err("another volume");
        kept.with(None, Some("j")).expect_err("another disk");
    }

    #[test]
    fn a_failure_ends_its_chain() {
        let step = Step::CreatePod { node: 1 };
        let mut outcome = StepResults::default();
        assert!(outcome.take(&step, Ok(())));
        assert!(!outcome.take(&step, Err(Failure::Outdated("x".to_owned()))));
        assert_eq!((outcome.done, outcome.failures.len()), (1, 1));
    }
}
