//! `dtkv-image` on a machine that did not build the programs itself.

use std::path::PathBuf;
use std::process::Command;

#[test]
fn images_are_made_where_cargo_has_fetched_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path().join("cargo");
    std::fs::create_dir(&home).expect("a home for cargo");
    // The user's configuration may replace crates.io with a mirror.
    let users = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let users = users.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo")));
    if let Some(config) = users.map(|users| users.join("config.toml")).filter(|config| config.is_file()) {
        std::fs::copy(config, home.join("config.toml")).expect("the settings of cargo");
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_dtkv-image"));
    command.args(["operator", "--bill-only", "--out"]).arg(directory.path()).env("CARGO_HOME", &home);
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let name = format!("operator-{}.cdx.json", env!("CARGO_PKG_VERSION"));
    let bill = std::fs::read_to_string(directory.path().join(name)).expect("a bill");
    assert!(bill.contains("pkg:cargo/kube@"), "{bill:.500}");
}
