//! Runs the commands in the tour of the command line, the pages about numbered groups and HTTP, and the first steps of
//! the README, and checks their output.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, run_program, run_program_with};
use std::path::Path;
use std::time::Duration;

const README: &str = include_str!("../../../../README.md");
const TOUR: &str = include_str!("../../../../client/docs/command-line.md");
const GROUPS: &str = include_str!("../../../../client/docs/groups.md");
const HTTP: &str = include_str!("../../../../client/docs/http.md");
const WITHIN: Duration = Duration::from_secs(120);
/// Prompt before each command on the page.
const MARK: &str = "@@ next @@";

/// The content of all code blocks that show output, as one text.
pub fn console(page: &str) -> String {
    let blocks = page.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.collect()
}

/// The commands and their expected output.
pub fn steps(console: &str) -> Vec<(String, String)> {
    let mut steps: Vec<(String, String)> = Vec::new();
    for line in console.lines() {
        match (line.strip_prefix("$ "), steps.last_mut()) {
            (Some(command), _) => steps.push((command.to_owned(), String::new())),
            (None, Some((_, output))) => output.extend([line, "\n"]),
            (None, None) => {}
        }
    }
    steps
}

/// Replaces everything that differs between runs: numbers, times, ids, and the width of columns.
pub fn constant(text: &str) -> String {
    let word = |word: &str| match word {
        // The first second of a time is shown in ms.
        "ms" => "s".to_owned(),
        word => Vec::from_iter(word.chars())
            .chunk_by(|a, b| a.is_ascii_hexdigit() == b.is_ascii_hexdigit())
            .map(masked)
            .collect(),
    };
    let line = |line: &str| line.split_whitespace().map(word).collect::<Vec<_>>().join(" ");
    text.lines().map(line).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Masks an id, or the numbers in other text.
fn masked(run: &[char]) -> String {
    let is_id = run.len() >= 10 && run[0].is_ascii_hexdigit();
    let mut run = Vec::from_iter(run.iter().map(|c| if is_id || c.is_ascii_digit() { '#' } else { *c }));
    run.dedup_by(|a, b| *a == '#' && *b == '#');
    run.into_iter().collect()
}

#[tokio::test]
async fn the_tour_prints_what_it_says() -> Result<()> {
    let options = ClusterOptions::new(3, 8).in_plaintext();
    let cluster = Cluster::start("tour", "the tour starts with a new cluster", options).await?;
    cluster.dtkv(&["keyspace", "create", "config"]).await?.success()?;
    prints_what_it_says(&[TOUR, GROUPS].concat(), &cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn the_page_about_http_prints_what_it_says() -> Result<()> {
    // curl notices that its reader has ended only when it has more to write.
    let options = ClusterOptions::new(1, 1).in_plaintext().with("watch.progress_interval_ms", 500);
    let cluster = Cluster::start("http-page", "the page starts with a new cluster", options).await?;
    cluster.dtkv(&["keyspace", "create", "config"]).await?.success()?;
    prints_what_it_says(HTTP, &cluster).await?;
    cluster.finish()
}

pub async fn prints_what_it_says(page: &str, cluster: &Cluster) -> Result<()> {
    let directory = tempfile::tempdir()?;
    cluster.wait_for_labels().await?;
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
    let steps = steps(&console(page).replace("my-host", host.trim()));
    ensure!(steps.len() > 15, "only {} commands were found", steps.len());
    let programs = host::program("dtkv")?;
    let programs = programs.parent().context("programs are in a directory")?.display().to_string();
    let mut script = format!(
        "exec 2>&1\ncd '{}'\nexport PATH='{programs}':$PATH no_proxy='*'\n",
        directory.path().display()
    );
    for (command, _) in &steps {
        script.push_str(&format!("echo '{MARK}'\n{command}\n"));
    }
    // The page contains the address of the first node, which has other ports in this test.
    let script = script.replace("127.0.0.1:9332", &cluster.endpoints()[0]);
    let output = run_program_with(Path::new("bash"), &["-s"], &script, WITHIN, &[]).await?;
    let printed: Vec<&str> = output.stdout.split(&format!("{MARK}\n")).skip(1).collect();
    ensure!(
        printed.len() == steps.len(),
        "{} of {} commands ran:\n{}",
        printed.len(),
        steps.len(),
        output.stdout
    );
    for ((command, expected), printed) in steps.iter().zip(printed) {
        ensure!(
            constant(expected) == constant(printed),
            "{command}\nthe page says:\n{expected}\nit prints:\n{printed}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn the_first_steps_of_the_readme_work() -> Result<()> {
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let cluster = Cluster::start("first-steps", "the README starts with a new cluster", options).await?;
    cluster.dtkv(&["keyspace", "create", "config", "--history", "30d"]).await?.success()?;
    let typed = console(README);
    ensure!(typed.lines().count() > 3, "the README has no first steps");
    let endpoints = cluster.endpoints().join(",");
    let arguments = ["-e", &endpoints, "-K", "config", "shell"];
    let printed = run_program(&host::program("dtkv")?, &arguments, &typed).await?.success()?;
    for expected in ["user.alice created", "hello", "reason: she has left", "only one at a time", "carts"] {
        ensure!(printed.contains(expected), "no {expected:?} in\n{printed}");
    }
    let curl = README.lines().find(|line| line.starts_with("curl ")).context("no line with curl")?;
    let curl = curl.replace("127.0.0.1:9332", &endpoints);
    let printed =
        run_program(Path::new("bash"), &["-s"], &format!("no_proxy='*' {curl}")).await?.success()?;
    ensure!(printed == "bye", "{printed}");
    let rollback = README.split('`').find(|code| code.starts_with("rollback ")).context("no rollback")?;
    let typed = format!("{rollback} --yes\nget user.alice\n");
    let printed = run_program(&host::program("dtkv")?, &arguments, &typed).await?.success()?;
    ensure!(printed.contains("1 changed") && printed.trim_end().ends_with("hello"), "{printed}");
    cluster.finish()
}
