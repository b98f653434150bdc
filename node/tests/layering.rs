//! Keeps the layers of this crate acyclic. `ARCHITECTURE.md` describes them and what each of them must not do.

use dtkv_checker::layers::Layers;
use std::path::Path;

const LAYERS: Layers<'static> = Layers(&[
    &["ids", "clock", "planted", "work", "peer_v1", "storage_v1"],
    &["failure", "config", "memory", "reload", "telemetry", "peer_codec", "tally"],
    &["audit", "tls", "keyspace"],
    &["accept", "tree", "session"],
    &["access", "machine", "engine", "transport", "watch"],
    &["group"],
    &["store"],
    &["service"],
    &["lib", "main", "cli", "dev", "wiring"],
]);

#[test]
fn every_module_uses_only_lower_layers() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let violations = LAYERS.violations(&sources).expect("readable sources");
    assert!(
        violations.is_empty(),
        "uses of modules in the same or a higher layer:\n{}",
        violations.join("\n")
    );
}
