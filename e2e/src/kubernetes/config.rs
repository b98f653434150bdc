//! Writes the configuration files of the components.

use super::layout::{CONTROL_PLANE, INSIDE, INSIDE_LOGS, Settings, State, node_pods};
use anyhow::Result;

/// Writes all configuration files.
///
/// # Errors
/// When one cannot be written.
pub fn write_all(state: &State, settings: &Settings) -> Result<()> {
    state.write("settings.json", serde_json::to_vec_pretty(settings)?)?;
    state.write("Corefile", corefile())?;
    state.write("resolv.conf", resolv_conf())?;
    // Used as resolv.conf of the kubelets, so that pods do not use the machine's name servers.
    state.write("empty", "")?;
    for node in 1..=settings.nodes {
        state.write(&format!("n{node}/containerd.toml"), containerd(node, settings))?;
        state.write(&format!("n{node}/cni/10-bridge.conflist"), cni(node))?;
        state.write(&format!("n{node}/kubelet.yaml"), kubelet(node, &state.cgroup()))?;
    }
    Ok(())
}

fn corefile() -> String {
    format!(
        ".:53 {{
  bind {CONTROL_PLANE}
  ready {CONTROL_PLANE}:8181
  errors
  kubernetes cluster.local in-addr.arpa {{
    kubeconfig {INSIDE}/pki/admin.kubeconfig dtkv
    pods insecure
    ttl 1
  }}
}}
"
    )
}

fn resolv_conf() -> String {
    format!(
        "nameserver {CONTROL_PLANE}\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
    )
}

/// Image of the pause container, which the supervisor imports into every node.
pub const PAUSE_IMAGE: &str = "localhost/dtkv/pause:1";

fn containerd(node: u32, settings: &Settings) -> String {
    let home = format!("{INSIDE}/n{node}");
    let cni = settings.cni.display();
    format!(
        r#"version = 2
root = "{home}/containerd"
state = "{home}/run"
[grpc]
  address = "{home}/containerd.sock"
[plugins."io.containerd.internal.v1.opt"]
  path = "{home}/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{PAUSE_IMAGE}"
  restrict_oom_score_adj = true
  disable_apparmor = true
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "overlayfs"
    default_runtime_name = "runc"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"
      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
        SystemdCgroup = false
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "{cni}"
    conf_dir = "{home}/cni"
"#
    )
}

fn cni(node: u32) -> String {
    let conf = serde_json::json!({
        "cniVersion": "0.4.0",
        "name": "pods",
        "plugins": [
            {
                "type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": false, "hairpinMode": true,
                "ipam": {
                    "type": "host-local",
                    "dataDir": format!("{INSIDE}/n{node}/ipam"),
                    "ranges": [[{ "subnet": node_pods(node) }]],
                    "routes": [{ "dst": "0.0.0.0/0" }],
                },
            },
            { "type": "portmap", "capabilities": { "portMappings": true } },
        ],
    });
    conf.to_string()
}

fn kubelet(node: u32, cgroup: &str) -> String {
    let home = format!("{INSIDE}/n{node}");
    let pki = format!("{INSIDE}/pki");
    // Kubernetes notices a disconnected node after about 20 s, see also the controller manager. A changed Secret
    // or ConfigMap reaches a pod with its next sync.
    format!(
        r#"apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupRoot: /{cgroup}/n{node}
cgroupsPerQOS: true
enforceNodeAllocatable: []
containerRuntimeEndpoint: unix://{home}/containerd.sock
failSwapOn: false
oomScoreAdj: 0
rotateCertificates: false
tlsCertFile: {pki}/node-{node}.crt
tlsPrivateKeyFile: {pki}/node-{node}.key
authentication: {{anonymous: {{enabled: false}}, webhook: {{enabled: true}}, x509: {{clientCAFile: {pki}/ca.crt}}}}
authorization: {{mode: Webhook}}
clusterDomain: cluster.local
clusterDNS: [{CONTROL_PLANE}]
resolvConf: {INSIDE}/empty
nodeLeaseDurationSeconds: 16
nodeStatusUpdateFrequency: 4s
syncFrequency: 3s
evictionHard: {{memory.available: "100Mi", nodefs.available: "1%", imagefs.available: "1%", nodefs.inodesFree: "1%"}}
imageGCHighThresholdPercent: 100
volumePluginDir: {home}/plugins
podLogsDir: {INSIDE_LOGS}/pods/n{node}
"#
    )
}
