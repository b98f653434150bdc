//! The network of a cluster: a network namespace with a bridge for the control plane, and one namespace for each node,
//! connected by a veth pair. It has no connection to other networks.

use super::layout::{CONTROL_PLANE, node_address, node_pods};
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

/// Name of the bridge.
const BRIDGE: &str = "nodes0";

/// Runs a program and waits until it exits.
///
/// # Errors
/// With its standard error, when it fails.
pub fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output =
        Command::new(program).args(arguments).output().with_context(|| format!("start {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {}: {}", arguments.join(" "), errors.trim());
    Ok(())
}

fn ip(line: &str) -> Result<()> {
    run("ip", &line.split_whitespace().collect::<Vec<_>>())
}

/// Name of a node's network namespace.
pub fn namespace(node: u32) -> String {
    format!("n{node}")
}

/// Name of the bridge's end of the veth pair to a node.
pub fn cable(node: u32) -> String {
    format!("v{node}")
}

/// Creates the network in the network namespace of this process.
///
/// # Errors
/// When a command fails.
pub fn build(nodes: u32) -> Result<()> {
    ip("link set lo up")?;
    ip(&format!("link add {BRIDGE} type bridge"))?;
    ip(&format!("addr add {CONTROL_PLANE}/24 dev {BRIDGE}"))?;
    ip(&format!("link set {BRIDGE} up"))?;
    // The API server requires a default route, even though it leads nowhere.
    ip(&format!("route add default dev {BRIDGE}"))?;
    forward("/proc/sys")?;
    for node in 1..=nodes {
        build_node(node, nodes).with_context(|| format!("network of node {node}"))?;
    }
    Ok(())
}

fn build_node(node: u32, nodes: u32) -> Result<()> {
    let name = namespace(node);
    let cable = cable(node);
    ip(&format!("netns add {name}"))?;
    ip(&format!("link add {cable} type veth peer name eth0 netns {name}"))?;
    ip(&format!("link set {cable} master {BRIDGE} up"))?;
    ip(&format!("route add {} via {}", node_pods(node), node_address(node)))?;
    let inside = |line: &str| ip(&format!("-n {name} {line}"));
    inside("link set lo up")?;
    inside(&format!("addr add {}/24 dev eth0", node_address(node)))?;
    inside("link set eth0 up")?;
    inside(&format!("route add default via {CONTROL_PLANE}"))?;
    for other in (1..=nodes).filter(|&other| other != node) {
        inside(&format!("route add {} via {}", node_pods(other), node_address(other)))?;
    }
    let script = "echo 1 >/proc/sys/net/ipv4/ip_forward
        # Responses between pods on the same node must pass the address translation of Services.
        f=/proc/sys/net/bridge/bridge-nf-call-iptables; [ ! -e $f ] || echo 1 >$f";
    run("nsenter", &[&format!("--net=/run/netns/{name}"), "sh", "-c", script])
}

fn forward(sysctls: &str) -> Result<()> {
    let path = Path::new(sysctls).join("net/ipv4/ip_forward");
    std::fs::write(&path, "1").with_context(|| format!("write {}", path.display()))
}
