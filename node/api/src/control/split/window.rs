//! Limits the bytes of a copy that are in flight, so that they fit the link and the disks.
//!
//! The window begins small, and doubles while pieces are quick. So it also fits a narrow link.

use super::throttle::DISK_QUEUE_DIVISOR;
use std::time::Duration;

const BYTES_MIN: usize = 1 << 10;
/// Pieces may be nearly empty, so beyond this the window grows only as far as the link has shown its rate.
const UNTRIED_BYTES_MAX: usize = 128 << 10;
const BYTES_MAX: usize = 4 << 20;
/// A piece that takes longer halves the window.
const PIECE_TIME: Duration = Duration::from_secs(1);

pub(super) struct Window {
    bytes: usize,
    bytes_max: usize,
}

impl Window {
    /// A node with a full disk queue refuses the writes of clients. The limit of this node's queue stands for those of the child's nodes.
    pub fn new(disk_queue_bytes: usize) -> Window {
        Window {
            bytes: BYTES_MIN,
            bytes_max: (disk_queue_bytes / DISK_QUEUE_DIVISOR).clamp(BYTES_MIN, BYTES_MAX),
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes that so many bytes have arrived in the time that a piece took.
    pub fn note(&mut self, carried_bytes: usize, took: Duration) {
        let bytes = if took < PIECE_TIME { 2 * self.bytes } else { self.bytes / 2 };
        let by_rate = (carried_bytes as f64 * PIECE_TIME.div_duration_f64(took)) as usize;
        self.bytes = bytes.clamp(BYTES_MIN, by_rate.max(UNTRIED_BYTES_MAX).min(self.bytes_max));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After many full windows on a link with so many bytes a second.
    fn settled_bytes(disk_queue_bytes: usize, rate: f64) -> usize {
        let mut window = Window::new(disk_queue_bytes);
        for _ in 0..30 {
            window.note(window.bytes(), Duration::from_secs_f64(window.bytes() as f64 / rate));
        }
        window.bytes()
    }

    #[test]
    fn the_window_fits_the_link_and_leaves_most_of_the_disk_queue_to_clients() {
        assert_eq!(settled_bytes(64 << 20, 1e9), BYTES_MAX);
        assert_eq!(settled_bytes(256 << 10, 1e9), 64 << 10);
        assert!((100_000..=200_000).contains(&settled_bytes(64 << 20, 200_000.0)));
    }
}
