//! A Kubernetes cluster leaves nothing on the machine after it is stopped, or after its guard is killed.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::kubernetes::{Kubernetes, State, down};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Everything that a cluster could leave behind.
#[derive(Debug, PartialEq, Eq)]
struct Machine {
    network_namespaces: BTreeSet<String>,
    interfaces: BTreeSet<String>,
    mounts: BTreeSet<String>,
    cgroups: BTreeSet<String>,
    sysctls: Vec<String>,
    directories: BTreeSet<String>,
}

fn names(directory: &str) -> BTreeSet<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn look(state: &State) -> Machine {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let own = |name: &String| name == &state.cgroup();
    let cgroups = names("/sys/fs/cgroup");
    let sysctls = ["vm/overcommit_memory", "kernel/panic", "kernel/panic_on_oops", "net/ipv4/ip_forward"];
    Machine {
        network_namespaces: names("/run/netns"),
        interfaces: names("/sys/class/net"),
        // The tests of small disks run meanwhile, and mount theirs.
        mounts: read("/proc/self/mounts")
            .lines()
            .filter(|line| !line.contains("/disk "))
            .map(str::to_owned)
            .collect(),
        cgroups: cgroups
            .iter()
            .flat_map(|name| names(&format!("/sys/fs/cgroup/{name}")))
            .chain(cgroups.clone())
            .filter(own)
            .collect(),
        sysctls: sysctls.iter().map(|name| read(&format!("/proc/sys/{name}"))).collect(),
        directories: ["/run", "/tmp", "/var/lib", "/var/lib/cni", "/var/lib/kubelet", "/var/log", "/etc/cni"]
            .iter()
            .flat_map(|directory| names(directory))
            .filter(|name| {
                ["kube", "cni", "containers", "pods", "hostpath", "containerd"]
                    .iter()
                    .any(|part| name.contains(part))
            })
            .collect(),
    }
}

/// Processes of a cluster: those in the PID namespace of the init, or with the state directory in their command line.
fn processes(state: &State, namespace: Option<&Path>) -> Vec<String> {
    let directory = state.directory().display().to_string();
    let pids = names("/proc").into_iter().filter(|name| name.parse::<u32>().is_ok());
    let belongs = |pid: &String| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let inside = std::fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        String::from_utf8_lossy(&line).contains(&directory)
            || (inside.is_some() && inside.as_deref() == namespace)
    };
    pids.filter(belongs).collect()
}

#[tokio::test]
async fn nothing_is_left_of_a_cluster_that_was_stopped_or_whose_guard_was_killed() -> Result<()> {
    if Kubernetes::skips("it stops clusters").await? {
        return Ok(());
    }
    // Start the shared cluster first, because its kubelets change sysctls.
    Kubernetes::shared().await?;
    let name = "kubernetes-brief";
    let state = State::new(&dtkv_e2e::cluster::host::scratch_directory()?.join(name))?;
    down(state.directory())?;
    let before = look(&state);
    let cluster = Kubernetes::start(name)?.nodes(1).launch().await?;
    ensure!(!look(&state).cgroups.is_empty() && state.directory().exists());
    let namespace = std::fs::read_link(format!("/proc/{}/ns/pid", cluster.init_pid()?))?;
    tokio::task::spawn_blocking(|| cluster.finish()).await??;
    ensure!(processes(&state, Some(&namespace)).is_empty(), "{:?}", processes(&state, Some(&namespace)));
    ensure!(look(&state) == before, "{:#?}\nbefore: {before:#?}", look(&state));
    ensure!(!state.directory().exists(), "{} is still there", state.directory().display());

    let cluster = Kubernetes::start(name)?.nodes(1).launch().await?;
    let namespace = std::fs::read_link(format!("/proc/{}/ns/pid", cluster.init_pid()?))?;
    let guard =
        i32::try_from(state.running()?.guard_pid).ok().and_then(Pid::from_raw).context("a process id")?;
    kill_process(guard, Signal::KILL)?;
    let gone = async || Ok(processes(&state, Some(&namespace)).is_empty().then_some(()));
    wait_until("all processes are gone", Duration::from_secs(60), gone).await?;
    drop(cluster);
    ensure!(down(state.directory())?, "there was no cluster to stop");
    ensure!(look(&state) == before, "{:#?}\nbefore: {before:#?}", look(&state));
    ensure!(!state.directory().exists(), "{} is still there", state.directory().display());
    Ok(())
}
