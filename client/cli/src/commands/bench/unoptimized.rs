//! Warnings that a benchmark measures builds without optimization. `--quiet` does not hide them.

use crate::context::Context;
use crate::output::nodes;
use std::path::Path;

pub fn check_self() {
    if cfg!(debug_assertions) {
        warn("dtkv");
    }
}

pub async fn check_nodes(context: &Context) {
    let ids = unoptimized_nodes(context).await;
    if !ids.is_empty() {
        warn(&nodes(&ids));
    }
}

/// Warns if `program`, which all nodes of the cluster run, is an unoptimized build.
pub async fn check_program(context: &Context, program: &Path) {
    if !unoptimized_nodes(context).await.is_empty() {
        warn(&program.display().to_string());
    }
}

/// Leaves out nodes that do not answer: the benchmark reports those failures itself.
async fn unoptimized_nodes(context: &Context) -> Vec<u64> {
    let nodes = context.admin().nodes().await.unwrap_or_default();
    let identities = nodes.into_iter().filter_map(|node| node.identity.ok());
    identities.filter(|node| node.unoptimized).map(|node| node.node_id).collect()
}

fn warn(what: &str) {
    eprintln!(
        "dtkv: warning: the build of {what} is not optimized, so the results will be poor; use e2e/up --optimized, \
         or cargo build --release"
    );
}
