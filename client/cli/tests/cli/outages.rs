//! An object store that refuses connections from the first request on.

use crate::{User, finish};
use std::io::{BufRead, BufReader};
use std::process::Command;
use tokio::net::TcpSocket;

/// How many seconds the command announces that it will wait for this store.
fn announced(mut command: Command, store: &str) -> u64 {
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| !line.starts_with("waiting for the storage")).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(line.contains(&format!(" s more for {store}: Connection refused")), "{line}");
    line.strip_prefix("waiting up to ").unwrap().split(' ').next().unwrap().parse().unwrap()
}

#[test]
fn only_commands_that_run_unattended_wait_minutes_for_a_bucket_and_they_say_so() {
    let user = User::new();
    user.fake.settings().identity.backups = Some(Default::default());
    // The socket reserves the port, but does not listen.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let endpoint = format!("http://{}", socket.local_addr().unwrap());
    let backup = |line: &str, wait: &str| {
        let mut command = user.bare(&["backup", "--endpoint", &endpoint]);
        command.args(line.split(' ')).env("DTKV_ENDPOINTS", &user.fake.address).env("DTKV_BACKUP_WAIT", wait);
        command.envs([("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]);
        command
    };
    for (line, wait, expected) in [
        ("create s3://b", "", 270..=300),
        ("prune s3://b --keep-last 1", "", 270..=300),
        ("prune s3://b --keep-last 1 --dry-run", "", 0..=5),
        ("ls s3://b", "", 0..=5),
        ("restore s3://b/latest --if-exists", "", 0..=5),
        ("restore s3://b/latest", "10m", 570..=600),
    ] {
        let seconds = announced(backup(line, wait), &format!("s3://b at {endpoint}"));
        assert!(expected.contains(&seconds), "{line}: {seconds} s");
    }
    for (wait, code, words) in
        [("0s", 3, "check bucket, endpoint"), ("soon", 2, "DTKV_BACKUP_WAIT: use a number")]
    {
        let ran = finish(backup("create s3://b", wait), b"");
        assert!(ran.code == code && ran.err.contains(words), "{ran:?}");
    }
}
