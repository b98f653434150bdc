//! Capped exponential backoff. Callers add the jitter that they need, so this module neither draws random numbers nor
//! reads a clock.

use std::time::Duration;

/// A sequence of delays that double from `first` up to `max`, and a position in that sequence.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    position: u32,
}

impl Backoff {
    /// No delay exceeds `max`, not even the first one.
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, position: 0 }
    }

    /// The delay at a position, counted from 0. For callers that count their failures themselves.
    pub fn delay_at(&self, position: u32) -> Duration {
        let factor = 2_u32.saturating_pow(position);
        self.first.saturating_mul(factor).min(self.max)
    }

    /// Returns the current delay, and advances to the next one.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay_at(self.position);
        self.position = self.position.saturating_add(1);
        delay
    }

    /// Returns to the first delay.
    pub fn reset(&mut self) {
        self.position = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backoff(first_ms: u64, max_ms: u64) -> Backoff {
        Backoff::new(Duration::from_millis(first_ms), Duration::from_millis(max_ms))
    }

    fn next_ms<const N: usize>(backoff: &mut Backoff) -> [u128; N] {
        std::array::from_fn(|_| backoff.next_delay().as_millis())
    }

    #[test]
    fn delays_double_up_to_the_maximum_and_start_again_after_a_reset() {
        let mut backoff = backoff(50, 300);
        assert_eq!(next_ms(&mut backoff), [50, 100, 200, 300, 300]);
        backoff.reset();
        assert_eq!(next_ms(&mut backoff), [50, 100]);
    }

    #[test]
    fn the_maximum_also_caps_the_first_delay() {
        assert_eq!(next_ms(&mut backoff(50, 20)), [20, 20]);
    }

    #[test]
    fn the_delay_at_a_position_does_not_depend_on_the_current_one() {
        let mut backoff = backoff(50, 300);
        backoff.next_delay();
        assert_eq!([0, 1, 2, 3].map(|position| backoff.delay_at(position).as_millis()), [50, 100, 200, 300]);
    }

    #[test]
    fn nothing_overflows_after_many_failures() {
        let mut backoff = Backoff { position: u32::MAX, ..backoff(50, 300) };
        assert_eq!(next_ms(&mut backoff), [300, 300]);
        assert_eq!(Backoff::new(Duration::MAX, Duration::MAX).delay_at(40), Duration::MAX);
    }
}
