//! A congestion window for the copy of a split: limits the bytes in flight to what the link and the disks can take.
//!
//! As in TCP's slow start, the window begins small and doubles while pieces are fast, so it also fits a narrow link. A
//! slow piece halves it.

use super::throttle::DISK_QUEUE_DIVISOR;
use std::time::Duration;

const BYTES_MIN: usize = 1 << 10;
/// Nearly empty pieces are fast on any link, so beyond this size the window grows only with the measured rate.
const UNTRIED_BYTES_MAX: usize = 128 << 10;
const BYTES_MAX: usize = 4 << 20;
/// A piece that takes longer halves the window.
const PIECE_TIME: Duration = Duration::from_secs(1);

pub(super) struct Window {
    bytes: usize,
    bytes_max: usize,
}

impl Window {
    /// Caps the window at a fraction of the disk queue, because a node with a full queue refuses the writes of clients.
    /// This node's limit stands in for those of the child's nodes.
    pub fn new(disk_queue_bytes: usize) -> Window {
        Window {
            bytes: BYTES_MIN,
            bytes_max: (disk_queue_bytes / DISK_QUEUE_DIVISOR).clamp(BYTES_MIN, BYTES_MAX),
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adjusts the window to a sample: `carried_bytes` have arrived in the time `took`.
    pub fn record_sample(&mut self, carried_bytes: usize, took: Duration) {
        let bytes = if took < PIECE_TIME { 2 * self.bytes } else { self.bytes / 2 };
        let by_rate = (carried_bytes as f64 * PIECE_TIME.div_duration_f64(took)) as usize;
        self.bytes = bytes.clamp(BYTES_MIN, by_rate.max(UNTRIED_BYTES_MAX).min(self.bytes_max));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size at which the window converges on a link with `rate` bytes a second.
    fn converged_bytes(disk_queue_bytes: usize, rate: f64) -> usize {
        let mut window = Window::new(disk_queue_bytes);
        for _ in 0..30 {
            window.record_sample(window.bytes(), Duration::from_secs_f64(window.bytes() as f64 / rate));
        }
        window.bytes()
    }

    #[test]
    fn the_window_fits_the_link_and_leaves_most_of_the_disk_queue_to_clients() {
        assert_eq!(converged_bytes(64 << 20, 1e9), BYTES_MAX);
        assert_eq!(converged_bytes(256 << 10, 1e9), 64 << 10);
        assert!((100_000..=200_000).contains(&converged_bytes(64 << 20, 200_000.0)));
    }
}
