//! Finds out where new nodes can run.

use super::super::build::Blueprint;
use super::super::objects::Objects;
use crate::context::Context;
use crate::machines::Needs;
use dtkv_crds::DtKvCluster;
use dtkv_operator_decide::observed::{Binding, NodeId, Scheduling, Volume};
use dtkv_operator_decide::policy::{Policy, ZoneRule};
use k8s_openapi::api::core::v1::{NodeSelector, PodSpec};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The zones in which a new node can run, and other facts about placement.
pub async fn survey(
    context: &Context,
    objects: &Objects,
    policy: &Policy,
    volumes: &BTreeMap<NodeId, Volume>,
) -> (BTreeSet<String>, Scheduling) {
    let spec = &objects.cluster.spec;
    let class = context.machines.class(spec.storage.storage_class_name.as_deref()).await.unwrap_or_default();
    let least = if policy.zones == ZoneRule::Required { policy.replicas as usize } else { 1 };
    let (needs, are_pods_pinned) = needs(&objects.cluster, &context.node_image, class.machines);
    let scheduling = Scheduling {
        are_machines_forbidden: context.machines.are_forbidden(),
        do_volumes_choose: class.binds_at_once && !volumes.values().any(is_usable_anywhere),
        are_pods_pinned,
    };
    (context.machines.zones(&spec.placement.topology_key, &needs, least), scheduling)
}

/// The requirements of a new node for its machine, and whether its pod would be pinned to the node's zone. Both are
/// derived from the complete pod, so that all of the user's fields count.
fn needs(cluster: &DtKvCluster, node_image: &str, volumes: Option<NodeSelector>) -> (Needs, bool) {
    let blueprint = Blueprint::new(cluster, node_image);
    let made = |zone| {
        PodSpec::deserialize(&blueprint.pod(&blueprint.node(1, zone, None))["spec"]).unwrap_or_default()
    };
    let pod = made(None);
    (Needs::of(&pod, volumes), made(Some("any".to_owned())).affinity != pod.affinity)
}

/// Whether volumes of this class can be used in every zone, so that nodes need not wait for them.
fn is_usable_anywhere(volume: &Volume) -> bool {
    volume.binding == Binding::Bound && volume.zones.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn needs_of(change: Value) -> (Needs, bool) {
        let mut spec = json!({"version": "0.1.0"});
        spec.as_object_mut().expect("an object").extend(change.as_object().expect("an object").clone());
        let spec = serde_json::from_value(spec).expect("a specification");
        needs(&DtKvCluster::new("orders", spec), "dtkv/node", None)
    }

    #[test]
    fn what_the_template_asks_for_counts_as_what_the_placement_asks_for() {
        let terms = json!([{"matchExpressions": [{"key": "disk", "operator": "In", "values": ["ssd"]}]}]);
        let required =
            json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
        let nothing = needs_of(json!({}));
        for asked in
            [json!({"nodeSelector": {"disk": "ssd"}}), json!({"affinity": {"nodeAffinity": required}})]
        {
            let by_placement = needs_of(json!({"placement": asked}));
            assert_eq!(by_placement.0, needs_of(json!({"podTemplate": {"spec": asked}})).0, "{asked}");
            assert!(by_placement != nothing && by_placement.1, "{asked}");
        }
    }

    #[test]
    fn resources_of_every_container_count() {
        let resources = json!({"requests": {"cpu": "2"}});
        let one = needs_of(json!({"resources": resources}));
        let more = json!({"spec": {"containers": [{"name": "more", "resources": resources}]}});
        assert!(one != needs_of(json!({"resources": resources, "podTemplate": more})));
    }
}
