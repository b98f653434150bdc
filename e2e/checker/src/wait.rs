//! Waits for a condition, never for a time that should be enough.
//!
//! Tests that return errors call [`wait_until`] or [`poll_slowly`]. Tests that panic call [`eventually`], or
//! [`eventually_blocking`] if they have no runtime. All of them use tokio's clock, so they also work when it is
//! paused.

use anyhow::{Result, bail};
use std::fmt::Debug;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long [`eventually`] waits: enough for a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// What one check of a condition found.
pub trait Observation {
    /// What the wait returns.
    type Value;

    /// The value if the condition holds.
    ///
    /// # Errors
    /// With a description of what was found instead.
    fn into_value(self) -> Result<Self::Value, String>;
}

/// For checks that report everything else as an error.
impl Observation for () {
    type Value = ();

    fn into_value(self) -> Result<(), String> {
        Ok(())
    }
}

impl Observation for bool {
    type Value = ();

    fn into_value(self) -> Result<(), String> {
        if self { Ok(()) } else { Err("false".to_owned()) }
    }
}

impl<T> Observation for Option<T> {
    type Value = T;

    fn into_value(self) -> Result<T, String> {
        self.ok_or_else(|| "none".to_owned())
    }
}

impl<T, Found: Debug> Observation for Result<T, Found> {
    type Value = T;

    fn into_value(self) -> Result<T, String> {
        self.map_err(|found| format!("{found:?}"))
    }
}

/// Repeats `check` until it observes `()`, `true`, `Some` or `Ok`. Errors of `check` are retried too.
///
/// The pause between checks grows from 50 to 200 ms, because they usually query other processes.
///
/// # Errors
/// When the condition does not hold within `within`. The message contains `what` and the last result.
pub async fn wait_until<O: Observation>(
    what: &str,
    within: Duration,
    check: impl AsyncFnMut() -> Result<O>,
) -> Result<O::Value> {
    repeat(what, within, Duration::from_millis(50), check).await
}

/// Like [`wait_until`], for an expensive check, such as one that runs `kubectl` or downloads a log. The pause grows from
/// 250 ms to 1 s, so it may miss a brief state.
///
/// # Errors
/// When the condition does not hold within `within`.
pub async fn poll_slowly<O: Observation>(
    what: &str,
    within: Duration,
    check: impl AsyncFnMut() -> Result<O>,
) -> Result<O::Value> {
    repeat(what, within, Duration::from_millis(250), check).await
}

async fn repeat<O: Observation>(
    what: &str,
    within: Duration,
    first_pause: Duration,
    mut check: impl AsyncFnMut() -> Result<O>,
) -> Result<O::Value> {
    let timer = Timer::start(what, within);
    loop {
        match check().await.map_err(|error| format!("{error:#}")).and_then(O::into_value) {
            Ok(value) => return Ok(value),
            Err(last) => {
                let pause = timer.began.elapsed() / 50;
                timer.pause(pause.clamp(first_pause, 4 * first_pause), &last).await?;
            }
        }
    }
}

/// Like [`wait_until`], for state in this process: checks every 10 ms, and can be part of a spawned task.
///
/// # Panics
/// When the condition does not hold within [`WAIT_TIMEOUT`].
pub async fn eventually<O: Observation, F: Future<Output = O>>(
    what: &str,
    mut check: impl FnMut() -> F,
) -> O::Value {
    let timer = Timer::start(what, WAIT_TIMEOUT);
    loop {
        let last = match check().await.into_value() {
            Ok(value) => return value,
            Err(last) => last,
        };
        if let Err(error) = timer.pause(Duration::from_millis(10), &last).await {
            panic!("{error}");
        }
    }
}

/// [`eventually`] for a thread outside any runtime.
///
/// # Panics
/// When the condition does not hold within [`WAIT_TIMEOUT`].
pub fn eventually_blocking<O: Observation>(what: &str, mut check: impl FnMut() -> O) -> O::Value {
    // The check runs outside this runtime, so that it may block on another one.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let timer = Timer::start(what, WAIT_TIMEOUT);
    loop {
        let last = match check().into_value() {
            Ok(value) => return value,
            Err(last) => last,
        };
        if let Err(error) = runtime.block_on(timer.pause(Duration::from_millis(10), &last)) {
            panic!("{error}");
        }
    }
}

struct Timer<'a> {
    what: &'a str,
    began: Instant,
    within: Duration,
}

impl<'a> Timer<'a> {
    fn start(what: &'a str, within: Duration) -> Self {
        Timer { what, began: Instant::now(), within }
    }

    /// Sleeps until the next check, or fails if the time is up.
    async fn pause(&self, pause: Duration, last: &str) -> Result<()> {
        let Timer { what, began, within } = self;
        if began.elapsed() >= *within {
            bail!("timed out after {within:?} waiting for: {what}; last result: {last}");
        }
        sleep(pause).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::{Context, anyhow};
    use std::future::ready;

    #[tokio::test]
    async fn errors_and_other_states_are_retried() {
        let mut results = [Err(anyhow!("no connection")), Ok(None), Ok(Some(7))].into_iter();
        let value = wait_until("seven", WAIT_TIMEOUT, async || results.next().expect("a result")).await;
        assert_eq!(value.unwrap(), 7);
    }

    #[tokio::test]
    async fn a_timeout_names_the_condition_and_the_last_result() {
        let error = wait_until("a leader", Duration::ZERO, async || Ok(Err::<(), _>([1, 2]))).await;
        assert_eq!(
            error.unwrap_err().to_string(),
            "timed out after 0ns waiting for: a leader; last result: [1, 2]"
        );
        let fails = async || Err::<(), _>(anyhow!("refused")).context("no connection");
        let error = wait_until("a leader", Duration::from_millis(60), fails).await;
        assert!(error.unwrap_err().to_string().ends_with("no connection: refused"));
    }

    #[tokio::test]
    async fn a_spawned_task_can_wait() {
        let mut counts = 0..;
        let third = eventually("three checks", move || ready(counts.next().filter(|count| *count == 2)));
        assert_eq!(tokio::spawn(third).await.unwrap(), 2);
    }

    #[test]
    fn a_blocking_check_may_use_a_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut counts = 0..;
        eventually_blocking("three checks", || runtime.block_on(ready(counts.next() == Some(2))));
        assert_eq!(counts.next(), Some(3));
    }
}
