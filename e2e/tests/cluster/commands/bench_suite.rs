//! `dtkv bench suite`, which starts nodes of its own and must leave nothing behind.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{host, run_program_with};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(50);

/// The command lines of all processes that mention a directory.
fn processes_on(directory: &Path) -> Result<Vec<String>> {
    let path = directory.display().to_string();
    let lines = std::fs::read_dir("/proc")?
        .flatten()
        .filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok())
        .map(|line| String::from_utf8_lossy(&line).replace('\0', " "));
    Ok(lines.filter(|line| line.contains(&path)).collect())
}

fn ensure_nothing_is_left(directory: &Path) -> Result<()> {
    let processes = processes_on(directory)?;
    ensure!(processes.is_empty(), "still running: {processes:?}");
    let files: Vec<_> = std::fs::read_dir(directory)?.flatten().map(|entry| entry.path()).collect();
    ensure!(files.is_empty(), "still there: {files:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suite_compares_two_programs_and_leaves_nothing() -> Result<()> {
    host::needs("separate nodes and optimized programs");
    let directory = tempfile::tempdir()?;
    let node = host::program("dtkv-node")?.display().to_string();
    let options = "--only put 1-group --rounds 2 -d 300ms -w 100ms -q -o json";
    let line = ["bench", "suite", "--node", &node, "--against", &node];
    let line: Vec<&str> = line.into_iter().chain(options.split(' ')).collect();
    let place = [("TMPDIR", directory.path())];
    let output = run_program_with(&host::program("dtkv")?, &line, "", WITHIN, &place).await?;
    // All programs come from one build. Unless it is optimized, dtkv warns about itself, and once about each node
    // program.
    let warnings = output.stderr.matches("dtkv-node is not optimized").count();
    ensure!(warnings == 2 * output.stderr.matches("dtkv is not optimized").count(), "{output:?}");
    let report: Value = serde_json::from_str(&output.success()?)?;
    let loads = report["loads"].as_array().context("no loads")?;
    let names: Vec<_> = loads.iter().filter_map(|load| load["name"].as_str()).collect();
    ensure!(names == ["1-group", "put"], "{report}");
    for figures in loads.iter().flat_map(|load| [&load["node"], &load["against"]]) {
        ensure!(figures["runs"].as_array().is_some_and(|runs| runs.len() == 2), "{report}");
        for name in [
            "ops_per_second",
            "p50_us",
            "p99_us",
            "max_us",
            "messages_per_op",
            "wakes_per_op",
            "puts_per_entry",
        ] {
            ensure!(figures[name].as_f64().is_some_and(|figure| figure > 0.0), "{name} of {report}");
        }
        ensure!(figures["node_cpu_cores"].is_number() && figures["failed"] == 0, "{report}");
    }
    ensure!(loads.iter().all(|load| load["ratio"]["ops_per_second"].is_number()), "{report}");
    ensure_nothing_is_left(directory.path())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_suite_leaves_nothing() -> Result<()> {
    host::needs("separate nodes and optimized programs");
    let directory = tempfile::tempdir()?;
    let node = host::program("dtkv-node")?;
    let mut command = tokio::process::Command::new(host::program("dtkv")?);
    command.args(["bench", "suite", "-q", "-d", "1h", "--node"]);
    command.arg(node).env("TMPDIR", directory.path()).kill_on_drop(true);
    let mut suite = command.spawn()?;
    wait_until("the nodes of the suite", WITHIN, async || {
        let processes = processes_on(directory.path())?;
        Ok(if processes.is_empty() { Err("none") } else { Ok(()) })
    })
    .await?;
    let process = suite.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    kill_process(process.context("it has ended")?, Signal::INT)?;
    let status = tokio::time::timeout(WITHIN, suite.wait()).await.context("it goes on")??;
    ensure!(status.code() == Some(130), "{status}");
    ensure_nothing_is_left(directory.path())
}
