//! A local copy of a directory, which a watch keeps current: the reflector pattern.
//!
//! A listing takes several reads, so it may show a part of a write. A watch that has resumed may be far behind. One
//! rule covers both: a linearizable read finds the store's current indexes (the *goal*), and the copy is shown or
//! called current only once the watch has reached them.

#[cfg(feature = "serde")]
mod deserialize;
mod mirror;
mod snapshot;
mod updater;

#[cfg(feature = "serde")]
pub use deserialize::DeserializeError;
pub use snapshot::Snapshot;

use crate::dispatch::task_ended;
use crate::error::Error;
use crate::group::Group;
use crate::limits::check_key_or_root;
use crate::retry;
use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};
use updater::Updater;

/// A copy of the values at and below a key. It lags behind writes, also those of this client, and shows each write wholly or
/// not at all.
///
/// It never stops trying: it keeps its last state through outages, missing rights and a missing keyspace, and
/// [`Cache::behind`] returns the cause meanwhile. Clones share the copy. Dropping the last one ends the updates.
#[derive(Clone)]
pub struct Cache {
    snapshot: watch::Receiver<Snapshot>,
    behind: watch::Receiver<Option<Error>>,
    _updates: Arc<DropGuard>,
}

impl Group {
    /// Loads a directory, and keeps the copy current. The key need not exist, and may be
    /// [above the partitions](crate#keys-above-the-partitions).
    ///
    /// ```no_run
    /// # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// let mut cache = config.cache("app").await?;
    /// let mut snapshot = cache.snapshot();
    /// loop {
    ///     println!("the port is {:?}", snapshot.text("app.port"));
    ///     snapshot = cache.changed().await;
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the first state cannot be loaded; see [`Group`](Group#errors).
    pub async fn cache(&self, key: impl AsRef<[u8]>) -> Result<Cache, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        check_key_or_root(&key).map_err(Error::refused)?;
        let updater = Updater::new(self.clone(), key);
        let (snapshot, behind) = updater.subscribe();
        let stop = CancellationToken::new();
        self.handle.shared().runtime.spawn(stop.clone().run_until_cancelled_owned(updater.run()));
        let mut cache = Cache { snapshot, behind, _updates: Arc::new(stop.drop_guard()) };
        cache.loaded(self.deadline()).await?;
        Ok(cache)
    }
}

impl Cache {
    /// Returns the current values. This takes constant time, and a snapshot that you keep delays no update.
    pub fn snapshot(&self) -> Snapshot {
        self.snapshot.borrow().clone()
    }

    /// Waits until the copy has changed since it was loaded, or since this method last returned, and returns a snapshot.
    /// Changes in between are merged. Cancel safe.
    pub async fn changed(&mut self) -> Snapshot {
        if self.snapshot.changed().await.is_err() {
            // `behind` reports that the updates have ended.
            return std::future::pending().await;
        }
        self.snapshot.borrow_and_update().clone()
    }

    /// Returns `None` while changes arrive, and otherwise the cause; report it in your health check. Noticing a silent
    /// connection takes up to two progress intervals of the nodes, 10 s by default.
    pub fn behind(&self) -> Option<Error> {
        if self.behind.has_changed().is_err() {
            return Some(task_ended());
        }
        self.behind.borrow().clone()
    }

    /// Waits for the first snapshot. The deadline applies only after a failure, so a large directory may take longer to
    /// load.
    async fn loaded(&mut self, deadline: Instant) -> Result<(), Error> {
        let mut has_failed = false;
        loop {
            tokio::select! {
                biased;
                loaded = self.snapshot.changed() => return loaded.map_err(|_| task_ended()),
                _ = self.behind.changed() => has_failed = true,
                () = sleep_until(deadline), if has_failed => {}
            }
            // The first snapshot is about to follow.
            let Some(error) = self.behind() else {
                return self.snapshot.changed().await.map_err(|_| task_ended());
            };
            if !retry::may_succeed_later(&error) || Instant::now() >= deadline {
                return Err(error);
            }
        }
    }
}

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cache").field("snapshot", &self.snapshot()).field("behind", &self.behind()).finish()
    }
}
