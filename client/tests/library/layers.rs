//! Checks that the modules of this crate have no cyclic dependencies.

use dtkv_checker::layers::Layers;
use std::path::Path;

/// Lowest layer first.
const LAYERS: Layers<'static> = Layers(&[
    &["cluster_id", "cost", "key", "keyspace", "limits", "metadata", "packed", "v1"],
    &["error", "input", "text", "url_token"],
    &["answer", "placement", "names", "token"],
    &["check", "retry"],
    &["channel"],
    &["route"],
    &["dispatch"],
    &["group"],
    &["key_permit"],
    &["admin", "history", "temp", "watch"],
    &["scan"],
    &["cache", "lock", "plan", "registration", "selection", "txn"],
    &["election"],
    &["client"],
    &["lib"],
]);

#[test]
fn modules_use_only_lower_layers() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let violations = LAYERS.violations(&sources).expect("readable sources");
    assert!(
        violations.is_empty(),
        "modules of the same or a higher layer are used:\n{}",
        violations.join("\n")
    );
}
