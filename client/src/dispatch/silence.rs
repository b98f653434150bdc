//! Failover from silent nodes: requests leave a node that does not answer as soon as another one leads their group.
//!
//! The client asks the other nodes for the leader, with backoff. As long as they name the silent node, or no leader,
//! the requests stay there, so a slow leader gets none of them twice. But if the node does not answer probes either,
//! another node forwards the requests (a detour). A node is not silent while a slow transfer makes progress on its
//! connection.

use super::Shared;
use super::lane::{Lane, of_kind};
use super::pipe::{Pipe, SILENCE_MAX};
use crate::error::Error;
use crate::route::{Hop, Wanted, is_hung};
use crate::v1::failure::Reason;
use rustc_hash::FxHashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often to check whether the requests still wait.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A node, and the lanes that wait for it.
type Silent = (Arc<Pipe>, Vec<Arc<Lane>>);

/// The task that looks for other nodes while some do not answer.
pub(super) async fn leave_silent_nodes(shared: Arc<Shared>) {
    while !shared.is_closed() {
        shared.dispatch.silence.notified().await;
        // Add jitter, because all clients of a node notice its silence at the same time.
        sleep(CHECK_INTERVAL.mul_f64(rand::random())).await;
        let since = Instant::now();
        loop {
            let silent = shared.silent();
            if silent.is_empty() || shared.is_closed() {
                break;
            }
            tokio::join!(shared.follow_leaders(&silent, since), shared.leave_hung_replicas(&silent));
            sleep(CHECK_INTERVAL).await;
        }
    }
}

fn needs_leader(lane: &Lane) -> bool {
    !lane.kind.any_replica()
}

impl Shared {
    fn silent(&self) -> Vec<Silent> {
        let now = Instant::now();
        let pipes = self.every_pipe().into_iter().map(|pipe| (pipe.silent(now), pipe));
        let waiting = pipes.filter(|(lanes, _)| !lanes.is_empty());
        waiting
            .filter(|(_, pipe)| !self.channels.is_transferring(&pipe.hop.address))
            .map(|(lanes, pipe)| (pipe, lanes))
            .collect()
    }

    /// Asks who leads the groups of silent nodes, and moves those with another leader. This includes groups without
    /// requests, so that the next ones do not have to wait.
    async fn follow_leaders(self: &Arc<Self>, silent: &[Silent], since: Instant) {
        let silent: Vec<&Silent> =
            silent.iter().filter(|(_, lanes)| lanes.iter().any(|lane| needs_leader(lane))).collect();
        if silent.is_empty() {
            return;
        }
        let addresses = silent.iter().map(|(pipe, _)| pipe.hop.address.clone()).collect();
        self.router.ask_others(&self.channels, &addresses, SILENCE_MAX + since.elapsed()).await;
        let groups = self.every_group();
        for (pipe, lanes) in silent {
            let is_there = |lane: &&Arc<Lane>| lane.route().is_some_and(|route| Arc::ptr_eq(&route, pipe));
            let there = groups.iter().flat_map(|lanes| lanes.all()).filter(is_there);
            for lane in lanes.iter().chain(there).filter(|lane| needs_leader(lane)) {
                self.leave_silent(pipe, lane);
            }
        }
    }

    /// Moves stale reads, which any replica can answer, off a hung node, but not off a slow one.
    async fn leave_hung_replicas(self: &Arc<Self>, silent: &[Silent]) {
        for (pipe, lanes) in silent {
            let lanes: Vec<&Arc<Lane>> = lanes.iter().filter(|lane| !needs_leader(lane)).collect();
            if !lanes.is_empty() && is_hung(&self.channels, &pipe.hop.address).await {
                self.router.record_silence(&pipe.hop.address);
                lanes.into_iter().for_each(|lane| self.leave_silent(pipe, lane));
            }
        }
    }

    /// Moves a lane with its requests from a node that does not answer, if another one can serve it.
    fn leave_silent(self: &Arc<Self>, pipe: &Arc<Pipe>, lane: &Arc<Lane>) {
        let wanted = Wanted::of(lane.kind.any_replica());
        let Some(next) = self.router.hop_elsewhere(lane.group, wanted, &pipe.hop) else { return };
        let next = self.pipe(&next);
        lane.move_route(pipe, &next);
        let (frames, was_queued) = pipe.release(lane);
        for mut frame in frames {
            let message =
                format!("{} did not answer before {} took over", pipe.hop.address, next.hop.address);
            frame.record_failure(of_kind(lane.kind, Error::outcome_unknown(Reason::Timeout, message)));
            self.give_back(lane, frame, Duration::ZERO);
        }
        if was_queued {
            self.schedule(lane.clone(), lane.route());
        }
    }

    /// Resolves when a unary call gets no answer on its route, and another node can serve it.
    pub async fn served_elsewhere(&self, group: u32, wanted: Wanted, hop: &Hop) {
        let asked = &hop.address;
        let begun = Instant::now();
        let silent = FxHashSet::from_iter([asked.clone()]);
        sleep(SILENCE_MAX).await;
        loop {
            self.channels.after_transfers(asked).await;
            if wanted == Wanted::AnyReplica {
                while !is_hung(&self.channels, asked).await {
                    sleep(SILENCE_MAX).await;
                }
                self.router.record_silence(asked);
            } else {
                self.router.ask_others(&self.channels, &silent, begun.elapsed()).await;
            }
            let has_other_hop = self.router.hop_elsewhere(group, wanted, hop).is_some();
            if has_other_hop && !self.channels.is_transferring(asked) {
                return;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}
