//! Commands for keys, batches and the shell.

use super::{User, finish};
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::{failure, unknown};

#[test]
fn values_are_written_read_listed_and_removed() {
    let user = User::new();
    assert_eq!(user.done("mkdir user"), "user created (index 1)\n");
    assert_eq!(user.done("mkdir user"), "user already exists (index 2)\n");
    assert_eq!(user.done("put user.alice hello"), "user.alice created (index 3)\n");
    assert_eq!(user.done("put user.alice world"), "user.alice replaced (index 4)\n");
    assert_eq!(user.done("get user.alice"), "world\n");
    assert_eq!(
        user.done("get user.alice user"),
        "KEY         VALUE\nuser.alice  world\nuser        (1 child)\n"
    );
    assert_eq!(user.done("ls"), "KEY   KIND  VALUE\nuser  dir   (1 child)\n");
    assert_eq!(user.done("ls user -k"), "user.alice\n");
    assert_eq!(user.done("rm user.alice"), "user.alice removed (index 5)\n");
    assert_eq!(user.done("ls user"), "");
}

#[test]
fn answers_are_json_for_programs() {
    let user = User::new();
    let json = |line: &str| user.run(&format!("{line} -o json")).json();
    assert_eq!(json("put -p a.b 1"), serde_json::json!({ "key": "a.b", "code": "SUCCESS", "index": 1 }));
    let read = json("get a.b");
    assert_eq!((&read["code"], &read["node"]["value"]), (&"SUCCESS".into(), &"1".into()));
    assert_eq!(read["node"]["create_index"], 1);
    assert_eq!(json("ls a")["nodes"][0]["key"], "a.b");
    let missing = user.run("get nothing -o json");
    assert_eq!(
        (missing.code, missing.json()["code"].as_str(), missing.err.as_str()),
        (1, Some("NOT_FOUND"), "")
    );
}

#[test]
fn refused_operations_are_exit_code_1() {
    let user = User::new();
    user.done("put a 1");
    let missing = user.run("get b");
    assert_eq!((missing.code, missing.out.as_str()), (1, ""));
    assert!(missing.err.contains("NOT_FOUND"), "{missing:?}");
    assert_eq!(user.run("rm b").code, 1);
    assert_eq!(user.run("rm -f b").code, 0);
    let refused = user.run("put a.b 1");
    assert_eq!(refused.code, 1);
    assert!(refused.err.starts_with("dtkv: PARENT_NOT_DIR: "), "{refused:?}");
    let refused = user.run("put x.y 1");
    assert!(refused.err.starts_with("dtkv: PARENT_DIR_NOT_EXISTS: "), "{refused:?}");
    user.done("put -p x.y 1");
    let refused = user.run("rm x");
    assert!(refused.code == 1 && refused.err.contains("HAS_CHILDREN"), "{refused:?}");
    assert_eq!(user.done("rm -r x"), "x removed (index 8)\n");
}

#[test]
fn compare_and_set_distinguishes_mismatch_from_success() {
    let user = User::new();
    assert_eq!(user.done("cas k --absent --set 1"), "k set (index 1)\n");
    let mismatch = user.run("cas k --absent --set 2");
    assert_eq!(
        (mismatch.code, mismatch.out.as_str()),
        (1, "k is not as expected; nothing was changed (index 2)\n")
    );
    assert_eq!(user.done("cas k --expect 1 --set 2"), "k set (index 3)\n");
    assert_eq!(user.run("cas k --index 1 --delete").code, 1);
    assert_eq!(user.done("cas k --index 3 --delete"), "k deleted (index 5)\n");
    assert_eq!(user.run("cas k --absent --set 1 -o json").json()["code"], "SUCCESS");
}

#[test]
fn any_bytes_go_in_and_out() {
    let user = User::new();
    assert_eq!(user.run_with_input(&["put", "blob", "-"], &[0, 255, 10]).code, 0);
    assert_eq!(user.run("get blob -o json").json()["node"]["value"]["hex"], "00ff0a");
    for line in [&["get", "blob"][..], &["get", "blob", "--raw"]] {
        let output = user.bare(line).env("DTKV_ENDPOINTS", &user.fake.address).output().unwrap();
        assert_eq!((output.stdout.as_slice(), output.stderr.as_slice()), (&[0, 255, 10][..], &b""[..]));
    }
}

#[test]
fn listings_go_over_pages_or_stop_at_the_limit() {
    let user = User::new();
    for n in 0..7 {
        user.done(&format!("put -p dir.k{n} {n}"));
    }
    assert_eq!(user.done("ls dir --keys-only").lines().count(), 7);
    let cut = user.run("ls dir -k -n 5");
    assert_eq!(cut.out.lines().count(), 5);
    let token = cut.err.split_whitespace().last().unwrap();
    assert_eq!(user.done(&format!("ls dir -k --continue {token}")), "dir.k5\ndir.k6\n");
    assert_eq!(user.run("ls dir.k1").code, 1);
    assert_eq!(user.run("ls nowhere").code, 1);
}

#[test]
fn batches_show_a_code_for_each_item() {
    let user = User::new();
    let input = b"put a 1\nput a..b 2\nput 'c' \"two words\"\n# comment\nrm a\nrm zz\n";
    let ran = user.run_with_input(&["batch"], input);
    let wanted = "     1  put  SUCCESS                   a
     2  put  INVALID_KEY               a..b
     3  put  SUCCESS                   c
     5  rm   SUCCESS                   a
     6  rm   NOT_FOUND                 zz
5 items in 2 log entries, 2 refused
";
    assert_eq!((ran.code, ran.out.as_str()), (1, wanted));
    assert_eq!(user.done("get c"), "two words\n");
    let bad = user.run_with_input(&["batch", "-q"], b"put d 1\nrm d\nfoo\n");
    assert_eq!(bad.code, 2);
    assert!(bad.err.contains("line 3") && bad.err.contains("1 item in 1 log entry"), "{bad:?}");
}

#[test]
fn large_batches_are_split_into_log_entries() {
    let user = User::new();
    let lines: String = (0..2000).map(|n| format!("put k{n} {}\n", "x".repeat(100))).collect();
    let ran = user.run_with_input(&["batch", "-q"], lines.as_bytes());
    assert_eq!((ran.code, ran.out.as_str()), (0, "2000 items in 2 log entries, 0 refused\n"), "{ran:?}");
}

#[test]
fn groups_are_separate() {
    let user = User::new();
    user.done("put k one");
    user.done("-g 2 put k two");
    assert_eq!(user.done("get k"), "one\n");
    assert_eq!(user.done("get k -g 2"), "two\n");
}

#[test]
fn unknown_outcome_and_definite_failure_have_their_exit_codes() {
    let user = User::new();
    user.fake.fail_writes(unknown(Reason::Timeout));
    let unknown = user.run("put k 1 --timeout 1s");
    assert_eq!(unknown.code, 4, "{unknown:?}");
    assert!(unknown.err.contains("outcome is unknown"), "{unknown:?}");
    user.fake.fail_writes(failure(Reason::Precondition));
    let definite = user.run("put k 1 --timeout 1s");
    assert_eq!(definite.code, 3, "{definite:?}");
    assert_eq!(user.run("get k").code, 1);
}

#[test]
fn nothing_that_listens_is_a_definite_failure_with_advice() {
    let user = User::new();
    let ran = finish(user.bare(&["-e", "127.0.0.1:1", "--timeout", "300ms", "get", "k"]), b"");
    assert_eq!(ran.code, 3, "{ran:?}");
    assert!(ran.err.contains("127.0.0.1:1") && ran.err.contains("--endpoints"), "{ran:?}");
}

#[test]
fn bad_command_lines_are_exit_code_2() {
    let user = User::new();
    for line in ["", "putt a b", "put a", "get a --consistency sometimes", "cas k --set 1", "put a @/nowhere"]
    {
        let ran = user.run(line);
        assert_eq!(ran.code, 2, "{line}: {ran:?}");
        assert!(!ran.err.is_empty());
    }
    let ran = user.run("--help");
    assert!(ran.code == 0 && ran.out.contains("Exit codes:"), "{ran:?}");
}

#[test]
fn shell_runs_lines_and_keeps_its_group() {
    let user = User::new();
    let input =
        b"put k 'two words'\nget k\nuse 2\nput k other\nget k\nget nothing\nbogus\nget k -g 1\nexit\n";
    let ran = user.run_with_input(&["shell"], input);
    let answers = "k created (index 1)\ntwo words\nk created (index 1)\nother\ntwo words\n";
    assert_eq!(ran.out.replace("dtkv g1> ", "").replace("dtkv g2> ", ""), answers, "{ran:?}");
    assert!(ran.err.contains("NOT_FOUND") && ran.err.contains("bogus"), "{ran:?}");
    assert_eq!(ran.code, 0);
    assert!(user.home.path().join(".local/state/dtkv/history").exists());
}

#[test]
fn command_that_writes_once_leaves_no_session_behind() {
    let user = User::new();
    user.done("mkdir d");
    user.done("put d.a 1");
    user.done("put d.t 1 --ttl 1h");
    user.done("cas d.b --absent --set 1");
    user.done("rm d.a");
    user.run_with_input(&["txn"], b"then put a 1\n");
    let numbered = || user.fake.seen().iter().filter(|frame| frame.scope.is_some()).count();
    assert_eq!(numbered(), 0);
    // Shells write more than once, and an owner is remembered in any case.
    user.run_with_input(&["shell"], b"put a 1\nput b 1\n");
    assert_eq!(numbered(), 2);
    user.done("put a 1 --owner 000102030405060708090a0b0c0d0e0f");
    assert_eq!(numbered(), 3);
}

#[cfg(target_os = "linux")]
#[test]
fn a_failed_output_never_denies_a_write_that_has_happened() {
    let user = User::new();
    let into_full_disk = |line: &[&str]| {
        let mut command = user.bare(line);
        let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
        command.env("DTKV_ENDPOINTS", &user.fake.address).stdout(full);
        finish(command, b"")
    };
    for line in
        [&["put", "a", "me", "-o", "json"][..], &["cas", "b", "--absent", "--set", "me", "-o", "json"]]
    {
        let ran = into_full_disk(line);
        assert!(ran.code == 4 && ran.err.contains("may have made its changes"), "{ran:?}");
        assert_eq!(user.done(&format!("get {}", line[1])), "me\n");
    }
    assert_eq!(into_full_disk(&["get", "a"]).code, 3);
}
