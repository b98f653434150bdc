//! The logic of `e2e/test` that needs no build: its arguments, the parts of the long run, and the changed files.

use std::path::Path;
use std::process::{Command, Output};

const E2E: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PAGE: &str = include_str!("../../docs/tests.md");

/// Runs a script in a directory that is also its home and cache.
fn bash(directory: &Path, script: &str) -> Output {
    let mut command = Command::new("bash");
    command.args(["-ec", script]).current_dir(directory).env_clear();
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", directory).env("E2E", E2E);
    command.output().expect("bash starts")
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn dry_run(arguments: &str) -> Output {
    let home = tempfile::tempdir().expect("a directory");
    bash(home.path(), &format!(r#"bash "$E2E/test" --dry-run {arguments}"#))
}

#[test]
fn the_long_run_has_every_part_and_the_page_lists_each() {
    let parts = stdout(dry_run("--parts"));
    let whole = stdout(dry_run("--long"));
    assert!(parts.lines().count() > 5, "{parts}");
    for part in parts.lines().filter_map(|line| line.split(' ').next()) {
        assert!(whole.contains(&format!("== part: {part}\n")), "{part}: {whole}");
        assert!(PAGE.contains(&format!("`{part}`")), "e2e/docs/tests.md lacks the part {part}");
    }
    assert!(whole.ends_with("leave out: nothing.\n"), "{whole}");
}

#[test]
fn a_part_runs_alone_and_builds_no_tests_that_it_does_not_need() {
    let steps = stdout(dry_run("--long mixed-seeds"));
    assert_eq!(steps.matches("== part").count(), 1, "{steps}");
    assert!(steps.contains("--mix") && !steps.contains("build:"), "{steps}");
}

#[test]
fn an_unknown_part_is_refused_and_filters_stay_possible() {
    let refused = dry_run("--long lease");
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success());
    assert!(message.contains("e2e/test lease --long") && message.contains("mixed-seeds"), "{message}");
    for arguments in ["lease --long", "--long a_lease", "--long lease::", "--long node"] {
        let steps = stdout(dry_run(arguments));
        assert!(steps.contains("tests: runner --long") && !steps.contains("== part"), "{steps}");
    }
}

#[test]
fn only_the_full_run_has_every_addition_of_the_simulation() {
    assert!(stdout(dry_run("--all")).contains("--regression"));
    assert!(!stdout(dry_run("")).contains("--regression"));
}

#[test]
fn changes_are_those_of_the_branch_with_uncommitted_untracked_and_moved_files() {
    let script = r#"
        commit() { git add --all && git -c user.name=test -c user.email=test@example.com commit --quiet --message=test; }
        git init --quiet --initial-branch=main
        for name in edited moved same; do echo "$name" >"$name"; done
        echo ignored >.gitignore && commit
        git branch work
        touch only-on-main && commit
        git switch --quiet work
        git mv moved renamed && commit
        echo more >>edited
        touch ignored "new file"
        . "$E2E/tools/changes.sh"
        changed_paths "$(default_base)""#;
    let clone = tempfile::tempdir().expect("a directory");
    assert_eq!(stdout(bash(clone.path(), script)), "edited\0moved\0renamed\0new file\0");
}
