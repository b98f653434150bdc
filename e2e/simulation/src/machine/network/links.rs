//! The latency and the bandwidth of links, apart from faults.

use crate::time::Ms;
use crate::trace::{ADMIN, PROCESSES, ProcessId};
use std::fmt;

/// The smallest round-robin quantum: one packet on Ethernet.
const QUANTUM_BYTES_MIN: usize = 1_460;
/// The rate for which a window grows on a long link that is not narrow.
const WIDE_BYTES_PER_SECOND: u64 = 12_500_000;

/// By default, a local network without a limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Links {
    /// The longest round trip between two regions.
    pub round_trip: Ms,
    /// The additional one-way latency between two regions.
    pub delay: Ms,
    /// The region of each process. Clones are in a further one.
    pub regions: [usize; ADMIN + 1],
    /// The bandwidth of a machine, for all its connections together, in each direction.
    pub bytes_per_second: Option<u64>,
}

impl Links {
    pub(super) fn delay_between(&self, [a, b]: [ProcessId; 2]) -> Ms {
        if self.regions.get(a) == self.regions.get(b) { 0 } else { self.delay }
    }

    /// The bandwidth-delay product of a connection, by which TCP widens its window.
    pub(super) fn bytes_in_flight(&self, processes: [ProcessId; 2]) -> usize {
        (self.bytes_per_second.unwrap_or(WIDE_BYTES_PER_SECOND) * self.delay_between(processes) / 1_000)
            as usize
    }

    /// The round-robin quantum on a narrow link: the bytes of 2 ms.
    pub(super) fn quantum_bytes(&self) -> Option<usize> {
        self.bytes_per_second.map(|rate| QUANTUM_BYTES_MIN.max(rate as usize / 500))
    }

    /// The time that a check adds to its timeout for a local network: ten round trips, and the transfer of
    /// `owed_bytes`.
    pub fn allowance(&self, owed_bytes: u64) -> Ms {
        10 * self.round_trip + self.bytes_per_second.map_or(0, |rate| owed_bytes * 1_000 / rate)
    }
}

impl fmt::Display for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.round_trip {
            0 => f.write_str("one region")?,
            time => write!(f, "round trips of {time} ms between the regions {:?}", &self.regions[1..])?,
        }
        self.bytes_per_second.map_or(Ok(()), |rate| write!(f, ", {} Mbit/s", rate / 125_000))
    }
}

/// Token buckets: the bytes that each machine may still send and receive in this tick. A quantum may overdraw a bucket,
/// which later ticks pay for.
#[derive(Default)]
pub(super) struct Budgets {
    sending: [i64; PROCESSES],
    receiving: [i64; PROCESSES],
}

impl Budgets {
    /// Begins a tick in which a link carries this many bytes. Unused budget does not carry over.
    pub fn refill(&mut self, bytes: u64) {
        for left in self.sending.iter_mut().chain(&mut self.receiving) {
            *left = (*left).min(0) + bytes.cast_signed();
        }
    }

    pub fn has_budget(&self, from: ProcessId, to: ProcessId) -> bool {
        self.sending[from] > 0 && self.receiving[to] > 0
    }

    pub fn spend(&mut self, from: ProcessId, to: ProcessId, bytes: usize) {
        self.sending[from] -= bytes as i64;
        self.receiving[to] -= bytes as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that some connections carry together in 100 ticks of 1,000 bytes, after an idle time.
    fn carried(connections: &[(ProcessId, ProcessId)]) -> usize {
        let mut budgets = Budgets::default();
        let mut bytes = 0;
        (0..100).for_each(|_| budgets.refill(1_000));
        for _ in 0..100 {
            budgets.refill(1_000);
            for &(from, to) in connections {
                while budgets.has_budget(from, to) {
                    budgets.spend(from, to, 2_500);
                    bytes += 2_500;
                }
            }
        }
        bytes
    }

    #[test]
    fn the_connections_of_a_machine_share_its_rate_in_each_direction() {
        assert_eq!(carried(&[(1, 2), (1, 3)]), 100_000);
        assert_eq!(carried(&[(2, 1), (3, 1)]), 100_000);
        assert_eq!(carried(&[(1, 2), (2, 1)]), 200_000);
    }

    #[test]
    fn rules_allow_ten_round_trips_and_the_time_for_owed_bytes() {
        assert_eq!(Links::default().allowance(1 << 30), 0);
        let links = Links { round_trip: 400, bytes_per_second: Some(125_000), ..Links::default() };
        assert_eq!(links.allowance(250_000), 6_000);
    }
}
