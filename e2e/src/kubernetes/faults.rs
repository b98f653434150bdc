//! Fault injection for clusters on this machine.

use super::component::Component;
use super::layout::NODES_MAX;
use super::network::{cable, run};
use super::shared::Kubernetes;
use super::{cgroup, namespace::Namespace};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use rustix::process::{Pid, Signal, kill_process};

impl Kubernetes {
    /// Disconnects a node from the network. Its processes keep running.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn cut_off(&self, node: u32) -> Result<()> {
        self.set_cable(node, "down")
    }

    /// Reconnects a node after [`Kubernetes::cut_off`].
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn reconnect(&self, node: u32) -> Result<()> {
        self.set_cable(node, "up")
    }

    fn set_cable(&self, node: u32, to: &str) -> Result<()> {
        ensure!((1..=NODES_MAX).contains(&node), "node {node} does not exist");
        let init = self.init_pid()?.to_string();
        run("nsenter", &["-t", &init, "-n", "ip", "link", "set", &cable(node), to])
    }

    /// Kills a component with SIGKILL. The supervisor restarts it after a second.
    ///
    /// # Errors
    /// When it is not running.
    pub fn kill(&self, component: Component) -> Result<()> {
        self.signal(component, "KILL")
    }

    /// Sends a signal, like `STOP`, `CONT` or `TERM`, to a component.
    ///
    /// # Errors
    /// When it is not running.
    pub fn signal(&self, component: Component, signal: &str) -> Result<()> {
        let init = self.init_pid()?.to_string();
        let pid = self.component_pid(component)?;
        let script = format!("kill -{signal} {pid}");
        run("nsenter", &["-t", &init, "-p", "sh", "-c", &script])
            .with_context(|| format!("{signal} to {component}"))
    }

    /// Kills a component, and keeps the supervisor from restarting it until [`Kubernetes::enable`].
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn disable(&self, component: Component) -> Result<()> {
        self.state()?.write(&format!("disabled/{component}"), "")?;
        // Fails if the component is just being restarted.
        let _ = self.kill(component);
        Ok(())
    }

    /// Lets the supervisor start a component again.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn enable(&self, component: Component) -> Result<()> {
        match std::fs::remove_file(self.state()?.path(&format!("disabled/{component}"))) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Simulates a power failure of a node: kills all its processes at once, and keeps its disk.
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn power_off(&self, node: u32) -> Result<()> {
        self.cut_off(node)?;
        Component::of_node(node).into_iter().try_for_each(|component| self.disable(component))?;
        let pids = self.shims(node)?.into_iter().chain(cgroup::processes(&self.state()?.cgroup(), node));
        for pid in pids {
            // Some processes have already exited with their parent.
            let _ = kill_process(
                i32::try_from(pid).ok().and_then(Pid::from_raw).context("a process id")?,
                Signal::KILL,
            );
        }
        Ok(())
    }

    /// Starts a node again after [`Kubernetes::power_off`].
    ///
    /// # Errors
    /// When the cluster is not on this machine.
    pub fn power_on(&self, node: u32) -> Result<()> {
        self.reconnect(node)?;
        Component::of_node(node).into_iter().try_for_each(|component| self.enable(component))
    }

    /// The parent processes of a node's containers, with their ids outside the namespaces of the cluster.
    fn shims(&self, node: u32) -> Result<Vec<u32>> {
        let namespace = |pid: u32| std::fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        let own = namespace(self.init_pid()?);
        let mark = format!("/n{node}/containerd.sock");
        let pids = std::fs::read_dir("/proc")?
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let is_shim = |&pid: &u32| {
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&line).contains(&mark) && namespace(pid) == own
        };
        Ok(pids.filter(is_shim).collect())
    }
}

impl Namespace {
    /// Sends a signal to the main process of a container without involving Kubernetes. `KILL` simulates a crash.
    ///
    /// # Errors
    /// When the container is not running, or the cluster is not on this machine.
    pub async fn signal_container(&self, pod: &str, container: &str, signal: &str) -> Result<()> {
        let pod: Pod = self.get(pod).await?;
        let node = pod
            .spec
            .as_ref()
            .and_then(|spec| spec.node_name.as_deref())
            .context("the pod is not assigned to a node")?;
        let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
        let status = statuses.into_iter().flatten().find(|status| status.name == container);
        let id = status
            .and_then(|status| status.container_id.as_deref())
            .context("the container is not running")?;
        let id = id.trim_start_matches("containerd://");
        let cluster = self.cluster();
        let socket = cluster.containerd(cluster.node_number(node)?)?;
        run("ctr", &["-a", &socket, "-n", "k8s.io", "tasks", "kill", "-s", signal, id])
    }
}
