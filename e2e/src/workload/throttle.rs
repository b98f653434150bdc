//! Throttles the clients of a test while the test does not need their operations.
//!
//! Tests wait for seconds for elections and timeouts. At full speed, their clients would take CPU time from concurrent
//! tests all that time.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Clients stay at full speed for this long after [`Throttle::hurry`]. Tests inject a fault right after waiting for
/// progress, and that fault must hit operations in flight.
const FULL_SPEED_FOR: Duration = Duration::from_millis(500);
/// Pause between two operations of a client at other times.
const IDLE_PAUSE: Duration = Duration::from_millis(20);

/// The speed of clients: full at first and after each [`Throttle::hurry`], otherwise slow.
#[derive(Debug)]
pub struct Throttle {
    full_speed_pause: Duration,
    hurried_at: Mutex<Instant>,
}

impl Throttle {
    /// At full speed, a client pauses this long between two operations.
    pub fn new(full_speed_pause: Duration) -> Throttle {
        Throttle { full_speed_pause, hurried_at: Mutex::new(Instant::now()) }
    }

    /// Switches to full speed for a moment. Call this repeatedly while the test waits for operations.
    pub fn hurry(&self) {
        *self.hurried_at.lock() = Instant::now();
    }

    /// Sleeps between two operations of a client.
    pub async fn pause(&self) {
        let pause = self.pause_at(Instant::now());
        // Even a sleep of zero waits for the next tick of the timer.
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }

    fn pause_at(&self, now: Instant) -> Duration {
        let is_hurried = now < *self.hurried_at.lock() + FULL_SPEED_FOR;
        if is_hurried { self.full_speed_pause } else { self.full_speed_pause.max(IDLE_PAUSE) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_slow_down_until_the_test_waits_for_them_again() {
        let throttle = Throttle::new(Duration::ZERO);
        let now = Instant::now();
        *throttle.hurried_at.lock() = now - FULL_SPEED_FOR;
        assert_eq!(throttle.pause_at(now), IDLE_PAUSE);
        throttle.hurry();
        assert_eq!(throttle.pause_at(now), Duration::ZERO);
    }
}
