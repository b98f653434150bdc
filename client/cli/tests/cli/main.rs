//! Runs the `dtkv` program as users do, against a fake node.

#![allow(clippy::unwrap_used)]

mod admin;
mod bench;
mod certificates;
mod credentials;
mod destroy;
mod fallback;
mod integrity;
mod keys;
mod lock;
mod mirror;
mod no_backup;
mod outages;
mod owners;
mod render;
mod run;
mod settings;
mod texts;
mod transfer;

use dtkv_fake_node::{FakeNode, World};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Write;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;

const CLUSTER_ID: &str = "cluster-of-tests";
const SETTINGS_FILE: &str = ".config/dtkv/config.toml";

/// A home directory whose settings name group 1, and a cluster with the groups 1 and 2 on one fake node.
struct User {
    world: Arc<World>,
    fake: FakeNode,
    home: tempfile::TempDir,
}

/// The exit code and outputs of a command.
#[derive(Debug)]
struct Finished {
    code: i32,
    out: String,
    err: String,
}

impl Finished {
    fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }
}

impl User {
    /// Runs a shell line in its own terminal, which receives the child's standard input.
    fn in_terminal(&self, line: &str) -> Child {
        let mut terminal = Command::new("script");
        terminal.args(["-qec", line, "/dev/null"]).env_clear().env("HOME", self.home.path());
        terminal.env("DTKV_ENDPOINTS", &self.fake.address).stdin(Stdio::piped()).stdout(Stdio::null());
        terminal.spawn().unwrap()
    }

    fn new() -> User {
        let (world, mut nodes) = World::start(1, 2);
        world.cluster_ids.lock().insert(1, CLUSTER_ID.into());
        let fake = nodes.remove(0);
        fake.settings().page_max = Some(3);
        let user = User { world, fake, home: tempfile::tempdir().unwrap() };
        std::fs::create_dir_all(user.path(".config/dtkv")).unwrap();
        std::fs::write(user.path(SETTINGS_FILE), "group = 1").unwrap();
        user
    }

    /// Starts another member of every group.
    fn start_node(&self, id: u64) -> FakeNode {
        let node = FakeNode::start(id, &self.world, 0);
        self.world.cluster_ids.lock().insert(id, CLUSTER_ID.into());
        self.world.add_member(id, &node.address);
        node
    }

    /// The program in the home directory, with no other environment.
    fn bare(&self, line: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_dtkv"));
        command.args(line).env_clear().env("HOME", self.home.path()).current_dir(self.home.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run_with_input(&self, line: &[&str], input: &[u8]) -> Finished {
        let mut command = self.bare(line);
        command.env("DTKV_ENDPOINTS", &self.fake.address);
        finish(command, input)
    }

    /// Runs a line, split at blanks.
    fn run(&self, line: &str) -> Finished {
        let words: Vec<&str> = line.split_whitespace().collect();
        self.run_with_input(&words, b"")
    }

    /// As [`User::run`], for commands that must succeed. Returns the standard output.
    fn done(&self, line: &str) -> String {
        let ran = self.run(line);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran.out
    }

    /// As [`User::run`], for commands that must fail with this exit code and text.
    fn fails(&self, line: &str, code: i32, text: &str) {
        let ran = self.run(line);
        assert!(ran.code == code && ran.err.contains(text), "{line}: {ran:?}");
    }

    /// A path in the home directory.
    fn path(&self, name: &str) -> std::path::PathBuf {
        self.home.path().join(name)
    }
}

fn finish(mut command: Command, input: &[u8]) -> Finished {
    let mut child = command.spawn().unwrap();
    // A program that reads no input may have ended already.
    let _ = child.stdin.take().unwrap().write_all(input);
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Finished { code: status.code().unwrap(), out: text(&stdout), err: text(&stderr) }
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id() as i32), signal).unwrap();
}
