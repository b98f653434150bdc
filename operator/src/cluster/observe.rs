//! Builds the cluster snapshot that the decision logic takes as input, from Kubernetes objects and the answers of the
//! nodes.

mod ask;
mod pod;
mod process;
mod schedulable_zones;
mod volume;

use super::apply::controller;
use super::build::Blueprint;
use super::objects::Objects;
use super::{addition, convert, identity, never_served, recoveries};
use crate::context::{ClusterState, Context};
use crate::machines::Machines;
use crate::store;
use ask::{Answers, add_samples, ask};
use dtkv_crds::{DtKvNode, names};
use dtkv_operator_decide::observed::{
    Cluster, Group, GroupId, Identity, Node, NodeId, NodeObject, Obstacles, Reach, Recorded, Seconds, Volume,
};
use dtkv_operator_decide::policy::Policy;
use k8s_openapi::api::core::v1::Pod as KubePod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// Observes a cluster whose objects were just read. With `confirm`, every leader must confirm its leadership with a
/// quorum.
pub async fn observe(
    context: &Context,
    objects: &mut Objects,
    policy: Policy,
    obstacles: Obstacles,
    remembered: &ClusterState,
    confirm: bool,
) -> Cluster {
    let addresses = addresses(objects);
    context.stores.retain(objects.uid(), |node| addresses.contains_key(&node));
    let answers = ask(&context.stores, objects.uid(), &addresses, confirm).await;
    let (keyspaces, rate_limits) =
        objects.keyspaces.admit(&objects.cluster.spec.keyspaces, &answers.catalog, &answers.replicas);
    let volumes = volume::volumes(context, objects).await;
    let (zones, scheduling) = schedulable_zones::survey(context, objects, &policy, &volumes).await;
    let identity = identity::recorded(&objects.cluster);
    let cluster_id = identity.cluster_id.clone().unwrap_or_default();
    let recoveries = objects
        .recoveries
        .iter()
        .map(|it| (it.name_any(), recoveries::observe(it, &cluster_id, &answers.replicas)));
    let mut memory = remembered.memory.clone();
    memory.progress = memory.progress.or_else(|| convert::progress(&objects.cluster, seconds_now()));
    let mut cluster = Cluster {
        name: objects.cluster.name_any(),
        generation: objects.cluster.metadata.generation.unwrap_or_default(),
        obstacles,
        deleting: objects.cluster.metadata.deletion_timestamp.is_some(),
        groups: groups(&answers, &policy, &identity),
        identity,
        epoch: remembered.epoch.unwrap_or_default(),
        nodes: nodes(objects, volumes, answers.stores, &context.machines),
        zones,
        scheduling,
        rebalances: objects
            .rebalances
            .iter()
            .map(|(name, object)| (name.clone(), convert::rebalance(object)))
            .collect(),
        recoveries: recoveries.collect(),
        catalog: answers.catalog,
        keyspaces,
        rate_limits,
        restore: objects.restore.clone(),
        memory,
        now: seconds_now(),
        policy,
    };
    if !confirm {
        add_samples(&context.stores, objects.uid(), &addresses, &mut cluster).await;
    }
    cluster
}

/// The addresses of all nodes with a running process.
pub fn addresses(objects: &Objects) -> BTreeMap<NodeId, String> {
    let address = |pod: &KubePod| {
        if pod::is_finished(pod) {
            return None;
        }
        let status = pod.status.as_ref()?;
        Some(store::address(status.pod_ip.as_deref().filter(|ip| !ip.is_empty())?))
    };
    objects.pods.iter().filter_map(|(node, pod)| Some((*node, address(pod)?))).collect()
}

/// The current time in Unix seconds, the unit of the decision logic.
pub fn seconds_now() -> Seconds {
    Seconds::try_from(jiff::Timestamp::now().as_second()).unwrap_or_default()
}

fn seconds(time: &Time) -> Seconds {
    Seconds::try_from(time.0.as_second()).unwrap_or_default()
}

/// All groups that are specified, recorded, or reported by a node.
fn groups(answers: &Answers, policy: &Policy, identity: &Identity) -> BTreeMap<GroupId, Group> {
    let last = identity.layout.as_ref().map_or(0, |layout| layout.last);
    let known = 1..=policy.groups.max(identity.groups).max(last);
    let mut groups: BTreeMap<GroupId, Group> = known.map(|group| (group, Group::default())).collect();
    groups.extend(answers.groups.clone());
    groups
}

fn nodes(
    objects: &Objects,
    mut volumes: BTreeMap<NodeId, Volume>,
    mut stores: BTreeMap<NodeId, Reach<dtkv_operator_decide::observed::Store>>,
    machines: &Machines,
) -> BTreeMap<NodeId, Node> {
    let topology_key = &objects.cluster.spec.placement.topology_key;
    let ids: BTreeSet<NodeId> =
        objects.nodes.keys().chain(objects.pods.keys()).chain(volumes.keys()).copied().collect();
    let node = |id: NodeId| Node {
        object: objects.nodes.get(&id).map(|node| node_object(node, objects)),
        pod: objects.pods.get(&id).map(|pod| pod::view(pod, machines, topology_key)),
        volume: volumes.remove(&id),
        store: stores.remove(&id).unwrap_or_default(),
    };
    ids.iter().copied().zip(ids.iter().copied().map(node)).collect()
}

fn node_object(object: &DtKvNode, objects: &Objects) -> NodeObject {
    let status = object.status.clone().unwrap_or_default();
    let is_set = |annotation: &str| {
        object
            .annotations()
            .get(annotation)
            .is_some_and(|value| !matches!(value.as_str(), "false" | "no" | "0"))
    };
    NodeObject {
        zone: object.spec.zone.clone(),
        offline: object.spec.offline,
        evict_leaders: object.spec.evict_leaders,
        replaces: object.spec.replaces,
        addition: addition::read(object),
        adopted: is_set(names::ANNOTATION_ADOPTED) || objects.has_volumes() && controller(object).is_none(),
        drain_requested: is_set(names::ANNOTATION_DRAIN),
        remove_first: is_set(names::ANNOTATION_REMOVE_FIRST),
        never_served: never_served::failed_for(object, &objects.cluster).is_some(),
        deleting: object.metadata.deletion_timestamp.is_some(),
        recorded: Recorded { volume: status.volume_uid, incarnation: status.incarnation },
    }
}

/// Older configurations that existing pods still use, from the ConfigMap.
pub fn configs_in_use(
    objects: &Objects,
    live: &BTreeMap<String, String>,
    blueprint: &Blueprint<'_>,
) -> BTreeMap<String, String> {
    let current = blueprint.config_key();
    let keys = objects.pods.values().filter_map(super::build::pod::config_key_of);
    let others = keys.filter(|key| *key != current);
    others.filter_map(|key| Some((key.to_owned(), live.get(key)?.clone()))).collect()
}
