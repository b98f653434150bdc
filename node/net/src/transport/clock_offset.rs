//! Measures the offset of each peer's wall clock, with Cristian's algorithm: the peer reads its clock at some moment
//! between a ping and its answer.

use super::call::call;
use super::cluster_time::PeerClock;
use super::{Peer, Shared};
use dtkv_node_base::clock;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use std::sync::Arc;
use std::time::Duration;

/// The nonce of a ping that asks for the clock. An earlier release answers with an ordinary pong.
pub(super) const CLOCK_NONCE: u64 = u64::MAX;
/// With a longer RTT, the answer would say little about the clock.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
/// Each of the times is rounded down to ms.
const ROUNDING_MS: i128 = 3;
/// A measurement is reported for this many ping intervals.
const PINGS_VALID: u32 = 32;

impl Peer {
    /// The last reading of the peer's clock, if it is recent.
    pub(super) fn recent_clock(&self, ping_interval: Duration) -> Option<PeerClock> {
        self.clock.lock().filter(|reading| reading.answered_at.elapsed() < ping_interval * PINGS_VALID)
    }

    /// The offset of the peer's clock from this node's: positive if it is ahead, negative if it is behind. Of all offsets
    /// that fit the measurement, this is the closest to zero, so the true offset has at least this magnitude. `None`
    /// without a recent measurement.
    pub(super) fn clock_offset_ms(&self, ping_interval: Duration) -> Option<i64> {
        let PeerClock { wall_ms, asked_at, answered_at } = self.recent_clock(ping_interval)?;
        // The thread may pause between two readings, which adds to the uncertainty.
        let now_before = clock::now();
        let own_ms = clock::wall_ms();
        let now_after = clock::now();
        let earliest_ms = wall_ms.saturating_add((now_before - answered_at).as_millis() as u64);
        let uncertainty = (answered_at - asked_at) + (now_after - now_before);
        Some(certain_offset_ms(earliest_ms, own_ms, uncertainty))
    }
}

/// Measures once, in the background.
pub(super) fn measure(shared: &Arc<Shared>, peer: Arc<Peer>) {
    if !peer.control.is_connected() {
        return;
    }
    let owner = shared.clone();
    shared.spawn(async move {
        let ping = pb::Message { body: Some(Body::Ping(CLOCK_NONCE)), ..pb::Message::default() };
        let asked_at = clock::now();
        let answer = call(peer.control.clone(), ping, ROUND_TRIP_MAX).await;
        if let Ok(pb::Message { body: Some(Body::ClockPong(wall_ms)), .. }) = answer {
            *peer.clock.lock() = Some(PeerClock { wall_ms, asked_at, answered_at: clock::now() });
            update_cluster_time(&owner);
        }
    });
}

/// Updates the cluster time from the recent readings, which drops the old ones.
pub(super) fn update_cluster_time(shared: &Shared) {
    let peers = shared.peers().into_iter().filter(|peer| !shared.book.is_tombstone(peer.node));
    let clocks = Vec::from_iter(peers.filter_map(|peer| peer.recent_clock(shared.options.ping_interval)));
    shared.cluster_time.update(&clocks);
}

/// The offset closest to zero that fits a clock which shows `their_ms`, or up to `uncertainty` more. So a slow link
/// never looks like a wrong clock.
fn certain_offset_ms(their_ms: u64, own_ms: u64, uncertainty: Duration) -> i64 {
    let difference = i128::from(their_ms) - i128::from(own_ms);
    let lowest = difference - ROUNDING_MS;
    let highest = difference + uncertainty.as_millis() as i128 + ROUNDING_MS;
    0_i128.clamp(lowest, highest).clamp((-i64::MAX).into(), i64::MAX.into()) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_is_taken_off_in_both_directions() {
        let offset = |their_ms| certain_offset_ms(their_ms, 10_000, Duration::from_millis(1_000));
        assert_eq!([9_000, 9_500, 10_000].map(offset), [0, 0, 0]);
        assert_eq!([12_000, 7_000, u64::MAX].map(offset), [1_997, -1_997, i64::MAX]);
    }
}
