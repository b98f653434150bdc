//! Follows keys for `dtkv run` and `dtkv render`: says when to read them again, and logs what fails.
//!
//! Watches only report that something has changed. The keys are then read anew, because the events of several
//! watches do not show where a log entry ends.

mod read;
mod snapshot;

pub use read::read;
pub use snapshot::{Reach, Snapshot, Wanted, name_of};

use crate::args::{Freshness, Pace};
use crate::context::Context;
use crate::output::log;
use crate::settings::Settings;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Group;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Watches wait for an outage to end without a word, so a read at this interval has to notice it.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

pub struct Follower {
    settings: Settings,
    pace: Pace,
    group: Option<Group>,
    watches: BTreeMap<Bytes, Watch>,
    changed: Arc<Notify>,
    /// The number of attempts that have failed in a row, and the last message.
    failures: u32,
    logged: String,
}

impl Follower {
    pub fn new(mut settings: Settings, pace: Pace) -> Follower {
        // A stale read could be older than the change that a watch has reported.
        if settings.freshness == Freshness::Stale {
            settings.freshness = Freshness::Linearizable;
        }
        let (watches, changed) = (BTreeMap::new(), Arc::default());
        Follower { settings, pace, group: None, watches, changed, failures: 0, logged: String::new() }
    }

    /// Connects, unless an earlier call has.
    pub async fn group(&mut self) -> Result<Group, CommandError> {
        if let Some(group) = &self.group {
            return Ok(group.clone());
        }
        let context = Context::connect(self.settings.clone(), false).await?;
        Ok(self.group.insert(context.group()).clone())
    }

    /// Reports changes of other things than keys.
    pub fn changes(&self) -> Arc<Notify> {
        self.changed.clone()
    }

    /// Watches these keys from now on, and no others.
    pub fn watch(&mut self, wanted: &Wanted) {
        let Some(group) = &self.group else { return };
        let mut before = std::mem::take(&mut self.watches);
        for (key, _) in wanted.iter() {
            let start = || Watch(tokio::spawn(watch(group.clone(), key.clone(), self.changed.clone())));
            self.watches.insert(key.clone(), before.remove(key).unwrap_or_else(start));
        }
    }

    /// Repeats an attempt until it succeeds, the user has to correct it, or `--wait` is over.
    pub async fn first<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(&mut Follower) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let began = Instant::now();
        loop {
            let result = attempt(self).await;
            let left = self.pace.wait.saturating_sub(began.elapsed());
            match result {
                Err(error) if error.exit != Exit::Usage && !left.is_zero() => {
                    self.failed(&error.at("waiting"))
                }
                result => {
                    self.succeeded();
                    return result;
                }
            }
            let _ = timeout(left, self.due()).await;
        }
    }

    /// Logs a failure, unless it is the same as the last one, and plans another attempt.
    pub fn failed(&mut self, error: &CommandError) {
        self.failures = self.failures.saturating_add(1);
        if self.logged != error.message {
            log(&error.message);
            self.logged.clone_from(&error.message);
        }
    }

    /// Returns whether the attempt before this one had failed.
    pub fn succeeded(&mut self) -> bool {
        self.logged.clear();
        std::mem::take(&mut self.failures) > 0
    }

    /// Waits until the next attempt is due: changes have settled, or a failure may have passed.
    pub async fn due(&self) {
        tokio::select! {
            () = self.changed.notified() => {}
            () = sleep(pause(self.failures)), if self.failures > 0 => {}
            () = self.outage() => return,
        }
        let settled = async { while timeout(self.pace.settle, self.changed.notified()).await.is_ok() {} };
        let _ = timeout(self.pace.max_delay, settled).await;
        sleep(self.pace.splay.mul_f64(rand::random())).await;
    }

    /// Waits until a read fails.
    async fn outage(&self) {
        let (Some(group), Some(key)) = (&self.group, self.watches.keys().next()) else {
            return pending().await;
        };
        loop {
            sleep(PROBE_INTERVAL).await;
            if group.get(key).await.is_err() {
                return;
            }
        }
    }
}

/// The time before the next attempt, which doubles with each failure.
fn pause(failures: u32) -> Duration {
    PAUSE_MIN.saturating_mul(2_u32.saturating_pow(failures)).min(PAUSE_MAX)
}

/// Dropping it ends the watch.
struct Watch(JoinHandle<()>);

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Reports every change at or below a key, and starts again after a refusal or the end of the keyspace.
async fn watch(group: Group, key: Bytes, changed: Arc<Notify>) {
    let mut failures = 0_u32;
    loop {
        let mut watch = group.watch_events(&key).keys_only().start();
        if watch.begun().await.is_ok() {
            // The key may have changed between its last read and this moment.
            changed.notify_one();
            while watch.next().await.is_ok() {
                failures = 0;
                changed.notify_one();
            }
        }
        // The next read meets the same error, and logs it.
        changed.notify_one();
        failures = failures.saturating_add(1);
        sleep(pause(failures)).await;
    }
}
