//! The background task of a cache: feeds the mirror from a watch, reads the indexes to catch up to, and publishes
//! snapshots.

use super::mirror::Mirror;
use super::snapshot::Snapshot;
use crate::error::Error;
use crate::group::Group;
use crate::group::list;
use crate::keyspace::cursor::{Cursor, Position};
use crate::keyspace::partition;
use crate::retry;
use crate::v1::Consistency;
use crate::v1::failure::Reason;
use crate::watch::{Response, Resync, Sink, StreamReader};
use bytes::Bytes;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// The delay before a retry after an error that is not transient, like a missing right.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);
/// How long a cache waits for events to reach its goal before it asks for a progress mark.
const GOAL_WAIT: Duration = Duration::from_millis(100);
/// Of consecutive failures, one in this many is logged as a warning.
const FAILURES_PER_WARNING: u32 = 60;
/// The consecutive failures before the first warning. Fewer are normal while a node restarts.
const FAILURES_BEFORE_WARNING: u32 = 5;

pub(super) struct Updater {
    group: Group,
    key: Bytes,
    /// The partition depth of the keyspace; 0 for a numbered group.
    depth: AtomicU32,
    mirror: Mutex<Mirror>,
    needs_goal: Notify,
    has_goal: Notify,
    /// Failures since the cache was last current.
    failures: AtomicU32,
    snapshot: watch::Sender<Snapshot>,
    behind: watch::Sender<Option<Error>>,
}

impl Updater {
    pub fn new(group: Group, key: Bytes) -> Updater {
        let loading = Error::did_not_happen(Reason::Unspecified, "the cache is loading");
        Updater {
            group: group.with_consistency(Consistency::Linearizable),
            depth: AtomicU32::new(0),
            mirror: Mutex::new(Mirror::new(key.clone())),
            needs_goal: Notify::new(),
            has_goal: Notify::new(),
            failures: AtomicU32::new(0),
            snapshot: watch::Sender::new(Snapshot::empty(key.clone())),
            behind: watch::Sender::new(Some(loading)),
            key,
        }
    }

    pub fn subscribe(&self) -> (watch::Receiver<Snapshot>, watch::Receiver<Option<Error>>) {
        (self.snapshot.subscribe(), self.behind.subscribe())
    }

    pub async fn run(self) {
        loop {
            // A keyspace that returns may have other indexes, so each round begins with a listing.
            let Err(error) = self.follow().await;
            self.interrupted(&error);
            sleep(REFUSAL_PAUSE).await;
        }
    }

    async fn follow(&self) -> Result<Infallible, Error> {
        self.depth.store(self.read_depth().await?, Ordering::Relaxed);
        let stream_reader = StreamReader::with_state(self.group.clone(), self.key.clone(), self);
        tokio::select! {
            error = stream_reader.run() => Err(error),
            error = self.provide_goals() => Err(error),
        }
    }

    async fn read_depth(&self) -> Result<u32, Error> {
        Ok(self.group.keyspace().await?.map_or(0, |keyspace| keyspace.partition_depth))
    }

    /// Reads a goal whenever the mirror needs one. Returns only if the cache has to start over.
    async fn provide_goals(&self) -> Error {
        loop {
            let needed = self.mirror.lock().needs_goal();
            let Some(epoch) = needed else {
                self.needs_goal.notified().await;
                continue;
            };
            match self.read_goal().await {
                Ok(Some(goal)) => {
                    self.update(|mirror| mirror.set_goal(epoch, goal));
                    self.has_goal.notify_one();
                }
                Ok(None) => {
                    let message = "the keyspace was created again with another partition depth";
                    return Error::did_not_happen(Reason::Unspecified, message);
                }
                Err(error) => {
                    let failures = self.report_failure(&error);
                    sleep(retry::delay(failures)).await;
                }
            }
        }
    }

    /// The positions after every change of the key that was committed before this call. `None` if the keyspace has another
    /// depth than the copy was made for.
    async fn read_goal(&self) -> Result<Option<Vec<Position>>, Error> {
        let depth = self.read_depth().await?;
        if depth != self.depth.load(Ordering::Relaxed) {
            return Ok(None);
        }
        if partition::of(&self.key, depth).is_none() {
            let cursor = list::watch_cursor(&self.group, self.key.clone()).await?;
            let missing = || Error::did_not_happen(Reason::Unspecified, "the listing has no cursor");
            return Ok(Some(Cursor::read(&cursor).ok_or_else(missing)?.positions));
        }
        let answer = self.group.read(&self.key).await?;
        // An event reports the last change below the key at once, whereas later indexes come only with a progress mark.
        let last_change = answer.node.map_or(answer.index, |node| node.update_index);
        Ok(Some(vec![Position { index: last_change + 1, ..Position::default() }]))
    }

    /// Changes the mirror, and publishes the resulting snapshot and status.
    fn update(&self, change: impl FnOnce(&mut Mirror)) {
        let mut mirror = self.mirror.lock();
        change(&mut mirror);
        let snapshot = mirror.take_changed();
        // Update the status first, so that a reader woken by the new snapshot finds the cache current.
        if mirror.is_current() {
            self.failures.store(0, Ordering::Relaxed);
            self.behind.send_if_modified(|behind| behind.take().is_some());
        }
        if let Some(snapshot) = snapshot {
            self.snapshot.send_replace(snapshot);
        }
        if mirror.needs_goal().is_some() {
            self.needs_goal.notify_one();
        }
    }

    /// Returns the number of failures in a row.
    fn report_failure(&self, error: &Error) -> u32 {
        let failures = self.failures.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        if failures % FAILURES_PER_WARNING == FAILURES_BEFORE_WARNING {
            let key = String::from_utf8_lossy(&self.key);
            tracing::warn!(%key, %error, "a cache is behind; still trying");
        }
        self.behind.send_replace(Some(error.clone()));
        failures
    }
}

impl Sink for Updater {
    async fn ready(&self) {}

    /// Requests a progress mark at most once for each goal, because a large response on a narrow link looks like an
    /// idle stream.
    async fn needs_progress_mark(&self) {
        loop {
            self.has_goal.notified().await;
            sleep(GOAL_WAIT).await;
            if !self.mirror.lock().is_current() {
                return;
            }
        }
    }

    fn resync(&self, state: Resync, mark: Response) {
        self.mirror.lock().replace(&state.nodes, self.depth.load(Ordering::Relaxed));
        self.deliver(mark);
    }

    fn deliver(&self, response: Response) {
        if !response.missing_shards.is_empty() {
            let message = format!("the changes of the shards {:?} are held up", response.missing_shards);
            self.report_failure(&Error::did_not_happen(Reason::GroupNotReady, message));
        }
        self.update(|mirror| mirror.apply(response));
    }

    fn interrupted(&self, cause: &Error) {
        self.mirror.lock().interrupt();
        self.report_failure(cause);
    }
}
