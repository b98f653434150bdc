//! Names, labels and annotations of all objects of a cluster.

use std::collections::BTreeMap;

/// Label with the name of the cluster, on all its objects.
pub const LABEL_CLUSTER: &str = "dtkv.dev/cluster";
/// Label with the id of the node, on its object, pod and volume claim.
pub const LABEL_NODE_ID: &str = "dtkv.dev/node-id";
/// Label with the name of a `DtKvKeyspace`, on its ConfigMap.
pub const LABEL_KEYSPACE: &str = "dtkv.dev/keyspace";
/// Annotation with the id of the store, on volume claims, because they outlive the cluster's object.
pub const ANNOTATION_CLUSTER_ID: &str = "dtkv.dev/cluster-id";
/// Annotation on volume claims with the namespace and name of their cluster (see [`home`]), so that the operator
/// recognizes claims that were copied elsewhere.
pub const ANNOTATION_HOME: &str = "dtkv.dev/home";
/// Annotation with the number of groups that exist, on volume claims, because they outlive the cluster's object.
pub const ANNOTATION_GROUPS: &str = "dtkv.dev/groups";
/// Annotation on volume claims with the `spec.storage` that they were made or adopted for, so that an edit is noticed.
pub const ANNOTATION_STORAGE: &str = "dtkv.dev/storage";
/// Annotation with the hash of the specification that a pod was created from. It does not depend on the operator's
/// version.
pub const ANNOTATION_REVISION: &str = "dtkv.dev/revision";
/// Annotation on the volume claim of a removed node. The claim is kept for its data and never reused.
pub const ANNOTATION_RETIRED: &str = "dtkv.dev/retired";
/// Annotation on a node whose object was created for an existing volume.
pub const ANNOTATION_ADOPTED: &str = "dtkv.dev/adopted";
/// Annotation on a node with the reason for which the operator created it.
pub const ANNOTATION_ADDED_FOR: &str = "dtkv.dev/added-for";
/// Annotation on a node with the number of nodes that `spec.autoscale` kept once it was created.
pub const ANNOTATION_AUTOSCALED_NODES: &str = "dtkv.dev/autoscaled-nodes";
/// Annotation on a node that is "false" until it joins its cluster. A node without it counts as one that has served.
pub const ANNOTATION_JOINED: &str = "dtkv.dev/joined";
/// Annotation that a user sets on a node so that it is removed first when the cluster shrinks.
pub const ANNOTATION_REMOVE_FIRST: &str = "dtkv.dev/remove-first";
/// Annotation that a user sets on a node to move its groups away, and removes to let it take groups again.
pub const ANNOTATION_DRAIN: &str = "dtkv.dev/drain";
/// Annotation with the TLS mode of the cluster, on volume claims, because they outlive the cluster's object.
pub const ANNOTATION_TLS_MODE: &str = "dtkv.dev/tls-mode";
/// Annotation with the access mode of the cluster, on volume claims, because they outlive the cluster's object.
pub const ANNOTATION_ACCESS_MODE: &str = "dtkv.dev/access-mode";
/// Annotation of operators up to 0.26.0 on the volume claims of a cluster that had TLS by default.
pub const ANNOTATION_TLS_DEFAULT: &str = "dtkv.dev/tls-default";
/// Annotation that a user sets to "true" on a cluster so that it requires TLS without waiting for plaintext clients.
pub const ANNOTATION_REFUSE_PLAINTEXT: &str = "dtkv.dev/refuse-plaintext";
/// Annotation that a user sets to "true" on a cluster so that it disables TLS without waiting for TLS clients.
pub const ANNOTATION_REFUSE_TLS: &str = "dtkv.dev/refuse-tls";
/// Annotation on a cluster. Each new value makes the operator replace its own CA.
pub const ANNOTATION_ROTATE_CA: &str = "dtkv.dev/rotate-ca";
/// Annotation on a `DtKvAccess`. Each new value makes the operator replace its static tokens.
pub const ANNOTATION_ROTATE_TOKENS: &str = "dtkv.dev/rotate-tokens";

/// Label with the application that an object belongs to. Argo CD prunes objects that have this label but no owner.
pub const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
/// Annotation with options of Argo CD for an object, as a comma-separated list of `Name=value`.
pub const ANNOTATION_SYNC_OPTIONS: &str = "argocd.argoproj.io/sync-options";
/// Options that keep Argo CD from deleting a volume claim.
const SYNC_OPTIONS: [&str; 2] = ["Prune=false", "Delete=false"];

/// The container that runs a node.
pub const CONTAINER_NODE: &str = "node";

/// The volume with a node's data, and its mount path.
pub const VOLUME_DATA: (&str, &str) = ("data", "/var/lib/dtkv");
/// The volume with a node's configuration, and its mount path.
pub const VOLUME_CONFIG: (&str, &str) = ("config", "/etc/dtkv");
/// The volume with a node's certificates and access rules, and its mount path.
pub const VOLUME_TLS: (&str, &str) = ("dtkv-tls", "/etc/dtkv/tls");
/// The key of the access rules in their ConfigMap, and their file in [`VOLUME_TLS`].
pub const ACCESS_FILE: &str = "access.toml";
/// The key beside `ca.crt` that also has the CAs above those, for clients that use OpenSSL.
pub const CA_WITH_ROOTS: &str = "ca-with-roots.crt";
/// The ConfigMap in the namespace of an application, with the CAs of each cluster under its [`audience`]. The name is
/// fixed, so that a role can be limited to it.
pub const CA_BUNDLES: &str = "dtkv-ca-bundles";
/// The environment variable with a node's `tls.mode`.
pub const VARIABLE_TLS_MODE: &str = "DTKV_TLS_MODE";

/// Port for the other nodes.
pub const PORT_PEER: u16 = 9331;
/// Port for clients and administrators.
pub const PORT_CLIENT: u16 = 9332;
/// Port for metrics and probes.
pub const PORT_HTTP: u16 = 9333;
/// Port for clients outside the Kubernetes cluster.
pub const PORT_EXTERNAL: u16 = 9334;

/// Field manager for everything except the status.
pub const MANAGER: &str = "dtkv-operator";
/// Field manager for the identity in the status: fields that are set once or only grow.
pub const MANAGER_IDENTITY: &str = "dtkv-operator-identity";
/// Field manager for the rest of the status.
pub const MANAGER_STATUS: &str = "dtkv-operator-status";

/// Name of a node's object and pod, and its host name.
pub fn node(cluster: &str, id: u64) -> String {
    format!("{cluster}-{id}")
}

/// The id in the name of a node of `cluster`.
pub fn node_id(cluster: &str, name: &str) -> Option<u64> {
    let id = name.strip_prefix(cluster)?.strip_prefix('-')?;
    id.parse().ok().filter(|parsed: &u64| *parsed > 0 && parsed.to_string() == id)
}

/// The cluster whose node has this name.
pub fn cluster_of_node(name: &str) -> Option<&str> {
    let (cluster, _) = name.rsplit_once('-')?;
    node_id(cluster, name).map(|_| cluster)
}

/// The cluster whose node has a volume claim of this name.
pub fn cluster_of_volume(name: &str) -> Option<&str> {
    cluster_of_node(name.strip_prefix("data-")?)
}

/// The namespace and name of a cluster, as its volume claims record them.
pub fn home(cluster: &str, namespace: &str) -> String {
    format!("{namespace}/{cluster}")
}

/// Name of a node's volume claim.
pub fn volume(cluster: &str, id: u64) -> String {
    format!("data-{}", node(cluster, id))
}

/// Name of the headless service through which nodes find each other.
pub fn peers_service(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// Name of the service for clients.
pub fn client_service(cluster: &str) -> String {
    cluster.to_owned()
}

/// Name of the service for the first connection of clients outside the Kubernetes cluster.
pub fn external_service(cluster: &str) -> String {
    format!("{cluster}-external")
}

/// Name of the service through which clients outside the Kubernetes cluster reach one node.
pub fn external_node_service(cluster: &str, id: u64) -> String {
    format!("{}-{id}", external_service(cluster))
}

/// Name of the pod disruption budget.
pub fn disruption_budget(cluster: &str) -> String {
    cluster.to_owned()
}

/// Name of the ConfigMap with the configuration of the nodes.
pub fn config(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// Name of the ConfigMap with the trusted CAs.
pub fn trust(cluster: &str) -> String {
    format!("{cluster}-trust")
}

/// Name of the ConfigMap with the access rules.
pub fn access(cluster: &str) -> String {
    format!("{cluster}-access")
}

/// Name of the Secret with the CA that the operator has created.
pub fn ca_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// Name of the Secret with the operator's certificate.
pub fn operator_secret(cluster: &str) -> String {
    format!("{cluster}-operator-tls")
}

/// Name of the ServiceAccount with which `kubectl dtkv` operates the cluster.
pub fn operating_account(cluster: &str) -> String {
    format!("{cluster}-dtkv-operate")
}

/// Name of the Secret with a node's certificate.
pub fn node_secret(cluster: &str, id: u64) -> String {
    format!("{}-tls", node(cluster, id))
}

/// Whether the cluster needs a Secret with this name, now or for a later node.
pub fn is_own_secret(cluster: &str, name: &str) -> bool {
    let is_of_node = name.strip_suffix("-tls").is_some_and(|node| node_id(cluster, node).is_some());
    is_of_node || name == ca_secret(cluster) || name == operator_secret(cluster)
}

/// Name of the temporary cluster in which a schedule tests its backups. The schedule's name is truncated, because a
/// cluster name has at most 40 characters.
pub fn restore_test(schedule: &str) -> String {
    format!("{schedule:.27}-restore-test")
}

/// Name of the keyspace of a `DtKvKeyspace`. It is unique, because namespaces contain no dots.
pub fn keyspace(namespace: &str, name: &str) -> String {
    format!("{namespace}.{name}")
}

/// The namespace whose objects can name this keyspace.
pub fn namespace_of_keyspace(keyspace: &str) -> Option<&str> {
    keyspace.split_once('.').map(|(namespace, _)| namespace)
}

/// Name of the ConfigMap with which pods connect to the keyspace of a `DtKvKeyspace`.
pub fn keyspace_config(name: &str) -> String {
    format!("{name}-dtkv")
}

/// The `host:port` of the service for clients.
pub fn service_address(cluster: &str, namespace: &str) -> String {
    format!("{}.{namespace}.svc:{PORT_CLIENT}", client_service(cluster))
}

/// The audience of ServiceAccount tokens. It names the cluster, so that no other one accepts them.
pub fn audience(cluster: &str, namespace: &str) -> String {
    format!("{cluster}.{namespace}.dtkv")
}

/// Host name of a node, the same for as long as the node exists.
pub fn host(cluster: &str, namespace: &str, id: u64) -> String {
    format!("{}.{}.{namespace}.svc", node(cluster, id), peers_service(cluster))
}

/// The `host:port` that a node advertises to other nodes.
pub fn peer_address(cluster: &str, namespace: &str, id: u64) -> String {
    format!("{}:{PORT_PEER}", host(cluster, namespace, id))
}

/// The `host:port` that a node advertises to clients.
pub fn client_address(cluster: &str, namespace: &str, id: u64) -> String {
    format!("{}:{PORT_CLIENT}", host(cluster, namespace, id))
}

/// Labels of all objects of a cluster.
pub fn cluster_labels(cluster: &str) -> BTreeMap<String, String> {
    labels([
        ("app.kubernetes.io/name", "dtkv"),
        (LABEL_INSTANCE, cluster),
        ("app.kubernetes.io/managed-by", "dtkv-operator"),
        (LABEL_CLUSTER, cluster),
    ])
}

/// Labels of a node's object and pod.
pub fn node_labels(cluster: &str, id: u64) -> BTreeMap<String, String> {
    let mut all = cluster_labels(cluster);
    all.insert("app.kubernetes.io/component".to_owned(), "node".to_owned());
    all.insert(LABEL_NODE_ID.to_owned(), id.to_string());
    all
}

/// Labels of the pods that back up or restore a cluster.
pub fn backup_labels(cluster: &str) -> BTreeMap<String, String> {
    let mut all = cluster_labels(cluster);
    all.insert("app.kubernetes.io/component".to_owned(), "backup".to_owned());
    all
}

/// Labels of a node's volume claim, which outlives its cluster and so has no owner.
pub fn volume_labels(cluster: &str, id: u64) -> BTreeMap<String, String> {
    let mut all = node_labels(cluster, id);
    all.remove(LABEL_INSTANCE);
    all
}

/// Adds the options that protect a volume claim from Argo CD to its `live` sync options. Options that a user has set
/// keep their values. Returns `None` if none was missing.
pub fn sync_options(live: &str) -> Option<String> {
    let options = || live.split(',').map(str::trim).filter(|option| !option.is_empty());
    let name = |option: &str| option.split('=').next().unwrap_or_default().trim().to_owned();
    let missing: Vec<&str> =
        SYNC_OPTIONS.into_iter().filter(|ours| options().all(|option| name(option) != name(ours))).collect();
    (!missing.is_empty()).then(|| options().chain(missing).collect::<Vec<_>>().join(","))
}

/// Labels that select the object, pod and volume claim of one node.
pub fn selected_labels(cluster: &str, id: u64) -> BTreeMap<String, String> {
    let mut all = node_selector(cluster);
    all.insert(LABEL_NODE_ID.to_owned(), id.to_string());
    all
}

/// Labels that select the pods of all nodes of a cluster, for services and disruption budgets.
pub fn node_selector(cluster: &str) -> BTreeMap<String, String> {
    labels([("app.kubernetes.io/component", "node"), (LABEL_CLUSTER, cluster)])
}

/// [`node_selector`] as text.
pub fn node_selector_text(cluster: &str) -> String {
    let pairs: Vec<String> =
        node_selector(cluster).iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(",")
}

fn labels<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_read_back_from_the_name_and_from_no_other() {
        assert_eq!(node_id("orders", &node("orders", 17)), Some(17));
        for name in
            ["orders", "orders-", "orders-x", "orders-01", "orders-0", "orders-+1", "orders-1-1", "other-1"]
        {
            assert_eq!(node_id("orders", name), None, "{name}");
        }
    }

    #[test]
    fn the_cluster_is_read_back_from_the_names_of_its_nodes_and_volumes() {
        assert_eq!(cluster_of_node(&node("data-7", 3)), Some("data-7"));
        assert_eq!(cluster_of_volume(&volume("data-7", 3)), Some("data-7"));
        for name in ["orders", "orders-x", "orders-01", "-"] {
            assert_eq!(cluster_of_node(name), None, "{name}");
        }
        assert_eq!(cluster_of_volume("orders-3"), None);
    }

    #[test]
    fn sync_options_of_users_stay() {
        assert_eq!(sync_options("").as_deref(), Some("Prune=false,Delete=false"));
        let text = sync_options("Validate=false, Prune=confirm");
        assert_eq!(text.as_deref(), Some("Validate=false,Prune=confirm,Delete=false"));
        assert_eq!(sync_options("Delete=true , Prune=false"), None);
    }

    #[test]
    fn pods_carry_what_the_selector_asks_for() {
        let labels = node_labels("orders", 3);
        for (key, value) in selected_labels("orders", 3) {
            assert_eq!(labels.get(&key), Some(&value));
            assert_eq!(volume_labels("orders", 3).get(&key), Some(&value));
        }
        assert_eq!(node_selector_text("orders"), "app.kubernetes.io/component=node,dtkv.dev/cluster=orders");
    }

    #[test]
    fn addresses_stay_within_the_service_of_the_nodes() {
        assert_eq!(peer_address("orders", "shop", 2), "orders-2.orders-peers.shop.svc:9331");
        assert_eq!(client_address("orders", "shop", 2), "orders-2.orders-peers.shop.svc:9332");
    }
}
