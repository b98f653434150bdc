//! Reads the current state for an event watch with missing events.

use super::Resync;
use super::registration::Spec;
use crate::answer::{ListOptions, Node};
use crate::error::Error;
use crate::group::Group;
use crate::v1::{Code, Consistency};
use dtkv_host::backoff::Backoff;
use futures::TryStreamExt;
use std::time::Duration;

/// Enough for the largest page at 1 Mbit/s.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The group with a timeout that doubles with each failure. No caller sees the calls of a watch fail, so a timeout that
/// is too short for the link would stall the watch unnoticed.
pub(super) fn with_more_time(group: Group, failures: u32) -> Group {
    let backoff = Backoff::new(group.timeout, TIMEOUT_MAX.max(group.timeout));
    group.with_timeout(backoff.delay_at(failures))
}

/// Reads the node and everything below it. Changes during these reads follow as events, because the watch continues
/// from the index of the first read.
pub(super) async fn read(group: Group, spec: &Spec) -> Result<Resync, Error> {
    // With stale reads, the listing could come from a replica that has not reached the index of the first read.
    let group = group.with_consistency(Consistency::Linearizable);
    let answer = group.read(&spec.key).await?;
    let mut nodes = Vec::new();
    let is_dir = answer.node.as_ref().is_some_and(|node| node.dir);
    if !spec.key.is_empty()
        && let Some(node) = answer.node
    {
        let value = if spec.keys_only { None } else { node.value };
        nodes.push(Node { value, ..node });
    }
    if is_dir {
        let options = ListOptions { keys_only: spec.keys_only, recursive: true, ..ListOptions::default() };
        match group.list_all(&spec.key, options).try_collect::<Vec<Node>>().await {
            Ok(below) => nodes.extend(below),
            // Removed after the first read; an event follows.
            Err(error) if matches!(error.code(), Some(Code::NotFound | Code::ParentNotDir)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Resync { index: answer.index, nodes })
}
