//! `dtkv run` with real processes.

use super::{User, signal};
use dtkv_checker::wait::eventually_blocking;
use nix::sys::signal::{SIGTERM, SIGUSR1, SIGWINCH};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};

/// A `dtkv` that runs until the test ends. Both of its outputs go to the file `log`.
pub struct Background(pub Child);

impl Background {
    pub fn start(user: &User, line: &[&str]) -> Background {
        let log = File::create(user.path("log")).unwrap();
        let mut command = user.bare(line);
        command.env("DTKV_ENDPOINTS", &user.fake.address).stdin(Stdio::null());
        Background(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
    }

    pub fn code(&mut self) -> Option<i32> {
        eventually_blocking("the end of dtkv", || self.0.try_wait().unwrap()).code()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The content of a file in the home directory; empty if there is none.
pub fn read(user: &User, name: &str) -> String {
    fs::read_to_string(user.path(name)).unwrap_or_default()
}

pub fn wait_for(user: &User, name: &str, text: &str) {
    eventually_blocking(&format!("{text:?} in {name}"), || {
        let found = read(user, name);
        if found.contains(text) { Ok(()) } else { Err((found, read(user, "log"))) }
    });
}

pub fn put(user: &User, key: &str, value: &[u8]) {
    assert_eq!(user.run_with_input(&["put", "-p", "--allow-empty", key, "-"], value).code, 0);
}

#[test]
fn keys_become_variables_byte_for_byte() {
    let user = User::new();
    put(&user, "base.db.url", b"old");
    put(&user, "base.log-level", b"$(touch hit) `touch hit`\nnext");
    put(&user, "base.a%2Eb", b"");
    put(&user, "site.db.url", b"\xffnew");
    let script =
        r#"printf '%s|' "$DB_URL" "$LOG_LEVEL" "${A_B-unset}" "$ONE" "${DTKV_FRONT-unset}" >out; exit 7"#;
    let line =
        ["run", "--env", "base", "--env", "site", "--key", "ONE=base.db.url", "--", "sh", "-c", script];
    let ran = user.run_with_input(&line, b"");
    assert_eq!(ran.code, 7, "{ran:?}");
    assert_eq!(fs::read(user.path("out")).unwrap(), b"\xffnew|$(touch hit) `touch hit`\nnext||old|unset|");
    assert!(!user.path("hit").exists());
    assert_eq!(user.done("run --env base --prefix my_ --keep-case -- printenv my_db_url"), "old\n");
    user.fails("run --env base -- /nowhere/at/all", 127, "cannot run");
    assert_eq!(user.run_with_input(&["run", "--env", "base", "--", "sh", "-c", "kill -9 $$"], b"").code, 137);
    let real_time = ["run", "--env", "base", "--", "sh", "-c", "kill -40 $$"];
    assert_eq!(user.run_with_input(&real_time, b"").code, 168);
}

#[test]
fn unusable_keys_are_named_and_the_command_is_not_run() {
    let user = User::new();
    put(&user, "twice.a.b", b"secret");
    put(&user, "twice.a-b", b"secret");
    put(&user, "loader.ld.preload", b"secret");
    put(&user, "path.path", b"/usr/bin:/bin:/secret");
    put(&user, "nul.a", b"secret\0");
    put(&user, "large.a", &b"secret".repeat(30_000));
    put(&user, "digit.0", b"secret");
    user.done("mkdir empty");
    for (source, wanted) in [
        ("--env twice", "both give the variable A_B"),
        ("--env loader --allow PATH", "--allow LD_PRELOAD"),
        ("--env path --keep-case", "--allow path"),
        ("--env nul", "nul.a has a NUL byte"),
        ("--env large", "128 KiB"),
        ("--env digit", "add --prefix"),
        ("--env empty", "no value below"),
        ("--env absent --wait 100ms", "absent does not exist"),
        ("--env nul.a", "--key NAME=nul.a"),
        ("--key A=nul", "is a directory"),
    ] {
        let ran = user.run(&format!("run {source} -- touch hit"));
        assert!(
            ran.code == 1 && ran.err.contains(wanted) && !ran.err.contains("secret"),
            "{source}: {ran:?}"
        );
    }
    assert!(!user.path("hit").exists());
    assert_eq!(user.done("run --env path --allow PATH -- printenv PATH"), "/usr/bin:/bin:/secret\n");
    assert_eq!(user.run_with_input(&["run", "--env", "", "--", "true"], b"").code, 2);
}

#[test]
fn command_restarts_only_for_other_valid_variables() {
    let user = User::new();
    // Its helper ignores SIGTERM.
    let script = "(trap '' TERM; exec sleep 1000) & echo $! >helper; echo $A >>starts; wait";
    let line = ["run", "--key", "A=a", "--wait", "1m", "--grace", "100ms", "--", "sh", "-c", script];
    let mut run = Background::start(&user, &line);
    wait_for(&user, "log", "waiting: the key a does not exist");
    put(&user, "a", b"one");
    wait_for(&user, "starts", "one\n");
    let helper = Path::new("/proc").join(read(&user, "helper").trim());
    put(&user, "a", b"\0");
    wait_for(&user, "log", "the command keeps its variables");
    put(&user, "a", b"one");
    wait_for(&user, "log", "follow the keys again");
    assert!(helper.exists());
    put(&user, "a", b"two");
    wait_for(&user, "starts", "two\n");
    assert!(!helper.exists(), "the helper of the first command is still running");
    let helper = Path::new("/proc").join(read(&user, "helper").trim());
    signal(&run.0, SIGTERM);
    assert_eq!(
        (run.code(), read(&user, "starts").as_str(), helper.exists()),
        (Some(143), "one\ntwo\n", false)
    );
    assert!(!read(&user, "log").contains("two"));
}

#[test]
fn signals_and_changes_reach_the_command_and_it_ends_with_dtkv() {
    let user = User::new();
    put(&user, "a", b"one");
    let script = "for s in USR1 USR2 WINCH; do trap \"echo $s $A >>notes\" $s; done; echo $$ >id; \
                  while :; do sleep 0.02; done";
    let mut run =
        Background::start(&user, &["run", "--key", "A=a", "--on-change", "usr2", "--", "sh", "-c", script]);
    wait_for(&user, "id", "\n");
    signal(&run.0, SIGUSR1);
    wait_for(&user, "notes", "USR1 one");
    signal(&run.0, SIGWINCH);
    wait_for(&user, "notes", "WINCH one");
    put(&user, "a", b"two");
    wait_for(&user, "notes", "USR2 one");
    run.0.kill().unwrap();
    eventually_blocking("the end of the command", || {
        !Path::new("/proc").join(read(&user, "id").trim()).exists()
    });
}

#[test]
fn signal_during_a_restart_ends_it() {
    let user = User::new();
    put(&user, "a", b"one");
    let script = "trap 'echo stopping >>notes' QUIT; echo $A >>notes; until test -e stop; do sleep 0.02; done; \
                  sleep 0.3; exit 5";
    let line = ["run", "--key", "A=a", "--stop-signal", "QUIT", "--grace", "1m", "--", "sh", "-c", script];
    let mut run = Background::start(&user, &line);
    wait_for(&user, "notes", "one");
    put(&user, "a", b"two");
    wait_for(&user, "notes", "stopping");
    signal(&run.0, SIGTERM);
    fs::write(user.path("stop"), "").unwrap();
    assert_eq!((run.code(), read(&user, "notes").as_str()), (Some(5), "one\nstopping\n"));
}

#[test]
fn interrupt_from_a_terminal_during_a_restart_ends_it() {
    let user = User::new();
    put(&user, "app.a", b"1");
    let script = "trap \"echo stopping >$HOME/state\" TERM; trap \"sleep 0.5; exit 7\" INT; echo $A >>$HOME/starts; \
                  while :; do sleep 0.02; done";
    let mut terminal =
        user.in_terminal(&format!("exec {} run --env app -- sh -c '{script}'", env!("CARGO_BIN_EXE_dtkv")));
    wait_for(&user, "starts", "1");
    put(&user, "app.a", b"2");
    wait_for(&user, "state", "stopping");
    terminal.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
    let status = eventually_blocking("the end of dtkv", || terminal.try_wait().unwrap());
    assert_eq!((status.code(), read(&user, "starts").as_str()), (Some(7), "1\n"));
}

#[test]
fn an_optional_directory_may_be_missing_and_overrides_in_its_place() {
    let user = User::new();
    put(&user, "base.a", b"base");
    user.done("run --optional-env site -- true");
    user.fails("run --optional-env base.a -- true", 1, "not a directory");
    let script = "echo $A >>starts; exec sleep 1000";
    let _run = Background::start(
        &user,
        &["run", "--env", "base", "--optional-env", "site", "--", "sh", "-c", script],
    );
    wait_for(&user, "starts", "base\n");
    put(&user, "site.a", b"site");
    wait_for(&user, "starts", "base\nsite\n");
    assert_eq!(user.done("run --optional-env site --env base -- printenv A"), "base\n");
}

#[test]
fn rare_and_real_time_signals_reach_the_command() {
    let user = User::new();
    put(&user, "a", b"one");
    let script = "for s in TTIN TTOU CONT PWR ABRT RTMIN+3 RTMAX RTMIN; do trap \"echo $s. >>notes\" $s; done; \
                  echo ready >notes; while :; do sleep 0.02; done";
    let line = ["run", "--key", "A=a", "--on-change", "RTMIN", "--", "/bin/bash", "-c", script];
    let run = Background::start(&user, &line);
    wait_for(&user, "notes", "ready");
    for name in ["TTIN", "TTOU", "CONT", "PWR", "ABRT", "RTMIN+3", "RTMAX"] {
        let kill = format!("kill -s {name} {}", run.0.id());
        assert!(std::process::Command::new("bash").args(["-c", &kill]).status().unwrap().success());
        wait_for(&user, "notes", &format!("{name}."));
    }
    put(&user, "a", b"two");
    wait_for(&user, "notes", "RTMIN.");
}

#[test]
fn a_job_in_the_background_stops_when_it_uses_the_terminal() {
    for (number, command) in [(149, "head -1"), (150, "sh -c 'echo a; head -1'")] {
        let user = User::new();
        put(&user, "a", b"one");
        // The note about --reason is a line that dtkv itself writes from the background.
        let script = format!(
            "cd; set -m; stty tostop; {} run --key A=a --reason r -- {command} & wait $!; echo $? >state; \
             fg; echo $? >>state",
            env!("CARGO_BIN_EXE_dtkv")
        );
        fs::write(user.path("script"), script).unwrap();
        let mut terminal = user.in_terminal("exec bash $HOME/script");
        wait_for(&user, "state", &format!("{number}\n"));
        terminal.stdin.as_mut().unwrap().write_all(b"typed\n").unwrap();
        wait_for(&user, "state", &format!("{number}\n0\n"));
        terminal.wait().unwrap();
    }
}
