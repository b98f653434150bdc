//! Temporary nodes and transactions.

use super::{Finished, User, signal};
use dtkv_checker::wait::eventually_blocking;
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::failure;
use nix::sys::signal::SIGINT;
use std::io::{BufRead, BufReader, Read};

pub const OWNER: &str = "000102030405060708090a0b0c0d0e0f";

#[test]
fn temporary_values_are_owned_renewed_and_dropped() {
    let user = User::new();
    let created = user.done(&format!("put node.a up --ttl 30s --owner {OWNER}"));
    assert_eq!(created, format!("node.a created (index 1, owner {OWNER})\n"));
    let json = user.run("put b 1 --ttl 1m -o json").json();
    assert_eq!(json["owner"].as_str().unwrap().len(), 32, "a random owner is named");
    let node = user.run("get node.a -o json").json();
    assert_eq!((&node["node"]["temp"], &node["node"]["owner"]), (&true.into(), &OWNER.into()));
    assert!(user.done("get node.a --meta").contains("expires in"));
    assert_eq!(user.done(&format!("ttl node.a 1m --owner {OWNER}")), "node.a renewed (index 3)\n");
    assert_eq!(user.done(&format!("keep-alive --owner {OWNER}")), "1 node renewed (index 4)\n");
    let owned = user.done(&format!("owned {OWNER}"));
    assert!(owned.starts_with("KEY     KIND") && owned.contains("node.a  value (59 s left)  up"), "{owned}");
    assert!(user.done(&format!("owned -l --owner {OWNER}")).contains(OWNER));
    assert_eq!(user.done(&format!("drop-owner --owner {OWNER}")), "1 node removed (index 5)\n");
    assert_eq!(user.run(&format!("keep-alive --owner {OWNER}")).code, 1, "nothing is left");
    user.fails(&format!("keep-alive --every 50ms --owner {OWNER}"), 1, "nothing to renew");
}

#[test]
fn commands_on_an_owner_need_one() {
    let user = User::new();
    for line in ["ttl a 30s", "keep-alive", "owned", "drop-owner"] {
        let ran = user.run(line);
        assert!(ran.code == 2 && ran.err.contains("--owner"), "{line}: {ran:?}");
    }
    assert_eq!(user.run(&format!("keep-alive --owner {}", &OWNER[1..])).code, 2, "a mistyped id is no name");
    let shell = run_with_text(&user, &["shell"], "put a 1 --ttl 30s\nkeep-alive\nkeep-alive --owner 12\n");
    assert!(shell.out.contains("1 node renewed"), "the shell's lines share an owner: {shell:?}");
}

#[test]
fn index_and_guard_decide_about_writes() {
    let user = User::new();
    user.done("put a 1 --if-index 0");
    let refused = user.run("put a 2 --if-index 0");
    assert!(refused.code == 1 && refused.err.contains("CAS_MISMATCH"), "{refused:?}");
    user.done("put a 2 --if-index 1");
    assert_eq!(user.run("rm a --if-index 1").code, 1);
    for line in ["put a 3", "rm a", "mkdir b", "cas a --expect 2 --set 3", "txn", "batch"] {
        let words: Vec<&str> = line.split(' ').chain(["--guard", "l:7"]).collect();
        let input = if line == "batch" { "put a 3" } else { "then put a 3" };
        let ran = run_with_text(&user, &words, input);
        assert!(ran.code == 1 && ran.err.contains("FENCED"), "{line}: {ran:?}");
    }
    assert_eq!(user.run("put a 1 --guard l").code, 2);
}

#[test]
fn transactions_are_read_from_input_and_files() {
    let user = User::new();
    let text = "when absent a\nthen put a 1\nthen put b '2 3'\nelse get b\n";
    let done = run_with_text(&user, &["txn"], text);
    assert_eq!(done.code, 0, "{done:?}");
    assert_eq!(
        done.out,
        "the conditions held (index 1)\nOP   KEY  CODE     VALUE\nput  a    SUCCESS\nput  b    SUCCESS\n"
    );
    let file = user.home.path().join("t.json");
    std::fs::write(&file, r#"{"when": ["absent a"], "then": ["put a 1"], "else": ["get b"]}"#).unwrap();
    let missed = run_with_text(&user, &["txn", file.to_str().unwrap(), "-o", "json"], "");
    assert_eq!(missed.code, 1, "{missed:?}");
    let json = missed.json();
    assert_eq!((&json["succeeded"], &json["results"][0]["node"]["value"]), (&false.into(), &"2 3".into()));
    let wrong = run_with_text(&user, &["txn"], "then put a");
    assert!(wrong.code == 2 && wrong.err.contains("line 1"), "{wrong:?}");
}

fn run_with_text(user: &User, words: &[&str], input: &str) -> Finished {
    user.run_with_input(words, input.as_bytes())
}

#[test]
fn renewals_are_interrupted_while_they_fail() {
    let user = User::new();
    user.done(&format!("put a 1 --ttl 1h --owner {OWNER}"));
    let mut command = user.bare(&["keep-alive", "--every", "50ms", "--owner", OWNER]);
    let mut child = command.env("DTKV_ENDPOINTS", &user.fake.address).spawn().unwrap();
    let first_line = |out: &mut dyn Read| BufReader::new(out).lines().next().unwrap().unwrap();
    assert!(first_line(child.stdout.as_mut().unwrap()).contains("renewed"));
    user.fake.fail_writes(failure(Reason::Internal));
    assert!(first_line(child.stderr.as_mut().unwrap()).contains("INTERNAL"));
    signal(&child, SIGINT);
    eventually_blocking("the exit", || child.try_wait().unwrap().is_some());
    assert_eq!(child.wait().unwrap().code(), Some(0));
}
