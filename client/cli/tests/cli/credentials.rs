//! Commands that use credentials. The fake node is on loopback, so a token needs no TLS.

use super::owners::OWNER;
use super::run::{Background, wait_for};
use super::{User, finish, signal};
use dtkv_client::v1::TlsState;
use nix::sys::signal::SIGTERM;
use std::fs;

#[test]
fn an_owner_is_mapped_to_the_identity_but_an_id_is_not() {
    let user = User::new();
    user.done("token a a");
    user.done("token b b");
    let run = |who: &str, line: &str| {
        user.run(&format!("--credentials {who} --owner {OWNER} -o json {line}")).json()
    };
    let owner = run("a", "put k 1 --ttl 1h")["owner"].take();
    assert_ne!(owner, OWNER);
    assert_eq!(run("a", "keep-alive")["owner"], owner);
    assert_eq!(run("a", "owned")["nodes"][0]["owner"], owner);
    assert_eq!(run("b", "drop-owner")["count"], 0);
    assert_eq!(run("b", &format!("drop-owner {}", owner.as_str().unwrap()))["count"], 1);
}

#[test]
fn the_command_under_a_lock_gets_the_credentials_of_flag_or_file() {
    let user = User::new();
    user.done("token a a");
    user.done("token b etc/b");
    fs::write(user.path("etc/near.toml"), "credentials = 'b'").unwrap();
    fs::write(user.path("etc/home.toml"), "credentials = '~/a'").unwrap();
    let line = "-g 1 lock l -- printenv DTKV_CREDENTIALS";
    let is = |printed: String, name: &str| {
        assert_eq!(fs::canonicalize(printed.trim()).unwrap(), user.path(name).canonicalize().unwrap())
    };
    is(user.done(&format!("--config etc/near.toml {line}")), "etc/b");
    is(user.done(&format!("--config etc/home.toml {line}")), "a");
    is(user.done(&format!("--config etc/near.toml --credentials a {line}")), "a");
    let shell = user
        .run_with_input(&["shell", "--credentials", "a"], format!("ls --credentials b\n{line}\n").as_bytes());
    assert!(shell.err.contains("cannot be changed in a shell"), "{shell:?}");
    is(shell.out, "a");
    user.fails("--credentials missing ls", 2, "Check the credentials in missing");
}

#[test]
fn the_flag_for_credentials_replaces_a_token_command_of_the_environment() {
    let user = User::new();
    user.done("token a a");
    let run = |line: &[&str]| {
        let mut command = user.bare(line);
        command.env("DTKV_ENDPOINTS", &user.fake.address).env("DTKV_TOKEN_COMMAND", "false");
        finish(command, b"")
    };
    assert!(run(&["ls"]).err.contains("the token command false failed"));
    let nested = run(&["--credentials", "a", "lock", "l", "--", env!("CARGO_BIN_EXE_dtkv"), "ls"]);
    assert_eq!(nested.code, 0, "{nested:?}");
    user.fails("--credentials a --token-command false ls", 2, "the token command false failed");
    user.fails("--credentials b --token-command pwd ls", 2, "Check the token command, and the ca.crt in b.");
}

#[test]
fn a_signal_ends_the_wait_for_a_token_command() {
    let user = User::new();
    let command = "--token-command=sh -c 'echo >> began; while [ -e began ]; do sleep 0.1; done'";
    let mut dtkv = Background::start(&user, &[command, "run", "--env=app", "--", "true"]);
    wait_for(&user, "began", "\n");
    signal(&dtkv.0, SIGTERM);
    assert_eq!(dtkv.code(), Some(143));
}

#[test]
fn status_warns_of_a_certificate_near_its_end() {
    let user = User::new();
    let not_after = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 60 * 3_600;
    user.fake.settings().identity.tls = Some(TlsState { not_after, ..TlsState::default() });
    let status = user.run("status");
    assert!(status.code == 1 && status.out.contains("certificate that expires in 2 d"), "{status:?}");
}
