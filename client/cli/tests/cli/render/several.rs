//! Several files that change together.

use super::{Background, Finished, User, hidden_files, put, read, wait_for};
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};

const PAIR: [&str; 8] = ["render", "a.j2", "a", "--also", "b.j2", "b", "--reload", "cat {1} {2} >>reloads"];

/// A user whose files `a` and `b` are out of date with their keys.
fn user() -> User {
    let user = User::new();
    for name in ["a", "b"] {
        put(&user, name, b"2");
        fs::write(user.path(&format!("{name}.j2")), format!("{name}{{{{ get('{name}') }}}}")).unwrap();
        fs::write(user.path(name), format!("{name}1\n")).unwrap();
    }
    user
}

fn render(user: &User, words: &[&str]) -> Finished {
    user.run_with_input(&[&PAIR, words].concat(), b"")
}

#[test]
fn files_follow_with_one_check_and_one_reload() {
    let user = user();
    let words = ["--check", "cat {} {2} >>checks", "--mode", "640", "--mode", "b=600", "--follow"];
    let _render = Background::start(&user, &[&PAIR[..], &words].concat());
    wait_for(&user, "reloads", "b2\n");
    user.run_with_input(&["batch"], b"put a 3\nput b 3");
    wait_for(&user, "reloads", "b3\n");
    put(&user, "b", b"4");
    wait_for(&user, "reloads", "b4\n");
    assert_eq!([read(&user, "checks"), read(&user, "reloads")], ["a2\nb2\na3\nb3\na3\nb4\n"; 2]);
    assert_eq!(["a", "b"].map(|name| user.path(name).metadata().unwrap().mode() & 0o777), [0o640, 0o600]);
}

#[test]
fn the_check_finds_new_files_and_their_neighbours_by_relative_paths() {
    let user = user();
    for directory in ["site", "site/enabled", "site/available"] {
        fs::create_dir(user.path(directory)).unwrap();
    }
    fs::write(user.path("site/other"), "other\n").unwrap();
    symlink("../available/b", user.path("site/enabled/b")).unwrap();
    let check = "(cd $(dirname {}) && cat main available/b enabled/* other ../a) >seen";
    let line = ["render", "a.j2", "site/main", "--also", "b.j2", "site/enabled/b", "--check", check];
    assert_eq!(user.run_with_input(&line, b"").code, 0);
    assert_eq!(read(&user, "seen"), "a2\nb2\nb2\nother\na1\n");
    assert_eq!(fs::read_dir(user.path("site")).unwrap().count(), 4);
}

#[test]
fn a_failure_leaves_all_files_as_they_were() {
    let user = user();
    let fails = |words: &[&str], cause: &str| {
        let ran = render(&user, words);
        assert!(ran.code != 0 && ran.err.contains(cause) && !ran.err.contains(".dtkv-"), "{ran:?}");
        assert_eq!((read(&user, "a").as_str(), hidden_files(&user)), ("a1\n", vec![]), "{cause}");
        assert!(!user.path("reloads").exists());
    };
    symlink(".", user.path("here")).unwrap();
    fails(&["--also", "a.j2", "here/b"], "would be written twice");
    fails(&["--also", "a.j2", "b.j2"], "overwrite its template");
    fails(&["--also", "a.j2", "no/c"], "does not exist");
    fails(&["--mode", "c=600"], "names c, which is not written");
    fails(&["--mode", "600", "--mode", "640"], "given twice");
    fails(&["--check", "echo {2}; false"], "a, b were not changed: the check failed");
    // Only the last rename fails.
    fails(&["--also", "a.j2", "c", "--also", "a.j2", "d", "--check", "mkdir d # {}"], "cannot replace");
    assert!(read(&user, "b") == "b1\n" && !user.path("c").exists());
    user.done("rm b");
    fails(&[], "b.j2, line 1: b does not exist");
}

#[test]
fn the_mixture_of_a_killed_render_is_completed_before_the_reload() {
    let user = user();
    fs::create_dir(user.path(".dtkv-new-a1B2c3.a")).unwrap();
    for (name, content) in
        [("a", "a2\n"), (".a.dtkv-reload", ""), (".b.dtkv-reload", ""), (".dtkv-new-a1B2c3.a/b", "")]
    {
        fs::write(user.path(name), content).unwrap();
    }
    assert_eq!(render(&user, &["--check", "false {}"]).code, 1);
    assert!(!user.path("reloads").exists());
    assert_eq!(render(&user, &[]).out, "a reloaded\nb written and reloaded\n");
    assert_eq!((read(&user, "reloads").as_str(), hidden_files(&user)), ("a2\nb2\n", vec![]));
}
