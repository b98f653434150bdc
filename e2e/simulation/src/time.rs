//! Simulated time. All processes run through one tick before any of them begins the next.

use crate::trace::{self, ProcessId};
use std::cell::RefCell;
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

thread_local! {
    static DRIFTS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

/// Slows the monotonic clock of each node by this many ppm. No clock runs fast, so that no TTL expires early by the
/// true time.
pub(crate) fn set_drifts(drifts: &[u64]) {
    DRIFTS.set(drifts.to_vec());
}

/// What the monotonic clock of a process shows at this time.
pub(crate) fn on_clock_of(process: ProcessId, at: Ms) -> Ms {
    let drift = DRIFTS.with_borrow(|drifts| drifts.get(process.checked_sub(1)?).copied());
    at - at * drift.unwrap_or(0) / 1_000_000
}

/// The longest true duration that any node's drifting clock can measure as `time`.
pub(crate) fn stretched(time: Ms) -> Ms {
    let drift = DRIFTS.with_borrow(|drifts| drifts.iter().copied().max());
    drift.map_or(time, |drift| time + (time * drift).div_ceil(1_000_000 - drift) + 1)
}

/// Begins a tick. Must be called outside of any process.
pub(crate) fn begin_tick(at: Ms) {
    LazyLock::force(&ORIGIN);
    TICK.store(at, Relaxed);
}

/// When the present tick began.
pub fn tick() -> Ms {
    TICK.load(Relaxed)
}

/// The true time in the running process, or else that of the tick.
pub(crate) fn now() -> Ms {
    let lost = tick() - on_clock_of(trace::running(), tick());
    Handle::try_current().map_or_else(|_| tick(), |_| ORIGIN.elapsed().as_millis() as Ms + lost)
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
