//! A cluster for a measurement: three nodes in one process, with temporary data.

use super::program::Program;
use crate::commands::bench::nodes::Nodes;
use dtkv_cli::error::CommandError;
use rand::RngExt as _;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const NODES: u16 = 3;
/// `dtkv-node dev` gives each node this many consecutive ports: for peers, clients and HTTP.
const PORTS_OF_NODE: u16 = 3;
/// The distance between the first ports of two consecutive nodes.
const PORT_DISTANCE: u16 = 10;
/// The range to search for free ports: below the ephemeral ports.
const PORTS: std::ops::Range<u16> = 10_000..20_000;
const READY_TIMEOUT: Duration = Duration::from_secs(300);
/// `dtkv-node dev` exits if some groups have no leader after this time, which can happen with many groups on a busy
/// machine. When restarted, it resumes where it stopped.
const GIVES_UP_AFTER: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Files with the standard output and standard error of the program.
const OUTPUT: &str = "output";
const ERRORS: &str = "errors";
/// The number of lines from these files that an error message shows.
const LINES_MAX: usize = 10;

/// A running `dtkv-node dev`. Dropping this kills the process, and then removes its data.
pub struct Cluster {
    command: Command,
    process: Child,
    directory: TempDir,
    first_port: u16,
}

impl Cluster {
    /// Starts the nodes, and waits until all groups have a leader.
    pub async fn start(program: &Program, groups: u32, port: Option<u16>) -> Result<Cluster, CommandError> {
        let first_port = first_port(port)?;
        let directory = tempfile::Builder::new().prefix("dtkv-bench-").tempdir().map_err(no_data)?;
        let file = |name| File::create(directory.path().join(name)).map_err(no_data);
        let mut command = Command::new(&program.path);
        command.args(["dev", "--nodes", &NODES.to_string(), "--groups", &groups.to_string()]);
        command.args(["--port", &first_port.to_string(), "--data"]).arg(directory.path().join("data"));
        command.stdin(Stdio::null()).stdout(file(OUTPUT)?).stderr(file(ERRORS)?);
        let process = spawn(&mut command)?;
        let mut cluster = Cluster { command, process, directory, first_port };
        cluster.ready().await?;
        Ok(cluster)
    }

    async fn ready(&mut self) -> Result<(), CommandError> {
        let begun = Instant::now();
        let mut started = begun;
        // The program announces the addresses when it has created all groups and distributed their leaders.
        let last = self.endpoints().pop().unwrap_or_default();
        while !self.text(OUTPUT).contains(&format!("clients {last}")) {
            if let Some(error) = self.failure() {
                if started.elapsed() < GIVES_UP_AFTER {
                    return Err(error);
                }
                self.process = spawn(&mut self.command)?;
                started = Instant::now();
            }
            if begun.elapsed() > READY_TIMEOUT {
                let limit = READY_TIMEOUT.as_secs();
                return Err(self.error(&format!("has not created its groups within {limit} s")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Completes when the process ends by itself.
    pub async fn ended(&mut self) -> CommandError {
        loop {
            if let Some(error) = self.failure() {
                return error;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The error if the process has exited or cannot be polled; `None` while it runs.
    fn failure(&mut self) -> Option<CommandError> {
        match self.process.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(self.error(&format!("has ended by itself ({status})"))),
            Err(error) => Some(CommandError::from(error)),
        }
    }

    fn error(&self, what: &str) -> CommandError {
        let program = self.command.get_program().display();
        let errors = self.text(ERRORS);
        let text = if errors.trim().is_empty() { self.text(OUTPUT) } else { errors };
        CommandError::failed(format!("{program} {what}\n{}", end_of(&text)))
    }

    /// The program's standard output or standard error so far.
    fn text(&self, file: &str) -> String {
        let bytes = std::fs::read(self.directory.path().join(file)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Client addresses of the nodes.
    pub fn endpoints(&self) -> Vec<String> {
        let address =
            |node| format!("{}:{}", Ipv4Addr::LOCALHOST, self.first_port + PORT_DISTANCE * node + 1);
        (0..NODES).map(address).collect()
    }

    pub fn nodes(&self) -> Nodes {
        let monitor = |node| (Ipv4Addr::LOCALHOST, self.first_port + PORT_DISTANCE * node + 2).into();
        Nodes { process: self.process.id(), monitors: (0..NODES).map(monitor).collect() }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The data is discarded, so the nodes need no clean shutdown. Both calls fail only if the process has
        // ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn spawn(command: &mut Command) -> Result<Child, CommandError> {
    let started = command.spawn();
    started.map_err(|e| CommandError::failed(format!("cannot run {}: {e}", command.get_program().display())))
}

fn no_data(error: std::io::Error) -> CommandError {
    let place = std::env::temp_dir();
    CommandError::failed(format!(
        "cannot write to {}: {error}; name another directory with TMPDIR",
        place.display()
    ))
}

fn end_of(output: &str) -> String {
    let lines: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    match lines.as_slice() {
        [] => "It printed nothing.".into(),
        all => {
            format!("The end of its output:\n  {}", all[all.len().saturating_sub(LINES_MAX)..].join("\n  "))
        }
    }
}

/// The given port, or a random one. Checks that all ports of the nodes are free.
fn first_port(given: Option<u16>) -> Result<u16, CommandError> {
    const ATTEMPTS: usize = 100;
    if let Some(first) = given {
        return match port_in_use(first) {
            Some(port) => Err(CommandError::failed(format!(
                "port {port} is in use; choose another --port, or omit it to have free ones found"
            ))),
            None => Ok(first),
        };
    }
    let mut random = std::iter::repeat_with(|| rand::rng().random_range(PORTS)).take(ATTEMPTS);
    random.find(|&first| port_in_use(first).is_none()).ok_or_else(|| {
        CommandError::failed(format!(
            "found no free ports from {} to {}; name some with --port",
            PORTS.start, PORTS.end
        ))
    })
}

fn port_in_use(first: u16) -> Option<u16> {
    let mut ports =
        (0..NODES).flat_map(|node| (0..PORTS_OF_NODE).map(move |port| first + PORT_DISTANCE * node + port));
    ports.find(|&port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_end_of_the_output() {
        let lines: String = (1..=20).map(|n| format!("line {n}\n\n")).collect();
        let end = end_of(&lines);
        assert!(end.starts_with("The end of its output:\n  line 11\n") && end.ends_with("line 20"), "{end}");
        assert_eq!(end_of("\n"), "It printed nothing.");
    }

    #[test]
    fn ports_in_use_are_named() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = first_port(Some(port)).unwrap_err();
        assert!(error.message.starts_with(&format!("port {port} is in use")), "{error}");
    }
}
