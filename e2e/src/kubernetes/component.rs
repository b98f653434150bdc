//! The components of Kubernetes and their command lines.

use super::layout::{
    API_PORT, CONTROL_PLANE, INSIDE, INSIDE_BIN, INSIDE_LOGS, PODS, SERVICES, Settings, node_address,
    node_name,
};
use std::fmt;

/// A process of the cluster that the supervisor keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Component {
    /// The database of the API server.
    Etcd,
    ApiServer,
    /// The built-in controllers.
    ControllerManager,
    /// Assigns pods to nodes.
    Scheduler,
    /// The DNS server of the cluster.
    CoreDns,
    /// The container runtime of a node.
    Containerd(u32),
    /// Runs the pods of a node.
    Kubelet(u32),
    /// Routes traffic from Services to pods, on a node.
    KubeProxy(u32),
}

impl fmt::Display for Component {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Component::Etcd => f.write_str("etcd"),
            Component::ApiServer => f.write_str("kube-apiserver"),
            Component::ControllerManager => f.write_str("kube-controller-manager"),
            Component::Scheduler => f.write_str("kube-scheduler"),
            Component::CoreDns => f.write_str("coredns"),
            Component::Containerd(node) => write!(f, "n{node}-containerd"),
            Component::Kubelet(node) => write!(f, "n{node}-kubelet"),
            Component::KubeProxy(node) => write!(f, "n{node}-kube-proxy"),
        }
    }
}

impl Component {
    /// All components of a cluster, in start order.
    pub fn all(nodes: u32) -> Vec<Component> {
        let control_plane = [
            Component::Etcd,
            Component::ApiServer,
            Component::ControllerManager,
            Component::Scheduler,
            Component::CoreDns,
        ];
        let nodes = (1..=nodes).flat_map(Component::of_node);
        control_plane.into_iter().chain(nodes).collect()
    }

    /// The components that run on one node.
    pub fn of_node(node: u32) -> [Component; 3] {
        [Component::Containerd(node), Component::Kubelet(node), Component::KubeProxy(node)]
    }

    /// The node that the component runs on; none for the control plane.
    pub fn node(self) -> Option<u32> {
        match self {
            Component::Containerd(node) | Component::Kubelet(node) | Component::KubeProxy(node) => Some(node),
            _ => None,
        }
    }

    /// A file in the state directory that must exist before the component starts.
    pub fn waits_for(self) -> Option<String> {
        match self {
            Component::Kubelet(node) => Some(format!("n{node}/images-loaded")),
            _ => None,
        }
    }

    /// Program and arguments, with paths as seen inside the namespaces of the cluster.
    pub fn command(self, settings: &Settings) -> Vec<String> {
        let (program, arguments) = match self {
            Component::Etcd => ("etcd", etcd()),
            Component::ApiServer => ("kube-apiserver", api_server()),
            Component::ControllerManager => ("kube-controller-manager", controller_manager()),
            Component::Scheduler => ("kube-scheduler", scheduler()),
            Component::CoreDns => ("coredns", vec![format!("-conf={INSIDE}/Corefile")]),
            Component::Containerd(node) => {
                return vec!["containerd".to_owned(), format!("--config={INSIDE}/n{node}/containerd.toml")];
            }
            Component::Kubelet(node) => ("kubelet", kubelet(node, settings)),
            Component::KubeProxy(node) => ("kube-proxy", kube_proxy(node)),
        };
        std::iter::once(format!("{INSIDE_BIN}/{program}")).chain(arguments).collect()
    }
}

fn owned<const N: usize>(arguments: [&str; N]) -> Vec<String> {
    arguments.map(str::to_owned).to_vec()
}

fn kubeconfig(name: &str) -> String {
    format!("--kubeconfig={INSIDE}/pki/{name}.kubeconfig")
}

fn etcd() -> Vec<String> {
    let client = "http://127.0.0.1:2379";
    let peer = "http://127.0.0.1:2380";
    vec![
        // On a tmpfs: a test that writes much can stall the disk for longer than the API server waits.
        "--data-dir=/var/lib/etcd".to_owned(),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=default={peer}"),
    ]
}

fn api_server() -> Vec<String> {
    let pki = format!("{INSIDE}/pki");
    vec![
        "--etcd-servers=http://127.0.0.1:2379".to_owned(),
        format!("--secure-port={API_PORT}"),
        format!("--advertise-address={CONTROL_PLANE}"),
        format!("--tls-cert-file={pki}/apiserver.crt"),
        format!("--tls-private-key-file={pki}/apiserver.key"),
        format!("--client-ca-file={pki}/ca.crt"),
        format!("--kubelet-client-certificate={pki}/kubelet-client.crt"),
        format!("--kubelet-client-key={pki}/kubelet-client.key"),
        format!("--kubelet-certificate-authority={pki}/ca.crt"),
        "--kubelet-preferred-address-types=InternalIP".to_owned(),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        format!("--service-account-key-file={pki}/service-accounts.pub"),
        format!("--service-account-signing-key-file={pki}/service-accounts.key"),
        format!("--service-cluster-ip-range={SERVICES}"),
        "--authorization-mode=Node,RBAC".to_owned(),
        "--enable-admission-plugins=NodeRestriction,PodSecurity".to_owned(),
        "--allow-privileged=true".to_owned(),
    ]
}

/// Arguments of a control plane component that lets the API server authenticate its callers.
fn delegating(name: &str) -> Vec<String> {
    let file = format!("{INSIDE}/pki/{name}.kubeconfig");
    let mut arguments = owned(["--leader-elect=false", "--bind-address=127.0.0.1"]);
    arguments.push(kubeconfig(name));
    arguments.push(format!("--authentication-kubeconfig={file}"));
    arguments.push(format!("--authorization-kubeconfig={file}"));
    arguments
}

fn controller_manager() -> Vec<String> {
    let mut arguments = delegating("kube-controller-manager");
    arguments.extend(owned([
        "--use-service-account-credentials=true",
        "--enable-hostpath-provisioner=true",
        // Nodes renew their `Lease` every 4 s, see the kubelet's configuration.
        "--node-monitor-grace-period=20s",
        "--node-monitor-period=2s",
        // A claim that could not be bound at the first attempt waits for the next period.
        "--pvclaimbinder-sync-period=2s",
    ]));
    arguments.push(format!("--root-ca-file={INSIDE}/pki/ca.crt"));
    arguments.push(format!("--service-account-private-key-file={INSIDE}/pki/service-accounts.key"));
    arguments.push(format!("--flex-volume-plugin-dir={INSIDE}/plugins"));
    arguments
}

fn scheduler() -> Vec<String> {
    delegating("kube-scheduler")
}

fn kubelet(node: u32, settings: &Settings) -> Vec<String> {
    let home = format!("{INSIDE}/n{node}");
    vec![
        format!("--config={home}/kubelet.yaml"),
        kubeconfig(&node_name(node)),
        format!("--hostname-override={}", node_name(node)),
        format!("--node-ip={}", node_address(node)),
        format!(
            "--node-labels=topology.kubernetes.io/region=local,topology.kubernetes.io/zone={}",
            settings.zone(node)
        ),
        format!("--root-dir={home}/kubelet"),
        format!("--cert-dir={home}/pki"),
        // No test reads the statistics of containers.
        "--housekeeping-interval=1m".to_owned(),
    ]
}

fn kube_proxy(node: u32) -> Vec<String> {
    vec![
        kubeconfig("kube-proxy"),
        "--proxy-mode=nftables".to_owned(),
        format!("--cluster-cidr={PODS}"),
        format!("--hostname-override={}", node_name(node)),
        // The conntrack table belongs to the machine, so leave its limits alone.
        "--conntrack-max-per-core=0".to_owned(),
        "--conntrack-tcp-timeout-established=0".to_owned(),
        "--conntrack-tcp-timeout-close-wait=0".to_owned(),
    ]
}

/// Log file of a component, as seen inside the namespaces of the cluster.
pub fn log_path(component: Component) -> String {
    format!("{INSIDE_LOGS}/{component}.log")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_component_has_a_name_of_its_own() {
        let all = Component::all(3);
        let names: std::collections::BTreeSet<String> = all.iter().map(Component::to_string).collect();
        assert_eq!((names.len(), all.len()), (14, 14));
    }
}
