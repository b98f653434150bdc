//! Removes the traces that a cluster leaves outside its namespaces: cgroups, sysctls and files.

use super::cgroup;
use super::layout::State;
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Settings that kubelets change for the whole machine.
const SYSCTLS: [&str; 6] = [
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys",
    "kernel/keys/root_maxbytes",
];

/// Saves the current sysctls, so that [`clean`] can restore them.
///
/// # Errors
/// When the state cannot be written.
pub fn save_sysctls(state: &State) -> Result<()> {
    let read = |name: &&str| std::fs::read_to_string(format!("/proc/sys/{name}")).ok();
    let values: BTreeMap<&str, String> =
        SYSCTLS.into_iter().filter_map(|name| Some((name, read(&name)?.trim().to_owned()))).collect();
    state.write("sysctls.json", serde_json::to_vec_pretty(&values)?)
}

/// Restores the machine and removes the state directory. Call it only after all processes of the cluster have exited.
///
/// # Errors
/// Lists everything that could not be restored.
pub fn clean(state: &State) -> Result<()> {
    let mut faults = Vec::new();
    let mut record = |result: Result<()>| faults.extend(result.err().map(|error| format!("{error:#}")));
    record(cgroup::remove(&state.cgroup()));
    // If no values were saved, no kubelet has run.
    let values: BTreeMap<String, String> = state.read_json("sysctls.json").unwrap_or_default();
    for (name, value) in values {
        let path = format!("/proc/sys/{name}");
        if std::fs::read_to_string(&path).is_ok_and(|now| now.trim() != value) {
            record(std::fs::write(&path, &value).with_context(|| format!("reset {path} to {value}")));
        }
    }
    record(remove_directory(state));
    anyhow::ensure!(faults.is_empty(), "could not restore the machine: {}", faults.join("; "));
    Ok(())
}

/// Retries, because the kernel removes the mounts of an ended namespace with a delay.
fn remove_directory(state: &State) -> Result<()> {
    let directory = state.directory();
    let began = Instant::now();
    loop {
        match std::fs::remove_dir_all(directory) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) if began.elapsed() > Duration::from_secs(10) => {
                return Err(error).with_context(|| format!("remove {}", directory.display()));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}
