//! `dtkv-node dev`, run as a program.

use dtkv_checker::ports::free_ports;
use dtkv_client::Client;
use dtkv_client::admin::Catalog;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::Keyspace;
use rustix::process::{Pid, Signal, kill_process};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

const PROGRAM: &str = env!("CARGO_BIN_EXE_dtkv-node");
const PATIENCE: Duration = Duration::from_secs(60);

/// A running cluster of one node without numbered groups.
struct Dev {
    process: Child,
    /// What it printed until it was ready. Then the pipe was closed, which must not disturb it.
    output: String,
    client: Client,
}

impl Dev {
    async fn start(data: &Path, port: u16) -> Dev {
        Dev::start_with(Command::new(PROGRAM), data, port, &[]).await
    }

    async fn start_with(mut command: Command, data: &Path, port: u16, options: &[&str]) -> Dev {
        command.args(["dev", "--nodes", "1", "--groups", "0", "--port", &port.to_string(), "--data"]);
        command.arg(data).args(options).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().expect("started");
        let mut stdout = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let mut output = String::new();
        while !output.contains("Ctrl-C stops the cluster") {
            let Ok(Ok(Some(line))) = timeout(PATIENCE, stdout.next_line()).await else {
                panic!("the cluster did not become ready:\n{output}");
            };
            output.extend([&line, "\n"]);
        }
        let builder = Client::builder().without_credentials().request_timeout(PATIENCE);
        let client = builder.connect([format!("127.0.0.1:{}", port + 1)]).await.expect("connected");
        Dev { process, output, client }
    }

    fn signal(&self, signal: Signal) {
        let id = self.process.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("it runs");
        kill_process(id, signal).expect("a signal");
    }

    async fn stop(mut self) {
        self.signal(Signal::TERM);
        let status = timeout(PATIENCE, self.process.wait()).await.expect("in time").expect("a status");
        assert!(status.success(), "{status}");
    }
}

/// The first of three free ports in a row.
fn first_port() -> u16 {
    let ports = free_ports(8).expect("free ports");
    ports.windows(3).find(|row| row[0] + 2 == row[2]).expect("three in a row")[0]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_numbered_groups_serves_its_keyspace_and_keeps_it() {
    let data = tempfile::tempdir().expect("a directory");
    let port = first_port();

    let dev = Dev::start(data.path(), port).await;
    assert!(dev.output.starts_with("Starting the keyspace config on 1 node;"), "{}", dev.output);
    for part in [", created\n", "\nKeyspace config is ready\n", "export DTKV_KEYSPACE=config\n"] {
        assert!(dev.output.contains(part), "no {part:?} in\n{}", dev.output);
    }
    assert_eq!(dev.output.contains("not optimized"), cfg!(debug_assertions), "{}", dev.output);
    assert!(dev.client.admin().groups().await.expect("an answer").groups.is_empty());
    dev.client.keyspace("config").put("hello", "world").await.expect("written");
    // The entry of an earlier release.
    let catalog = Catalog::open(&dev.client.admin()).await.expect("a catalog");
    let earlier = catalog.entry("config").cloned().map(|entry| Keyspace { history: None, ..entry });
    catalog.swap(catalog.entry("config"), earlier.as_ref()).await.expect("written");
    catalog.publish().await;
    dev.stop().await;

    let dev = Dev::start(data.path(), port).await;
    assert!(dev.client.admin().keyspaces(true).await.expect("a list").keyspaces[0].keeps_history());
    let history = dev.client.keyspace("config").history("hello", HistoryOptions::default()).await;
    assert_eq!(history.expect("a history").changes.len(), 1);
    assert!(dev.output.contains(", restarted\n"), "{}", dev.output);
    let node = dev.client.keyspace("config").get("hello").await.expect("an answer").expect("the key");
    assert_eq!(node.value.as_deref(), Some(&b"world"[..]));
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_tunes_its_allocator_keeps_its_name_and_the_variables_of_the_user() {
    let home = tempfile::tempdir().expect("a directory");
    let link = home.path().join("our-store");
    std::os::unix::fs::symlink(PROGRAM, &link).expect("a link");
    let mut command = Command::new(link);
    command.env_clear().env("MIMALLOC_PURGE_DELAY", "7");

    let dev = Dev::start_with(command, &home.path().join("our data"), first_port(), &[]).await;
    let id = dev.process.id().expect("it runs");
    let read = |file| std::fs::read_to_string(format!("/proc/{id}/{file}")).expect("readable");
    assert_eq!(read("comm"), "our-store\n");
    let environment = read("environ");
    let variables = Vec::from_iter(environment.split_terminator('\0'));
    assert!(variables.len() > 1 && variables.contains(&"MIMALLOC_PURGE_DELAY=7"), "{variables:?}");
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_outlives_a_hanging_log_reader_and_its_end() {
    let data = tempfile::tempdir().expect("a directory");
    let (reader, mut log) = UnixStream::pair().expect("a socket");
    log.set_nonblocking(true).expect("set");
    while log.write(&[b'\n'; 4096]).is_ok() {}
    log.set_nonblocking(false).expect("set");
    let mut command = Command::new(PROGRAM);
    command.stderr(OwnedFd::from(log));

    let dev = Dev::start_with(command, data.path(), first_port(), &["--log", "info"]).await;
    dev.client.keyspace("config").put("reader", "hangs").await.expect("written");
    drop(reader);
    dev.client.keyspace("config").put("reader", "is gone").await.expect("written");
    dev.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_reloads_a_node_and_does_not_end_it() {
    let data = tempfile::tempdir().expect("a directory");
    let port = first_port();
    let mut command = Command::new(PROGRAM);
    command.args(["run", "--id", "1", "--data"]).arg(data.path());
    for (option, port) in ["--peer", "--client", "--http"].into_iter().zip(port..) {
        command.args([option, &format!("127.0.0.1:{port}")]);
    }
    let mut node = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let pid = Pid::from_raw(node.id().expect("it runs").cast_signed()).expect("a process id");
    // The node handles signals before it opens its ports.
    let is_listening = || async { tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_ok() };
    dtkv_checker::wait::eventually("the peer port", is_listening).await;

    kill_process(pid, Signal::HUP).expect("signalled");
    let mut lines = BufReader::new(node.stderr.take().expect("a pipe")).lines();
    let reload =
        async { while !lines.next_line().await.expect("read").expect("the node runs").contains("SIGHUP") {} };
    timeout(PATIENCE, reload).await.expect("a reload");
    kill_process(pid, Signal::TERM).expect("signalled");
    assert!(timeout(PATIENCE, node.wait()).await.expect("it stops").expect("a status").success());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_line_before_an_exit_gets_out() {
    let output =
        Command::new(PROGRAM).args(["check-config", "/no/such/file"]).output().await.expect("it ran");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("/no/such/file"), "{said}");
}
