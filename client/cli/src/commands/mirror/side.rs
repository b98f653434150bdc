//! The source or the target: reads of its permanent nodes, and retries through outages.

use super::state::{self, Identity};
use super::{OVERWRITE_ADVICE, failure};
use crate::commands::import::batching::Batching;
use crate::context::Context;
use crate::output;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_client::keyspace::partition;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Consistency, Error, ErrorKind, Group, Node, WatchCursor, feed};
use dtkv_host::backoff::Backoff;
use futures::future::try_join_all;
use std::cell::Cell;
use std::time::{Duration, Instant};

pub const REPLACED: &str = "the source was created again or restored since it was last mirrored";

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Many calls fail together, so each side logs one failure in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub struct Side {
    role: &'static str,
    pub context: Context,
    pub group: Group,
    pub dir: Bytes,
    pub depth: u32,
    pub identity: Identity,
    /// A node whose release does not set `WatchedEvent.temp`, if there is one.
    pub unmarking_node: Option<u64>,
    pub batching: Batching,
    /// How long one call is retried, or `None` for no limit.
    pub retry_limit: Option<Duration>,
    logged_at: Cell<Option<Instant>>,
    /// False once a read above the directory was forbidden. Access rules may allow a directory, but not its ancestors.
    may_read_above: Cell<bool>,
}

impl Side {
    pub async fn open(
        role: &'static str,
        context: Context,
        dir: &[u8],
        retry_limit: Option<Duration>,
    ) -> Result<Side, Error> {
        let keyspace =
            context.group().keyspace().await.map_err(|error| error.context(role))?.unwrap_or_default();
        let nodes = context.admin().nodes().await.map_err(|error| error.context(role))?;
        let nodes = Vec::from_iter(nodes.into_iter().filter_map(|node| node.identity.ok()));
        let cluster = nodes.iter().map(|node| node.cluster_id.clone()).max().unwrap_or_default();
        let batching = Batching::for_keyspace(&context).await;
        let group = context.group().with_consistency(Consistency::Linearizable);
        Ok(Side {
            role,
            context,
            group: group.with_empty_values().with_timeout(batching.timeout),
            dir: Bytes::copy_from_slice(dir),
            depth: keyspace.partition_depth,
            identity: Identity { cluster, keyspace: keyspace.name },
            unmarking_node: nodes.iter().find(|node| !node.marks_temp_events).map(|node| node.node_id),
            batching,
            retry_limit,
            logged_at: Cell::new(None),
            may_read_above: Cell::new(true),
        })
    }

    /// Retries an idempotent call with exponential backoff while its failure is transient.
    pub async fn retry<T, F>(&self, call: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let began = Instant::now();
        let mut backoff = BACKOFF;
        loop {
            let error = match call().await {
                Ok(result) => return Ok(result),
                Err(error) => self.named(&error),
            };
            if !is_retryable(&error) || self.retry_limit.is_some_and(|limit| began.elapsed() >= limit) {
                return Err(error);
            }
            if self.logged_at.get().is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                self.logged_at.set(Some(Instant::now()));
                output::log(&format!("{}; still trying", error.message()));
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Prefixes an error with `source` or `target`.
    pub fn named(&self, error: &Error) -> Error {
        error.context(self.role)
    }

    pub async fn latest_cursor(&self) -> Result<WatchCursor, Error> {
        self.retry(|| self.group.latest_cursor(&self.dir, self.depth)).await
    }

    /// Returns the latest cursor, after checking that the keyspace still continues the logs of `earlier`. This proves
    /// that all reads in between saw those logs.
    pub async fn cursor_after(&self, earlier: &WatchCursor) -> Result<WatchCursor, CommandError> {
        let latest = self.latest_cursor().await.map_err(failure)?;
        if !state::is_continued_by(earlier, &latest) {
            let message = format!("{REPLACED}; the target keeps its keys");
            return Err(CommandError::refused(message).with_advice(OVERWRITE_ADVICE));
        }
        Ok(latest)
    }

    /// Whether a key is a directory that needs no creating: the root, or one above the partitions.
    pub fn is_implicit(&self, key: &[u8]) -> bool {
        key.is_empty() || partition::of(key, self.depth).is_none()
    }

    /// The directories above a key that are not implicit, from the top down.
    pub fn ancestors<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = &'k [u8]> {
        let dots = key.iter().enumerate().filter(|(_, byte)| **byte == b'.');
        dots.map(|(end, _)| &key[..end]).filter(|dir| !self.is_implicit(dir))
    }

    pub async fn get(&self, key: &[u8]) -> Result<Option<Node>, Error> {
        self.retry(|| self.group.get(key)).await
    }

    /// The node at a key, unless it is temporary or a lock, or is below one.
    pub async fn get_permanent(&self, key: &[u8]) -> Result<Option<Node>, Error> {
        let Some(node) = self.get(key).await?.filter(|node| !node.temp && !node.lock) else {
            return Ok(None);
        };
        Ok(self.excluded_ancestor(&node).await?.is_none().then_some(node))
    }

    /// The highest ancestor of a node that is temporary, is a lock, or has been removed since the node was read.
    /// Nothing that was read below such a directory belongs in the target.
    pub async fn excluded_ancestor(&self, node: &Node) -> Result<Option<Bytes>, Error> {
        let check = async |key: &[u8]| {
            let is_above = key.len() < self.dir.len();
            if is_above && !self.may_read_above.get() {
                return Ok(None);
            }
            let is_own =
                |dir: Node| dir.dir && !dir.temp && !dir.lock && dir.create_index <= node.create_index;
            match self.get(key).await {
                Ok(found) => Ok((!found.is_some_and(is_own)).then(|| Bytes::copy_from_slice(key))),
                Err(error) if is_above && error.reason() == Reason::Forbidden => {
                    self.may_read_above.set(false);
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        };
        let excluded = try_join_all(self.ancestors(&node.key).map(check)).await?;
        Ok(excluded.into_iter().flatten().next())
    }
}

fn is_retryable(error: &Error) -> bool {
    match error.reason() {
        Reason::Forbidden | Reason::KeyspaceNotFound | Reason::ClusterMismatch => false,
        // Keep retrying: somebody may raise the quota, and a restart would not help.
        Reason::QuotaExceeded => true,
        _ => feed::is_transient(error) || error.kind() == ErrorKind::OutcomeUnknown,
    }
}
