//! `dtkv run` starts from its fallback file during an outage.

use super::User;
use super::run::{Background, put, read, wait_for};
use dtkv_checker::wait::eventually_blocking;
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::{Act, failure};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

const RUN: &str = "run --timeout 1s --fallback-file last --env app";

/// A user whose fallback file has `A=first`.
fn prepared() -> User {
    let user = User::new();
    put(&user, "app.a", b"first");
    assert_eq!(user.done("run --fallback-file last --env app -- printenv A"), "first\n");
    user
}

#[test]
fn a_command_starts_from_the_file_and_then_follows_the_store() {
    let user = prepared();
    assert_eq!(user.path("last").metadata().unwrap().mode() & 0o777, 0o600);
    put(&user, "app.a", b"second");
    user.fake.script(|_| Act::Fail(failure(Reason::Stopping)));
    let mut line: Vec<&str> = RUN.split(' ').collect();
    line.extend(["--fallback-max-age", "1h", "--", "sh", "-c", "echo $A >>seen; exec sleep 1000"]);
    let _run = Background::start(&user, &line);
    wait_for(&user, "seen", "first");
    wait_for(&user, "log", "starting from the fallback file last, which was last current");
    let before = read(&user, "last");
    user.fake.serve();
    wait_for(&user, "seen", "first\nsecond");
    eventually_blocking("a new fallback file", || read(&user, "last") != before);
}

#[test]
fn unchanged_variables_are_confirmed() {
    let user = prepared();
    let mut line: Vec<&str> = RUN.split(' ').collect();
    line.extend(["--wait", "1m", "--fallback-max-age", "2s", "--", "sleep", "1000"]);
    let _run = Background::start(&user, &line);
    // The first read and the start of the watch cause two of these.
    for _ in 0..3 {
        let before = read(&user, "last");
        eventually_blocking("a new time in the file", || read(&user, "last") != before);
    }
}

#[test]
fn a_refusal_is_no_outage() {
    let user = prepared();
    for (reason, code) in [(Reason::Unauthenticated, 3), (Reason::Forbidden, 1)] {
        user.fake.script(move |_| Act::Fail(failure(reason)));
        let ran = user.run("run --fallback-file last --env app -- printenv A");
        assert!(ran.code == code && ran.out.is_empty() && !ran.err.contains("fallback"), "{ran:?}");
    }
}

#[test]
fn a_file_that_does_not_fit_is_reported_and_not_used() {
    let mut user = prepared();
    user.fake.kill();
    let run = |options: &str| format!("run --timeout 100ms --fallback-file last {options} -- printenv A");
    assert_eq!(user.done(&run("--env app")), "first\n");
    user.fails(&run("--env other"), 3, "it is for other endpoints");
    user.fails(&run("--optional-env app"), 3, "it is for other endpoints");
    user.fails(&run("--env app -K other"), 3, "it is for other endpoints");
    user.fails(&run("--env app --fallback-max-age 1ms"), 3, "--fallback-max-age is 1 ms");
    fs::write(user.path("last"), read(&user, "last").replace("\"A\"", "\"B\"")).unwrap();
    user.fails(&run("--env app"), 3, "it is damaged");
    fs::set_permissions(user.path("last"), Permissions::from_mode(0o666)).unwrap();
    user.fails(&run("--env app"), 3, "another user");
    fs::remove_file(user.path("last")).unwrap();
    user.fails(&run("--env app"), 3, "does not exist yet");
}

#[test]
fn a_file_that_cannot_be_written_stops_no_command() {
    let user = prepared();
    fs::write(user.path("other"), "precious").unwrap();
    symlink("last", user.path("link")).unwrap();
    for (path, cause) in [
        ("no/last", "its directory does not exist"),
        ("other", "it has other content"),
        ("link", "not a regular file"),
    ] {
        let ran = user.run(&format!("run --fallback-file {path} --env app -- printenv A"));
        assert!(ran.out == "first\n" && ran.err.contains(cause), "{ran:?}");
    }
    assert!(read(&user, "other") == "precious" && user.path("link").is_symlink());
}
