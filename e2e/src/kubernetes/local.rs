//! Starts and stops clusters on this machine.

use super::guard::{UP_WITHIN, is_locked, try_lock};
use super::layout::{NODES_MAX, Settings, State};
use super::{cleanup, ready, tools};
use crate::checker::wait::wait_until;
use crate::cluster::host::program;
use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Options for starting a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of nodes.
    pub nodes: u32,
    /// Zones, assigned to the nodes round-robin.
    pub zones: Vec<String>,
    /// The state directory.
    pub state: PathBuf,
    /// Directory of the logs, which are kept when the cluster is removed.
    pub logs: PathBuf,
}

impl Options {
    fn settings(&self) -> Result<Settings> {
        ensure!(
            (1..=NODES_MAX).contains(&self.nodes),
            "{} nodes requested: the number must be between 1 and {NODES_MAX}",
            self.nodes
        );
        ensure!(!self.zones.is_empty(), "at least one zone is required");
        Ok(Settings {
            nodes: self.nodes,
            zones: self.zones.clone(),
            logs: std::path::absolute(&self.logs)?,
            bin: tools::directory(),
            cni: tools::cni_directory().context("no CNI plugins")?,
            path: tools::search_path(),
        })
    }
}

/// Starts a guard and waits until the cluster is ready. Unless `detached`, the guard stops the cluster when the
/// standard input of the returned process is closed.
///
/// # Errors
/// When a requirement is missing on this machine, or the cluster does not start: with the guard's output and the
/// directory of the logs.
pub fn up(options: &Options, detached: bool) -> Result<Child> {
    tools::check()?;
    let settings = options.settings()?;
    // Checked before the log file is overwritten, which a running guard may still use.
    let is_taken = is_locked(&State::new(&options.state)?)?;
    ensure!(!is_taken, "a cluster is already running in {}", options.state.display());
    std::fs::create_dir_all(&settings.logs).with_context(|| format!("make {}", settings.logs.display()))?;
    let log_path = settings.logs.join("guard.log");
    let log = std::fs::File::create(&log_path).with_context(|| format!("make {}", log_path.display()))?;
    let mut command = Command::new("setsid");
    command.arg(program("dtkv-kubernetes")?).arg("guard").arg(&options.state);
    command.arg(serde_json::to_string(&settings)?).args(detached.then_some("--detached"));
    command.stdin(if detached { Stdio::null() } else { Stdio::piped() }).stdout(Stdio::piped()).stderr(log);
    let mut guard = command.spawn().context("start the guard")?;
    let mut line = String::new();
    BufReader::new(guard.stdout.take().context("output of the guard")?).read_line(&mut line)?;
    if line.trim() != "ready" {
        let status = guard.wait()?;
        let output = std::fs::read_to_string(&log_path).unwrap_or_default();
        bail!(
            "the cluster did not start ({status}); logs are in {}\n{}",
            settings.logs.display(),
            output.trim()
        );
    }
    Ok(guard)
}

/// Waits until the cluster in a state directory is ready, and returns its settings. Returns none if no cluster is
/// running.
///
/// # Errors
/// When the cluster does not become ready, or stops in the meantime.
pub async fn wait_running(directory: &Path) -> Result<Option<Settings>> {
    tools::check()?;
    let state = State::new(directory)?;
    if !is_locked(&state)? {
        return Ok(None);
    }
    let ready = async {
        // If another process has just started the cluster, these files do not exist yet.
        let begun = async || state.running().and_then(|_| Ok(Some(state.settings()?)));
        let settings = wait_until("the files of the cluster exist", UP_WITHIN, begun).await?;
        ready::wait(&state, &settings).await?;
        Ok(Some(settings))
    };
    tokio::select! {
        result = tokio::time::timeout(UP_WITHIN, ready) => {
            result.with_context(|| format!("the running cluster is not ready within {UP_WITHIN:?}"))?
        }
        result = ended(&state) => {
            result?;
            bail!("the cluster in {} stopped before it was ready", directory.display())
        }
    }
}

async fn ended(state: &State) -> Result<()> {
    while is_locked(state)? {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    Ok(())
}

/// Stops a cluster and removes its files, even if its guard was killed. Returns whether there was a cluster.
///
/// # Errors
/// When the cluster does not stop, or the machine cannot be restored.
pub fn down(directory: &Path) -> Result<bool> {
    let state = State::new(directory)?;
    let began = Instant::now();
    let was_there = state.directory().exists();
    loop {
        if let Some(lock) = try_lock(&state)? {
            // Without a guard, the kernel has killed all processes of the cluster. Only files and settings can be left.
            cleanup::clean(&state)?;
            let _ = std::fs::remove_file(format!("{}.lock", state.directory().display()));
            drop(lock);
            return Ok(was_there);
        }
        if let Ok(running) = state.running() {
            let pid =
                i32::try_from(running.guard_pid).ok().and_then(Pid::from_raw).context("pid of the guard")?;
            // Fails if the guard has just exited.
            let _ = kill_process(pid, Signal::TERM);
        }
        ensure!(
            began.elapsed() < Duration::from_secs(90),
            "the cluster in {} does not stop",
            directory.display()
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}
