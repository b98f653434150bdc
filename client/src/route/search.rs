//! Looks for a node of the cluster behind a name, which may also stand for nodes that hang or are empty.
//!
//! The present connection stays until a new one has led to such a node, because it may only be slow.

use super::{ASK_TIMEOUT, Listing, ask, ask_over};
use crate::channel::{Address, Channels};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// After this much silence, one more connection is opened.
const HEAD_START: Duration = Duration::from_millis(250);
/// So many connections are opened after an empty node has answered.
const CONNECTIONS_AFTER_EMPTY: usize = 5;

/// Like [`ask`], while no node of a cluster has answered yet.
pub(super) async fn ask_name(channels: &Channels, name: &Address) -> Listing {
    let deadline = Instant::now() + ASK_TIMEOUT;
    let beside = async {
        sleep(HEAD_START).await;
        find_member(channels, name, 1).await
    };
    let answer = tokio::select! {
        biased;
        (_, answer) = ask(channels, name.clone()) => answer?,
        Some(found) = beside => return found,
    };
    let (_, groups) = &answer;
    if channels.has_met_cluster() || !groups.is_empty() {
        return Ok(answer);
    }
    let found = timeout_at(deadline, find_member(channels, name, CONNECTIONS_AFTER_EMPTY)).await;
    found.ok().flatten().unwrap_or(Ok(answer))
}

/// Opens new connections, and keeps the first one that leads to a node of a cluster.
async fn find_member(channels: &Channels, name: &Address, connections: usize) -> Option<Listing> {
    let attempt = || async {
        let open = channels.open_another(name).ok()?;
        let (nodes, groups) = ask_over(channels, name, open.connection.clone()).await.ok()?;
        let is_member = !groups.is_empty() || channels.has_met_cluster() && !nodes.is_empty();
        is_member.then_some((open, (nodes, groups)))
    };
    let mut attempts: FuturesUnordered<_> = std::iter::repeat_with(attempt).take(connections).collect();
    loop {
        if let Some((open, answer)) = attempts.next().await? {
            channels.replace(name.clone(), open);
            return Some(Ok(answer));
        }
    }
}
