//! Validates the parts of a specification that the CRD schema and its CEL rules cannot check, and converts it to a
//! `Policy`.

use crate::backup;
use dtkv_crds::{
    DtKvCluster, DtKvClusterSpec, OnEvictionTimeout, ReplaceLostNodes, Retention, UpgradeStrategy,
};
use dtkv_operator_decide::placement::growth::SplitRule;
use dtkv_operator_decide::policy::{
    Policy, Priorities, RebalanceMode, RebalancePolicy, RecoveryPolicy, ReplaceRule, UpgradePolicy,
};
use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::PodSpec;
use std::collections::{BTreeMap, BTreeSet};

/// The disk space that a node's own files need.
const VOLUME_BYTES_MIN: u64 = 64 << 20;
/// Settings reserved for the operator.
const OWN_SETTINGS: [&str; 5] = ["node.id", "node.data_dir", "tls.mode", "tls.dir", "access.file"];
const OWN_SECTIONS: [&str; 2] = ["listen", "cluster"];
const OWN_DOMAINS: [&str; 2] = ["dtkv.dev", "app.kubernetes.io"];

/// The policy for a valid specification.
///
/// # Errors
/// All errors in the specification.
pub fn policy(spec: &DtKvClusterSpec, revision: &str) -> Result<Policy, Vec<String>> {
    let mut spec_errors = Vec::new();
    check_size(&spec.storage.size.0, &mut spec_errors);
    check_counts(spec, &mut spec_errors);
    check_settings(&spec.settings, &mut spec_errors);
    check_resources(spec, &mut spec_errors);
    check_leaders(spec, &mut spec_errors);
    if split_rule(spec).bytes < 1 << 20 {
        spec_errors.push("splits.size must be a quantity of at least 1Mi, like 512Mi".to_owned());
    }
    if spec.bootstrap.is_some() && !is_at_least(spec, backup::SINCE) {
        let (major, minor) = backup::SINCE;
        spec_errors.push(format!("bootstrap requires version and image {major}.{minor}.0 or later"));
    }
    let metadata = &spec.pod_template.metadata;
    check_keys("podTemplate.metadata.labels", &metadata.labels, true, &mut spec_errors);
    check_keys("podTemplate.metadata.annotations", &metadata.annotations, false, &mut spec_errors);
    if let Some(over) = &spec.pod_template.spec
        && let Err(spec_error) = dtkv_crds::overlay(&PodSpec::default(), over)
    {
        spec_errors.push(spec_error.to_string());
    }
    if spec_errors.is_empty() { Ok(unchecked(spec, revision)) } else { Err(spec_errors) }
}

/// The policy for any specification, even an invalid one.
pub fn unchecked(spec: &DtKvClusterSpec, revision: &str) -> Policy {
    Policy {
        nodes: spec.nodes,
        max_nodes: spec.autoscale.as_ref().map(|autoscale| autoscale.max_nodes),
        machine_wait: spec.autoscale.clone().unwrap_or_default().machine_wait_seconds().into(),
        splits: split_rule(spec),
        groups: spec.groups.count,
        replicas: spec.groups.replicas,
        volume_bytes: quantity::bytes(&spec.storage.size.0).unwrap_or_default(),
        memory_limit: super::memory_limit::limit_of(spec),
        delete_scaled_volumes: spec.storage.when_scaled == Retention::Delete,
        zones: crate::cluster::convert::zone_rule(spec.placement.enforcement),
        allowed_zones: allowed_zones(spec),
        rebalance: rebalance(spec),
        priorities: priorities(spec),
        upgrade: upgrade(spec),
        recovery: recovery(spec),
        paused: spec.paused,
        grace_limit: None,
        revision: revision.to_owned(),
    }
}

fn allowed_zones(spec: &DtKvClusterSpec) -> BTreeSet<String> {
    let placement = &spec.placement;
    if let Some(zone) = placement.node_selector.get(&placement.topology_key) {
        return BTreeSet::from([zone.clone()]);
    }
    let affinity = placement.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let required = affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution.as_ref());
    required.map(|required| crate::machines::allowed(required, &placement.topology_key)).unwrap_or_default()
}

fn split_rule(spec: &DtKvClusterSpec) -> SplitRule {
    let splits = spec.splits.clone().unwrap_or_default();
    SplitRule {
        bytes: quantity::bytes(&splits.size.0).unwrap_or_default(),
        memory_percent: splits.memory_percent,
        busy_seconds: splits.busy_seconds.into(),
    }
}

/// Rejects downgrades: nodes read the data of all earlier versions, but not of later ones. An image with its own tag is
/// not checked, because `spec.version` then does not determine what runs.
pub fn version(cluster: &DtKvCluster, repository: &str) -> Result<(), Vec<String>> {
    let wanted = &cluster.spec.version;
    let running = cluster.status.as_ref().and_then(|status| status.version.as_deref());
    let is_tag = cluster.spec.image(repository).ends_with(&format!(":{wanted}"));
    let Some(running) = running.filter(|running| is_tag && !may_follow(running, wanted)) else {
        return Ok(());
    };
    Err(vec![format!(
        "version {wanted} cannot follow the running {running}: nodes cannot be downgraded; set {running} or any later version"
    )])
}

/// Whether both `spec.version` and the image tag are at least this major and minor version.
pub fn is_at_least(spec: &DtKvClusterSpec, since: (u64, u64)) -> bool {
    let tag = spec.image.as_deref().and_then(|image| Some(image.split('@').next()?.rsplit_once(':')?.1));
    tag.into_iter().chain([spec.version.as_str()]).all(|version| is_version_at_least(version, since))
}

/// Whether `version` is at least this major and minor version. Text that is not a version passes.
pub fn is_version_at_least(version: &str, since: (u64, u64)) -> bool {
    let mut parts = version.trim_start_matches('v').split(['.', '-']).map_while(|part| part.parse().ok());
    parts.next().zip(parts.next()).is_none_or(|version| version >= since)
}

/// Whether `wanted` may replace `running`. Only major and minor versions are compared, because patch versions share
/// their data format.
fn may_follow(running: &str, wanted: &str) -> bool {
    let parts = |version: &str| -> Option<(u64, u64)> {
        let mut parts = version.split('.');
        Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
    };
    let (Some(running), Some(wanted)) = (parts(running), parts(wanted)) else { return true };
    wanted >= running
}

fn rebalance(spec: &DtKvClusterSpec) -> RebalancePolicy {
    let wanted = &spec.rebalance;
    RebalancePolicy {
        mode: match wanted.mode {
            dtkv_crds::RebalanceMode::Automatic => RebalanceMode::Automatic,
            dtkv_crds::RebalanceMode::OnScale => RebalanceMode::OnScale,
            dtkv_crds::RebalanceMode::Manual => RebalanceMode::Manual,
        },
        moves: wanted.max_concurrent_moves,
        moves_per_node: wanted.max_concurrent_moves_per_node,
        leaders: wanted.balance_leaders,
        tolerance_percent: wanted.tolerance_percent,
        ..RebalancePolicy::default()
    }
}

fn priorities(spec: &DtKvClusterSpec) -> Priorities {
    let wanted = spec.leaders.clone().unwrap_or_default();
    let nodes =
        wanted.node_priorities.iter().filter_map(|(id, priority)| Some((id.parse().ok()?, *priority)));
    Priorities { nodes: nodes.collect(), zones: wanted.zone_priorities }
}

fn check_leaders(spec: &DtKvClusterSpec, spec_errors: &mut Vec<String>) {
    let ids = spec.leaders.iter().flat_map(|leaders| leaders.node_priorities.keys());
    for id in ids.filter(|id| !id.parse::<u64>().is_ok_and(|id| id > 0)) {
        spec_errors.push(format!("leaders.nodePriorities: {id:?} must be the id of a node, like \"3\""));
    }
}

fn upgrade(spec: &DtKvClusterSpec) -> UpgradePolicy {
    let wanted = &spec.upgrade;
    UpgradePolicy {
        automatic: wanted.strategy == UpgradeStrategy::RollingUpdate,
        min_ready: wanted.min_ready_seconds.into(),
        eviction_timeout: wanted.leader_eviction_timeout_seconds.into(),
        proceed_with_leaders: wanted.on_eviction_timeout == OnEvictionTimeout::Proceed,
        max_nodes: wanted.max_nodes,
        ..UpgradePolicy::default()
    }
}

fn recovery(spec: &DtKvClusterSpec) -> RecoveryPolicy {
    let wanted = &spec.recovery;
    RecoveryPolicy {
        replace: match wanted.replace_lost_nodes {
            ReplaceLostNodes::Never => ReplaceRule::Never,
            ReplaceLostNodes::WhenVolumeLost => ReplaceRule::WhenVolumeLost,
            ReplaceLostNodes::WhenDown => ReplaceRule::WhenDown,
        },
        node_down: wanted.node_down_seconds.into(),
        replacements: wanted.max_concurrent_replacements,
        ..RecoveryPolicy::default()
    }
}

fn check_size(size: &str, spec_errors: &mut Vec<String>) {
    match quantity::bytes(size) {
        Some(bytes) if bytes >= VOLUME_BYTES_MIN => {}
        Some(_) => spec_errors
            .push(format!("storage.size {size:?} must be at least {}", quantity::of_bytes(VOLUME_BYTES_MIN))),
        None => spec_errors.push(format!("storage.size {size:?} must be a quantity like 10Gi")),
    }
}

/// Repeats some rules of the schema, because an object may predate them.
fn check_counts(spec: &DtKvClusterSpec, spec_errors: &mut Vec<String>) {
    let replicas = spec.groups.replicas;
    if replicas.is_multiple_of(2) {
        spec_errors.push(format!("groups.replicas must be odd, but is {replicas}"));
    }
    if spec.nodes < replicas {
        spec_errors
            .push(format!("nodes must be at least groups.replicas ({replicas}), but is {}", spec.nodes));
    }
    if spec.groups.count == 0 {
        spec_errors.push("groups.count must be at least 1".to_owned());
    }
}

fn check_settings(settings: &BTreeMap<String, String>, spec_errors: &mut Vec<String>) {
    let is_word = |text: &str| {
        !text.is_empty() && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
    };
    for name in settings.keys() {
        match name.split_once('.') {
            Some((section, key)) if is_word(section) && is_word(key) => {
                if OWN_SETTINGS.contains(&name.as_str()) || OWN_SECTIONS.contains(&section) {
                    spec_errors.push(format!("settings: {name} is reserved for the operator"));
                }
            }
            _ => spec_errors
                .push(format!("settings: {name:?} must have the form section.key, like raft.park_after_ms")),
        }
    }
}

fn check_resources(spec: &DtKvClusterSpec, spec_errors: &mut Vec<String>) {
    let requests = &spec.resources.requests;
    let limits = &spec.resources.limits;
    for (kind, quantities) in [("requests", requests), ("limits", limits)] {
        for (name, amount) in quantities.iter().flatten() {
            if quantity::parse(&amount.0).is_none_or(|amount| amount < 0.0) {
                spec_errors.push(format!("resources.{kind}.{name} {:?} is not a valid quantity", amount.0));
            }
        }
    }
    for (name, limit) in limits.iter().flatten() {
        let request = requests.as_ref().and_then(|all| all.get(name));
        let both =
            request.and_then(|request| Some((quantity::parse(&request.0)?, quantity::parse(&limit.0)?)));
        if both.is_some_and(|(request, limit)| request > limit) {
            spec_errors.push(format!("resources: the {name} request exceeds the limit of {}", limit.0));
        }
    }
}

fn check_keys(
    field: &str,
    entries: &BTreeMap<String, String>,
    are_labels: bool,
    spec_errors: &mut Vec<String>,
) {
    for (key, value) in entries {
        let (domain, name) = key.rsplit_once('/').unwrap_or(("", key));
        if OWN_DOMAINS.contains(&domain) {
            spec_errors.push(format!("{field}: {key} is reserved for the operator"));
        } else if !is_qualified(name) || domain.len() > 253 || (key.contains('/') && domain.is_empty()) {
            spec_errors.push(format!("{field}: {key:?} is not a valid key"));
        } else if are_labels && !value.is_empty() && !is_qualified(value) {
            spec_errors
                .push(format!("{field}: {key} has the value {value:?}, which is not valid for a label"));
        }
    }
}

/// Whether a text has at most 63 letters, digits, '-', '_' and '.', with a letter or digit at both ends.
pub(crate) fn is_qualified(text: &str) -> bool {
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    text.len() <= 63 && text.chars().all(fits) && ends(text.chars().next()) && ends(text.chars().last())
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

    fn quantities(entries: &[(&str, &str)]) -> Option<BTreeMap<String, Quantity>> {
        Some(entries.iter().map(|(k, v)| ((*k).to_owned(), Quantity((*v).to_owned()))).collect())
    }

    fn texts(entries: &[(&str, &str)]) -> BTreeMap<String, String> {
        entries.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    #[test]
    fn a_specification_of_defaults_is_a_policy_of_defaults() {
        let policy = policy(&DtKvClusterSpec::new("0.1.0"), "r").expect("valid");
        assert_eq!((policy.nodes, policy.groups, policy.replicas), (3, 16, 3));
        assert_eq!(policy.volume_bytes, 10 << 30);
        assert_eq!(policy.rebalance, RebalancePolicy::default());
        assert_eq!(policy.upgrade, UpgradePolicy::default());
        assert_eq!(policy.recovery, RecoveryPolicy::default());
        assert!(!policy.delete_scaled_volumes && !policy.paused);
    }

    #[test]
    fn leader_priorities_name_zones_and_the_ids_of_nodes() {
        let with_node = |id: &str| {
            let leaders = serde_json::json!({"zonePriorities": {"a": 2}, "nodePriorities": {id: 0}});
            let leaders = serde_json::from_value(leaders).expect("priorities");
            policy(&DtKvClusterSpec { leaders, ..DtKvClusterSpec::new("0.1.0") }, "r")
        };
        let priorities = with_node("3").expect("valid").priorities;
        assert_eq!([(1, "a"), (2, "b"), (3, "a")].map(|(node, zone)| priorities.of(node, zone)), [2, 1, 0]);
        assert!(with_node("orders-3").expect_err("a name")[0].contains("must be the id of a node"));
    }

    #[test]
    fn a_version_follows_every_earlier_one_and_no_later_one() {
        let check = |running: &str, wanted: &str, repository: &str| {
            let status = dtkv_crds::DtKvClusterStatus { version: Some(running.into()), ..Default::default() };
            let mut cluster = DtKvCluster::new("sample", DtKvClusterSpec::new(wanted));
            cluster.status = Some(status);
            version(&cluster, repository).is_ok()
        };
        for (wanted, fits) in
            [("0.2.9", true), ("0.3.0-rc.1", true), ("1.0.0", true), ("0.1.0", false), ("0.21.0", true)]
        {
            assert_eq!(check("0.2.0", wanted, "registry:5000/node"), fits, "{wanted}");
        }
        assert!(check("0.2.0", "0.1.0", "registry/node:mine"), "the tag says what runs");
        assert!(check("a build", "0.4.0", "registry/node"));
    }

    #[test]
    fn all_mistakes_are_reported_together() {
        let mut spec = DtKvClusterSpec::new("0.1.0");
        spec.storage.size = Quantity("1Mi".to_owned());
        spec.groups.replicas = 4;
        spec.nodes = 2;
        spec.settings =
            texts(&[("node.id", "7"), ("listen.peer", "x"), ("park", "1"), ("raft.log_bytes_max", "1GiB")]);
        spec.resources.requests = quantities(&[("memory", "2Gi"), ("cpu", "many")]);
        spec.resources.limits = quantities(&[("memory", "1Gi")]);
        spec.pod_template.metadata.labels =
            texts(&[("dtkv.dev/cluster", "x"), ("a b", "c"), ("team", "-"), ("/x", "")]);
        spec.pod_template.metadata.annotations =
            texts(&[("note", "anything: goes"), ("app.kubernetes.io/name", "x")]);
        let over = serde_json::json!({ "hostname": "x" });
        spec.pod_template.spec = over.as_object().cloned();
        let spec_errors = policy(&spec, "r").expect_err("must be refused").join("\n");
        for expected in [
            "podTemplate.spec.hostname is reserved for the operator",
            "storage.size \"1Mi\" must be at least 64Mi",
            "groups.replicas must be odd",
            "nodes must be at least",
            "node.id is reserved for the operator",
            "listen.peer is reserved for the operator",
            "\"park\" must have the form section.key",
            "resources.requests.cpu \"many\"",
            "the memory request exceeds the limit of 1Gi",
            "labels: dtkv.dev/cluster is reserved for the operator",
            "\"a b\" is not a valid key",
            "team has the value \"-\"",
            "\"/x\" is not a valid key",
            "annotations: app.kubernetes.io/name is reserved for the operator",
        ] {
            assert!(spec_errors.contains(expected), "no {expected:?} in\n{spec_errors}");
        }
        assert!(
            !spec_errors.contains("raft.log_bytes_max") && !spec_errors.contains("note"),
            "{spec_errors}"
        );
    }
}
