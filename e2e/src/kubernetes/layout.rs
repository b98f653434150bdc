//! Paths, addresses and settings of a cluster on this machine.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The state directory as seen inside the namespaces of the cluster. The path is short, because socket paths are
/// limited to 107 bytes.
pub const INSIDE: &str = "/run/dtkv";
/// The built programs as seen inside the namespaces.
pub const INSIDE_BIN: &str = "/run/bin";
/// The logs as seen inside the namespaces.
pub const INSIDE_LOGS: &str = "/run/logs";

/// Address of the control plane and of DNS.
pub const CONTROL_PLANE: &str = "10.77.0.1";
/// Port of the API server.
pub const API_PORT: u16 = 6443;
/// Addresses of Services. The first one belongs to the API server.
pub const SERVICES: &str = "10.96.0.0/16";
/// Addresses of all pods.
pub const PODS: &str = "10.88.0.0/16";

/// The most nodes of a cluster. This limits the load on the machine, and node numbers are part of addresses.
pub const NODES_MAX: u32 = 20;

/// Name of a node. Nodes are numbered from 1.
pub fn node_name(number: u32) -> String {
    format!("node-{number}")
}

/// Address of a node.
pub fn node_address(number: u32) -> String {
    format!("10.77.0.{}", 10 + number)
}

/// Addresses of the pods on a node.
pub fn node_pods(number: u32) -> String {
    format!("10.88.{number}.0/24")
}

/// Settings of a cluster, which do not change while it runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// Number of nodes.
    pub nodes: u32,
    /// Zones, assigned to the nodes round-robin.
    pub zones: Vec<String>,
    /// Directory of the components' logs, which are kept when the cluster is removed.
    pub logs: PathBuf,
    /// Directory of the built programs.
    pub bin: PathBuf,
    /// Directory of the network plugins.
    pub cni: PathBuf,
    /// `PATH` of all processes.
    pub path: String,
}

impl Settings {
    /// The zone of a node.
    pub fn zone(&self, node: u32) -> &str {
        let zones = self.zones.len().max(1);
        self.zones.get((node as usize - 1) % zones).map_or("z1", String::as_str)
    }
}

/// Process ids and port of a running cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Running {
    /// Process id of the guard.
    pub guard_pid: u32,
    /// Process id of the init, as seen outside its namespaces.
    pub init_pid: u32,
    /// Port on 127.0.0.1 that is forwarded to the API server.
    pub api_port: u16,
}

/// The state directory of a cluster.
#[derive(Clone, Debug)]
pub struct State {
    directory: PathBuf,
}

impl State {
    /// Names a state directory, which need not exist.
    ///
    /// # Errors
    /// When the path cannot be made absolute.
    pub fn new(directory: &Path) -> Result<State> {
        let directory =
            std::path::absolute(directory).with_context(|| format!("path {}", directory.display()))?;
        Ok(State { directory })
    }

    /// `$XDG_STATE_HOME/dtkv/kubernetes`, the default of `dtkv-kubernetes`.
    ///
    /// # Errors
    /// When there is no home directory.
    pub fn default_directory() -> Result<PathBuf> {
        let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local/state"));
        let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).or_else(home);
        Ok(state.context("neither XDG_STATE_HOME nor HOME is set")?.join("dtkv/kubernetes"))
    }

    /// Absolute path of the directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Path of a file in the directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// The kubeconfig for users and tests, which uses the loopback port.
    pub fn kubeconfig(&self) -> PathBuf {
        self.path("kubeconfig")
    }

    /// Name of the cgroup that contains all pods. Different for each state directory.
    pub fn cgroup(&self) -> String {
        let hash = crate::image::digest(self.directory.to_string_lossy().as_bytes());
        format!("dtkv-{}", &hash["sha256:".len()..][..8])
    }

    /// Writes a file atomically, and creates its parent directories.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.path(name);
        let parent = path.parent().context("no directory")?;
        std::fs::create_dir_all(parent).with_context(|| format!("make {}", parent.display()))?;
        // Other processes never see a partially written file.
        let temporary = path.with_extension("new");
        std::fs::write(&temporary, content).with_context(|| format!("write {}", path.display()))?;
        std::fs::rename(&temporary, &path).with_context(|| format!("write {}", path.display()))
    }

    /// Reads a JSON file.
    ///
    /// # Errors
    /// When it is missing or has another format.
    pub fn read_json<T: for<'a> Deserialize<'a>>(&self, name: &str) -> Result<T> {
        let path = self.path(name);
        let bytes = std::fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_slice(&bytes).with_context(|| format!("parse {}", path.display()))
    }

    /// Process ids and port of the cluster.
    ///
    /// # Errors
    /// When no cluster has started in this directory.
    pub fn running(&self) -> Result<Running> {
        self.read_json("running.json").context("no cluster is running here")
    }

    /// The settings of the cluster.
    ///
    /// # Errors
    /// When there is no cluster in this directory.
    pub fn settings(&self) -> Result<Settings> {
        self.read_json("settings.json")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_spread_over_the_zones() {
        let zones = ["a", "b", "c"].map(str::to_owned).to_vec();
        let empty = PathBuf::new();
        let settings = Settings {
            nodes: 5,
            zones,
            logs: empty.clone(),
            bin: empty.clone(),
            cni: empty,
            path: String::new(),
        };
        assert_eq!([1, 2, 3, 4, 5].map(|node| settings.zone(node)), ["a", "b", "c", "a", "b"]);
    }

    #[test]
    fn two_state_directories_have_two_cgroups() {
        let cgroup = |path: &str| State::new(Path::new(path)).expect("a state").cgroup();
        assert_ne!(cgroup("/a"), cgroup("/b"));
        assert_eq!(cgroup("/a"), cgroup("/a"));
    }
}
