//! Simulated time. All processes run through one tick before any of them begins the next.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Milliseconds; as a point in time, since the start of the run.
pub type Ms = u64;

static TICK: AtomicU64 = AtomicU64::new(0);
/// The clock of the standard library stands still outside of a runtime, so all runtimes begin at this reading.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Begins a tick. Must be called outside of any process.
pub(crate) fn begin_tick(at: Ms) {
    LazyLock::force(&ORIGIN);
    TICK.store(at, Relaxed);
}

/// When the present tick began.
pub fn tick() -> Ms {
    TICK.load(Relaxed)
}

/// The time in the running process, or else that of the tick.
pub(crate) fn now() -> Ms {
    Handle::try_current().map_or_else(|_| tick(), |_| ORIGIN.elapsed().as_millis() as Ms)
}

pub(crate) fn instant(at: Ms) -> Instant {
    *ORIGIN + ms(at)
}

pub(crate) fn ms(time: Ms) -> Duration {
    Duration::from_millis(time)
}

pub(crate) async fn sleep(time: Ms) {
    tokio::time::sleep(ms(time)).await;
}

/// A time in seconds, for people.
pub fn show(time: Ms) -> String {
    format!("{}.{:03} s", time / 1_000, time % 1_000)
}
