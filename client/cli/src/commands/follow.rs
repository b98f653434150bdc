//! Decides when `dtkv run` and `dtkv render` read their keys again. Changes are debounced, and failed attempts are
//! logged and retried with exponential backoff.
//!
//! Watches only report that something has changed, and the library then reads the keys anew. A cache would not do: events do
//! not say whether a node is temporary, and one stream takes fewer keys than a template may read.

use crate::args::Debounce;
use crate::context::{self, Context};
use crate::output::{log, show};
use crate::settings::Settings;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::selection::{Nodes, Reach, ReadError, Selection};
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, Error, ErrorKind, Group};
use dtkv_host::backoff::Backoff;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Watches wait silently through an outage, so a probe read at this interval has to detect it.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

pub struct KeyWatcher {
    settings: Settings,
    debounce: Debounce,
    group: Option<Group>,
    watches: BTreeMap<Bytes, Watch>,
    changed: Arc<Notify>,
    /// The number of consecutive failed attempts.
    failures: u32,
    /// The last logged error, to avoid repeating it.
    logged: String,
    /// Whether the last attempt to connect or read could not reach the store.
    saw_outage: bool,
}

impl KeyWatcher {
    pub fn new(settings: Settings, debounce: Debounce) -> KeyWatcher {
        let watches = BTreeMap::new();
        let changed = Arc::default();
        KeyWatcher {
            settings,
            debounce,
            group: None,
            watches,
            changed,
            failures: 0,
            logged: String::new(),
            saw_outage: false,
        }
    }

    /// Returns the group, and connects on the first call.
    pub async fn group(&mut self) -> Result<Group, CommandError> {
        if let Some(group) = &self.group {
            return Ok(group.clone());
        }
        let settings = self.settings.clone();
        let builder = context::configured(Client::builder(), &settings).await?;
        let connected = builder.connect(&settings.endpoints).await;
        self.saw_outage = connected.as_ref().is_err_and(is_outage);
        let client = connected.map_err(|error| context::advised(error, &settings))?;
        Ok(self.group.insert(Context { client, settings }.group()).clone())
    }

    /// Like [`read`], and records an outage.
    pub async fn read(&mut self, wanted: &Selection) -> Result<Nodes, CommandError> {
        let result = self.group().await?.read_selection(wanted).await;
        self.saw_outage = matches!(&result, Err(ReadError::Store { source, .. }) if is_outage(source));
        result.map_err(read_failure)
    }

    pub fn saw_outage(&self) -> bool {
        self.saw_outage
    }

    /// A handle for signalling changes to something other than keys, such as a template.
    pub fn changes(&self) -> Arc<Notify> {
        self.changed.clone()
    }

    /// Watches these keys from now on, and no others.
    pub fn watch(&mut self, wanted: &Selection) {
        let Some(group) = &self.group else { return };
        let mut before = std::mem::take(&mut self.watches);
        for (key, _) in wanted.iter() {
            let start = || Watch(tokio::spawn(watch(group.clone(), key.clone(), self.changed.clone())));
            self.watches.insert(key.clone(), before.remove(key).unwrap_or_else(start));
        }
    }

    /// Repeats an attempt until it succeeds, fails with a usage error, or `--wait` has passed.
    pub async fn first<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(&mut KeyWatcher) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let began = Instant::now();
        loop {
            let result = attempt(self).await;
            let left = self.debounce.wait.saturating_sub(began.elapsed());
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

    /// Records a failure, which schedules a retry. It is logged unless the message is the same as last time.
    pub fn failed(&mut self, error: &CommandError) {
        self.failures = self.failures.saturating_add(1);
        if self.logged != error.message {
            log(&error.message);
            self.logged.clone_from(&error.message);
        }
    }

    /// Records a success, and returns whether the previous attempt had failed.
    pub fn succeeded(&mut self) -> bool {
        self.logged.clear();
        std::mem::take(&mut self.failures) > 0
    }

    /// Waits until the next attempt is due: after a debounced change, after the backoff from a failure, or when an
    /// outage begins.
    pub async fn due(&self) {
        self.due_within(None).await;
    }

    /// Like [`KeyWatcher::due`], but without a change it waits at most this long.
    pub async fn due_within(&self, limit: Option<Duration>) {
        tokio::select! {
            biased;
            () = self.changed.notified() => {}
            () = sleep(limit.unwrap_or_default()), if limit.is_some() && self.failures == 0 => return,
            () = sleep(BACKOFF.delay_at(self.failures)), if self.failures > 0 => {}
            () = self.outage() => return,
        }
        let settled = async { while timeout(self.debounce.settle, self.changed.notified()).await.is_ok() {} };
        let _ = timeout(self.debounce.max_delay(), settled).await;
        sleep(self.debounce.splay.mul_f64(rand::random())).await;
    }

    /// Probes the store periodically, and returns when a read fails.
    async fn outage(&self) {
        let (Some(group), Some(key)) = (&self.group, self.watches.keys().next()) else {
            return pending().await;
        };
        loop {
            sleep(PROBE_INTERVAL).await;
            if group.read_selection(&Selection::one(key, Reach::Node)).await.is_err() {
                return;
            }
        }
    }
}

/// Whether the store could not be reached. Refused credentials and a missing keyspace are answers, not outages.
fn is_outage(error: &Error) -> bool {
    use Reason::{GroupNotReady, NotLeader, Overloaded, Stopping, Timeout, Unspecified};
    matches!(error.kind(), ErrorKind::DidNotHappen | ErrorKind::OutcomeUnknown)
        && matches!(error.reason(), Unspecified | NotLeader | GroupNotReady | Overloaded | Stopping | Timeout)
}

/// Reads the keys, and converts errors to [`CommandError`].
pub async fn read(group: &Group, wanted: &Selection) -> Result<Nodes, CommandError> {
    group.read_selection(wanted).await.map_err(read_failure)
}

pub fn read_failure(error: ReadError) -> CommandError {
    match error {
        ReadError::Store { key: Some(key), source } => {
            CommandError::from(source).at(format!("cannot read {}", name_of(&key)))
        }
        ReadError::Store { key: None, source } => CommandError::from(source).at("cannot read the keys"),
        ReadError::TooLarge => CommandError::refused(error.to_string()),
        ReadError::Contended => CommandError::failed(error.to_string()),
    }
}

/// A key for messages.
pub fn name_of(key: &[u8]) -> String {
    if key.is_empty() { "the root".to_owned() } else { show(key) }
}

/// The task of one watch, which is aborted on drop.
struct Watch(JoinHandle<()>);

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Signals every change at or below a key. Restarts the watch after a refusal, or after the keyspace was destroyed.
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
        // Trigger a read, which will hit the same error and log it.
        changed.notify_one();
        failures = failures.saturating_add(1);
        sleep(BACKOFF.delay_at(failures)).await;
    }
}
