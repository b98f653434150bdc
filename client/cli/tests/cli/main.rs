//! Runs the `dtkv` program as users do, against a fake node.

#![allow(clippy::unwrap_used)]

mod admin;
mod bench;
mod certificates;
mod credentials;
mod fake;
mod integrity;
mod keys;
mod lock;
mod owners;
mod settings;
mod texts;

use fake::Fake;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Write;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// A fake node, and a home directory.
struct World {
    fake: Fake,
    home: tempfile::TempDir,
}

/// The exit code and outputs of a command.
#[derive(Debug)]
struct Left {
    code: i32,
    out: String,
    err: String,
}

impl Left {
    fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }
}

impl World {
    fn new() -> World {
        World { fake: Fake::start(), home: tempfile::tempdir().unwrap() }
    }

    /// The program in the home directory, with no other environment.
    fn bare(&self, line: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_dtkv"));
        command.args(line).env_clear().env("HOME", self.home.path()).current_dir(self.home.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run_with_input(&self, line: &[&str], input: &[u8]) -> Left {
        let mut command = self.bare(line);
        command.env("DTKV_ENDPOINTS", self.fake.address());
        left(command, input)
    }

    /// Runs a line, split at blanks.
    fn run(&self, line: &str) -> Left {
        let words: Vec<&str> = line.split_whitespace().collect();
        self.run_with_input(&words, b"")
    }

    /// As [`World::run`], for commands that must succeed. Returns the standard output.
    fn done(&self, line: &str) -> String {
        let left = self.run(line);
        assert_eq!(left.code, 0, "{line}: {left:?}");
        left.out
    }

    /// As [`World::run`], for commands that must fail with this exit code and text.
    fn fails(&self, line: &str, code: i32, text: &str) {
        let left = self.run(line);
        assert!(left.code == code && left.err.contains(text), "{line}: {left:?}");
    }

    /// A path in the home directory.
    fn path(&self, name: &str) -> std::path::PathBuf {
        self.home.path().join(name)
    }
}

fn left(mut command: Command, input: &[u8]) -> Left {
    let mut child = command.spawn().unwrap();
    // A program that reads no input may have ended already.
    let _ = child.stdin.take().unwrap().write_all(input);
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Left { code: status.code().unwrap(), out: text(&stdout), err: text(&stderr) }
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id() as i32), signal).unwrap();
}

fn wait_for(mut what: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !what() {
        assert!(begun.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(10));
    }
}
