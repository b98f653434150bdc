//! `dtkv lock` with real processes.

use super::owners::OWNER;
use super::{User, finish, signal};
use dtkv_checker::wait::eventually_blocking;
use nix::sys::signal::{SIGALRM, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, kill};
use nix::unistd::Pid;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

#[test]
fn command_runs_under_the_lock_and_its_exit_code_is_returned() {
    let user = User::new();
    let script = "test \"$DTKV_GUARD\" = \"l:$DTKV_FENCING_TOKEN\" && test $DTKV_LOCK = l && exit 7";
    let ran = user.run_with_input(&["lock", "l", "--", "sh", "-c", script], b"");
    assert_eq!(ran.code, 7, "{ran:?}");
    assert_eq!(user.world.owners.lock().queue_len(1, "l"), 0, "it was released");
    assert_eq!(user.run("lock l -- true").code, 0);
    assert_eq!(user.run("lock l -- /nowhere/at/all").code, 127);
    assert_eq!(user.run("lock l -- /").code, 126);
    assert_eq!(user.run_with_input(&["lock", "l", "--", "sh", "-c", "kill -9 $$"], b"").code, 137);
    assert_eq!(user.run("lock l").code, 2);
}

#[test]
fn command_uses_the_group_of_the_lock_instead_of_an_inherited_keyspace() {
    let user = User::new();
    let script = "echo ${DTKV_KEYSPACE-none} $DTKV_GROUP";
    let mut command = user.bare(&["-g", "2", "lock", "l", "--", "sh", "-c", script]);
    command.env("DTKV_ENDPOINTS", &user.fake.address).env("DTKV_KEYSPACE", "other");
    let ran = finish(command, b"");
    assert_eq!((ran.code, ran.out.as_str()), (0, "none 2\n"), "{ran:?}");
}

/// Starts `dtkv lock` with these arguments after the key, and waits until it holds the lock.
fn hold(user: &User, key: &str, words: &[&str]) -> Child {
    let mut command = Command::new("env");
    // Tests that run under nohup ignore SIGHUP, and so would the command.
    command.args(["--default-signal=HUP", env!("CARGO_BIN_EXE_dtkv"), "lock", key]).args(words);
    command.env_clear().env("HOME", user.home.path()).env("DTKV_ENDPOINTS", &user.fake.address);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn().unwrap();
    eventually_blocking("the grant", || user.world.owners.lock().token(1, key.as_bytes()) != 0);
    child
}

#[test]
fn lock_that_is_held_is_not_granted_in_time() {
    let user = User::new();
    let mut holder = hold(&user, "l", &["--", "sleep", "1000"]);
    let refused = user.run("lock l --wait 200ms -- touch /nowhere/never");
    assert!(refused.code == 124 && refused.err.contains("not granted"), "{refused:?}");
    signal(&holder, SIGTERM);
    assert_eq!(holder.wait().unwrap().code(), Some(143), "the command got the signal");
    assert_eq!(user.world.owners.lock().queue_len(1, "l"), 0);
}

#[test]
fn command_is_stopped_when_the_lock_is_lost() {
    let user = User::new();
    let deaf = "trap '' TERM; exec sleep 1000";
    let line = ["--hold", "1s", "--grace", "200ms", "--", "sh", "-c", deaf];
    let holder = hold(&user, "l", &line);
    user.world.owners.lock().steal(1, "l");
    let output = holder.wait_with_output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(123) && message.contains("was lost"), "{message}");
}

#[test]
fn runs_of_one_owner_exclude_each_other() {
    let user = User::new();
    let script = format!("test $DTKV_OWNER = {OWNER} && exec sleep 1000");
    let mut holder = hold(&user, "l", &["--owner", OWNER, "--", "sh", "-c", &script]);
    let refused = user.run(&format!("lock l --owner {OWNER} -- true"));
    assert_eq!(refused.code, 124, "{refused:?}");
    assert_eq!(user.world.owners.lock().queue_len(1, "l"), 1);
    assert_eq!(holder.try_wait().unwrap(), None, "the command runs");
    signal(&holder, SIGTERM);
    assert_eq!(holder.wait().unwrap().code(), Some(143));
}

#[test]
fn everything_that_a_command_has_started_ends_with_the_lock() {
    let user = User::new();
    let started = user.home.path().join("started");
    // One process whose parent has ended, and one whose parent waits for it.
    let script = "exec >/dev/null 2>&1; (sleep 1000 & echo $! >>$HOME/started); trap '' TERM; sleep 1000 & \
                  echo $! >>$HOME/started; wait; wait";
    let line = ["--hold", "1s", "--grace", "200ms", "--", "sh", "-c", script];
    let holder = hold(&user, "l", &line);
    let ids = || std::fs::read_to_string(&started).unwrap_or_default();
    eventually_blocking("both process ids", || ids().lines().count() == 2);
    user.world.owners.lock().steal(1, "l");
    let output = holder.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(123), "{output:?}");
    for id in ids().lines() {
        assert!(!std::path::Path::new("/proc").join(id).exists(), "{id} is still running");
    }
}

/// Reads the lines that the processes under a lock have written.
fn notes(user: &User) -> impl Fn() -> Vec<String> {
    let file = user.home.path().join("notes");
    move || std::fs::read_to_string(&file).unwrap_or_default().lines().map(String::from).collect()
}

fn is_running(id: &str) -> bool {
    Path::new("/proc").join(id).exists()
}

#[test]
fn signals_reach_the_command_and_the_lock_is_held_until_it_has_ended() {
    let user = User::new();
    let notes = notes(&user);
    let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];
    let script = "trap 'sleep 0.3; echo $DTKV_LOCK >>$HOME/notes; exit 9' HUP INT QUIT TERM USR1 USR2 ALRM; \
                  echo ready >>$HOME/notes; while :; do sleep 0.02; done";
    let start = |at: usize| {
        let key = format!("l{at}");
        (hold(&user, &key, &["--", "sh", "-c", script]), key)
    };
    let holders: Vec<(Child, String)> = (0..signals.len()).map(start).collect();
    eventually_blocking("the notes of the command", || notes().len() == signals.len());
    holders.iter().zip(signals).for_each(|((holder, _), which)| signal(holder, which));
    for (mut holder, key) in holders {
        eventually_blocking("the release", || user.world.owners.lock().queue_len(1, &key) == 0);
        assert!(notes().contains(&key), "{key} was free while its command was running");
        assert_eq!(holder.wait().unwrap().code(), Some(9));
    }
}

/// Starts two background processes that record their ids, one of them in a session of its own.
const BACKGROUND: &str = "exec >/dev/null 2>&1; note='echo $$ >>$HOME/notes; trap \"\" TERM; sleep 1000'; \
                          sh -c \"$note\" & setsid sh -c \"$note\" & wait";

#[test]
fn command_does_not_outlive_dtkv_lock_when_that_is_killed() {
    let user = User::new();
    let notes = notes(&user);
    let mut holder = hold(&user, "l", &["--grace", "100ms", "--", "sh", "-c", BACKGROUND]);
    eventually_blocking("the notes of the command", || notes().len() == 2);
    holder.kill().unwrap();
    holder.wait().unwrap();
    eventually_blocking("the release", || user.world.owners.lock().queue_len(1, "l") == 0);
    assert!(!notes().iter().any(|id| is_running(id)), "the lock was free while they were running");
}

#[test]
fn command_does_not_outlive_the_keeper_of_its_lock() {
    let user = User::new();
    let notes = notes(&user);
    let holder = hold(&user, "l", &["--", "sh", "-c", BACKGROUND]);
    eventually_blocking("the notes of the command", || notes().len() == 2);
    let children = format!("/proc/{0}/task/{0}/children", holder.id());
    let keeper = std::fs::read_to_string(children).unwrap().trim().parse().unwrap();
    kill(Pid::from_raw(keeper), SIGKILL).unwrap();
    let ran = holder.wait_with_output().unwrap();
    assert_eq!(ran.status.code(), Some(123), "{ran:?}");
    assert!(!notes().iter().any(|id| is_running(id)), "they are still running");
}

#[test]
fn lock_is_held_until_what_runs_in_the_background_has_ended() {
    let user = User::new();
    let notes = notes(&user);
    let script = "(sleep 0.3; echo done >>$HOME/notes) >/dev/null 2>&1 & exit 5";
    let ran = user.run_with_input(&["lock", "l", "--", "sh", "-c", script], b"");
    assert_eq!((ran.code, notes().len()), (5, 1), "{ran:?}");
}

#[test]
fn interrupt_from_a_terminal_reaches_the_command_once() {
    let user = User::new();
    let notes = notes(&user);
    let script = "trap \"echo interrupted >>\\$HOME/notes\" INT; echo ready >>$HOME/notes; \
                  until test -e $HOME/stop; do sleep 0.02; done; exit 7";
    let line = format!("exec {} lock l -- sh -c '{script}'", env!("CARGO_BIN_EXE_dtkv"));
    let mut terminal = user.in_terminal(&line);
    for lines in 1..=2 {
        eventually_blocking("the notes of the command", || notes().len() >= lines);
        terminal.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
    }
    eventually_blocking("the notes of the command", || notes().len() >= 3);
    std::fs::write(user.home.path().join("stop"), "").unwrap();
    assert_eq!(terminal.wait().unwrap().code(), Some(7));
    assert_eq!(notes(), ["ready", "interrupted", "interrupted"]);
}

#[test]
fn hang_up_of_a_terminal_reaches_the_command() {
    let user = User::new();
    let notes = notes(&user);
    let script = "echo ready >>$HOME/notes; exec sleep 1000";
    let line =
        format!("exec env --default-signal=HUP {} lock l -- sh -c '{script}'", env!("CARGO_BIN_EXE_dtkv"));
    let mut terminal = user.in_terminal(&line);
    eventually_blocking("the notes of the command", || !notes().is_empty());
    terminal.kill().unwrap();
    terminal.wait().unwrap();
    eventually_blocking("the release", || user.world.owners.lock().queue_len(1, "l") == 0);
}

#[test]
fn command_is_stopped_although_standard_error_is_closed_or_full() {
    for is_closed in [true, false] {
        let user = User::new();
        let notes = notes(&user);
        let script = "trap '' PIPE; echo $$ >>$HOME/notes; yes >&2; exec sleep 1000";
        let mut holder = hold(&user, "l", &["--hold", "1s", "--", "sh", "-c", script]);
        drop(holder.stderr.take_if(|_| is_closed));
        eventually_blocking("the notes of the command", || !notes().is_empty());
        user.world.owners.lock().steal(1, "l");
        eventually_blocking("the end of the command", || !is_running(&notes()[0]));
        assert_eq!(holder.wait().unwrap().code(), Some(123));
    }
}

#[test]
fn shell_runs_commands_under_a_lock() {
    let user = User::new();
    let script = b"use 2\nlock l -- sh -c 'echo $DTKV_GUARD $DTKV_OWNER'\nlock l -- false\n";
    let ran = user.run_with_input(&["shell", "--owner", OWNER], script);
    assert_eq!((ran.code, ran.out.trim_end()), (1, format!("l:1 {OWNER}").as_str()), "{ran:?}");
}
