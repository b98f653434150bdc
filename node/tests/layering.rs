//! Keeps the layers of the node acyclic. Cargo does that between crates; these tests do it within each crate.

use dtkv_checker::layers::{Layers, needed_by};
use std::path::Path;

/// The directory of each crate, and its modules from the lowest layer to the highest.
const CRATES: [(&str, Layers<'static>); 5] = [
    (
        "base",
        Layers(&[
            &["ids", "clock", "cgroup", "counter", "planted", "threshold", "peer_v1", "storage_v1"],
            &[
                "failure",
                "config",
                "memory",
                "processor",
                "reload",
                "telemetry",
                "peer_codec",
                "tally",
                "work",
            ],
            &["disk_format", "supervisor"],
            &["lib"],
        ]),
    ),
    ("machine", Layers(&[&["journal"], &["tree", "session"], &["machine", "watch"], &["lib"]])),
    ("net", Layers(&[&["audit", "peer_access", "tls"], &["accept"], &["transport"], &["lib"]])),
    ("raft", Layers(&[&["group"], &["store"], &["lib"]])),
    (
        "api",
        Layers(&[
            &["access", "errors"],
            &["admission", "caller"],
            &["metrics", "quota", "rate_limits"],
            &["calls"],
            &["control", "watch", "monitoring"],
            &["keyspace"],
            &["grpc", "http"],
            &["port"],
            &["service", "lib"],
        ]),
    ),
];

fn node() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn every_module_uses_only_lower_layers() {
    for (name, layers) in CRATES {
        let mut violations = layers.violations(&node().join(name).join("src")).expect("readable sources");
        // The one cycle: `Service` holds the state of all parts of the API, and each part adds methods to it.
        violations.retain(|violation| !violation.ends_with(" uses service"));
        assert!(
            violations.is_empty(),
            "uses of modules in the same or a higher layer:\n{}",
            violations.join("\n")
        );
    }
}

#[test]
fn one_crate_knows_rocksdb_and_one_knows_openraft() {
    let users = |dependency: &str| {
        let depends = |name: &&str| {
            let manifest = std::fs::read_to_string(node().join(name).join("Cargo.toml")).expect("a manifest");
            manifest.lines().any(|line| line.starts_with(dependency))
        };
        [".", "api", "base", "engine", "machine", "net", "raft"]
            .into_iter()
            .filter(depends)
            .collect::<Vec<_>>()
    };
    assert_eq!(users("rocksdb"), ["engine"]);
    assert_eq!(users("openraft"), ["raft"]);
}

/// Otherwise every edit of the library would rebuild the whole node. The program needs it for `dtkv-node dev`.
#[test]
fn no_crate_below_the_program_depends_on_the_client_library() {
    let lock = include_str!("../../Cargo.lock");
    let mut users = needed_by("dtkv-node", lock);
    assert!(users.contains("dtkv-client") && users.contains("dtkv-node-base"), "{users:?}");
    users.retain(|name| name.starts_with("dtkv") && needed_by(name, lock).contains("dtkv-client"));
    assert!(users.is_empty(), "these crates or their tests depend on dtkv-client: {users:?}");
}

/// Otherwise every edit of the node would rebuild the command line.
#[test]
fn the_command_line_depends_on_no_crate_of_the_node() {
    let mut needed = needed_by("dtkv", include_str!("../../Cargo.lock"));
    assert!(needed.contains("dtkv-backup"), "{needed:?}");
    needed.retain(|name| name.starts_with("dtkv-node"));
    assert!(needed.is_empty(), "dtkv or its tests depend on {needed:?}");
}
