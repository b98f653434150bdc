//! All clones share one target directory. These tests use `e2e/tools/target.sh` as the scripts do, on a tiny crate.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

/// Writes a program that prints `word`. Its files are an hour old, like those of a clone that was made earlier.
fn write_clone(directory: &Path, word: &str) {
    fs::create_dir_all(directory.join("src")).expect("a directory");
    let manifest = "[package]\nname = \"word\"\nedition = \"2024\"\n[workspace]\n";
    let program = format!("fn main() {{ print!(\"{word}\"); }}");
    for (name, text) in [("Cargo.toml", manifest), ("src/main.rs", &program)] {
        let path = directory.join(name);
        fs::write(&path, text).expect("written");
        let an_hour_ago = SystemTime::now() - Duration::from_secs(3600);
        File::open(&path).and_then(|file| file.set_modified(an_hour_ago)).expect("an older time");
    }
}

/// A shell in `clone` that has the functions of the scripts, and its cache in `home`.
fn shell(home: &Path, clone: &Path, script: &str) -> Command {
    let setup = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tools/setup.sh");
    let mut command = Command::new("bash");
    command.arg("-c").arg(format!(". \"$1\"; cd \"$2\"; choose_target; {script}"));
    command.arg("-").arg(setup).arg(clone);
    command.env("XDG_CACHE_HOME", home).env_remove("CARGO_TARGET_DIR").env_remove("DTKV_TURN_OF");
    command
}

/// Returns what the program prints, and whether it was compiled.
fn build_and_run(home: &Path, clone: &Path) -> (String, bool) {
    build_and_run_after("true", home, clone)
}

fn build_and_run_after(preparation: &str, home: &Path, clone: &Path) -> (String, bool) {
    let script = format!("{preparation} >&2; mark_changed_files; cargo run --offline");
    let output = shell(home, clone, &script).output().expect("bash");
    let messages = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{messages}");
    (String::from_utf8_lossy(&output.stdout).into_owned(), messages.contains("Compiling"))
}

#[test]
fn a_clone_never_runs_the_build_of_another() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let first = home.join("first clone");
    let second = home.join("second");
    write_clone(&first, "one");
    write_clone(&second, "two");
    assert_eq!(build_and_run(home, &first).0, "one");
    assert_eq!(build_and_run(home, &second).0, "two");
    assert_eq!(build_and_run(home, &first).0, "one");
    let link = home.join("link");
    std::os::unix::fs::symlink(&second, &link).expect("a link");
    assert_eq!(build_and_run(home, &link).0, "two");
    write_clone(&first, "three");
    assert_eq!(build_and_run(home, &first), ("three".to_owned(), true), "an older file with new contents");
    assert_eq!(build_and_run(home, &first), ("three".to_owned(), false), "nothing has changed");
}

#[test]
fn the_cached_copy_follows_the_clone_and_is_built_only_after_a_change() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let run = |name: &str, word: &str| {
        write_clone(&home.join(name), word);
        build_and_run_after("enter_cached_copy", home, &home.join(name))
    };
    assert_eq!(run("first clone", "one"), ("one".to_owned(), true));
    let leftover = home.join("dtkv/checkout/src/leftover.rs");
    fs::write(&leftover, "").expect("written");
    assert_eq!(run("second", "one"), ("one".to_owned(), false), "the same files in another place");
    assert!(!leftover.exists(), "the copy has only the files of the clone");
    assert_eq!(run("third", "two"), ("two".to_owned(), true), "an older file of the same size");
}

#[test]
fn a_clone_that_contains_the_cache_is_not_copied() {
    let home = tempfile::tempdir().expect("a directory");
    let output = shell(home.path(), home.path(), "enter_cached_copy").output().expect("bash");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("the cache is inside the clone"));
}

#[test]
fn a_second_run_waits_for_the_first() {
    let home = tempfile::tempdir().expect("a directory");
    let start = |script: &str| {
        let mut command = shell(home.path(), home.path(), script);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("bash");
        let lines = BufReader::new(child.stdout.take().expect("its output")).lines();
        (child, lines.map(|line| line.expect("a line")))
    };
    // The second call stands for a script that this one calls.
    let (mut first, mut lines) = start("take_turn; take_turn; echo mine; read -r || true; touch done");
    assert_eq!(lines.next().as_deref(), Some("mine"));
    let (mut second, mut lines) = start("take_turn; ls done");
    let message = lines.next().expect("a message");
    assert!(
        message.starts_with(&format!("waiting for another run to end: process {}", first.id())),
        "{message}"
    );
    drop(first.stdin.take());
    assert_eq!(lines.last().as_deref(), Some("done"));
    assert!(first.wait().expect("the first").success() && second.wait().expect("the second").success());
}
