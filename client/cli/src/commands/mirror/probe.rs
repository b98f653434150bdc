//! Polls the source for its latest cursor, concurrently with the loop that writes. This measures the lag, and detects a
//! replaced source.

use super::side::Side;
use dtkv_cli::error::CommandError;
use dtkv_client::WatchCursor;
use jiff::Timestamp;
use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

const INTERVAL: Duration = Duration::from_secs(1);
/// How long events may take to reach a goal, before the mirror requests a progress mark.
const MARK_DELAY: Duration = Duration::from_millis(200);

/// Once the feed has reached `cursor`, the target has every write from before `time`.
pub struct Goal {
    pub cursor: WatchCursor,
    pub time: Timestamp,
    /// When to request a progress mark, if no event has reached the goal by then.
    pub mark_due: Option<Instant>,
}

#[derive(Default)]
pub struct Probe {
    latest: Cell<Option<Goal>>,
    has_answer: Notify,
    must_restart: Notify,
}

impl Probe {
    /// Polls the source forever. The caller must keep polling this future: a suspended call can hold the client's
    /// discovery lock, and so block all other calls.
    pub async fn run(&self, source: &Side, mut known: WatchCursor) -> Result<Infallible, CommandError> {
        loop {
            tokio::select! {
                biased;
                () = self.must_restart.notified() => {}
                result = self.send_probe(source, &mut known) => result?,
            }
        }
    }

    async fn send_probe(&self, source: &Side, known: &mut WatchCursor) -> Result<(), CommandError> {
        let time = Timestamp::now();
        let next_at = Instant::now() + INTERVAL;
        *known = source.cursor_after(known).await?;
        let mark_due = Some(Instant::now() + MARK_DELAY);
        self.latest.set(Some(Goal { cursor: known.clone(), time, mark_due }));
        self.has_answer.notify_one();
        sleep_until(next_at).await;
        Ok(())
    }

    /// Waits until there may be a new goal. Cancel safe.
    pub async fn ready(&self) {
        self.has_answer.notified().await;
    }

    pub fn take(&self) -> Option<Goal> {
        self.latest.take()
    }

    /// Asks again at once, and discards the answers to earlier requests.
    pub fn restart(&self) {
        self.latest.take();
        self.must_restart.notify_one();
    }
}
