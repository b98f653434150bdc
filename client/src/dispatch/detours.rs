//! The task that rechecks detours (requests forwarded by another node), and routes lanes back to their leaders; see
//! `route::detours`.

use super::Shared;
use dtkv_host::backoff::Backoff;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// While there are detours, the pause between two reviews doubles within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);

pub(super) async fn review_detours(shared: Arc<Shared>) {
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    // None while there is no detour.
    let mut pause = None;
    loop {
        let troubled = shared.router.troubled.notified();
        let is_troubled = timeout(pause.unwrap_or(Duration::MAX), troubled).await.is_ok();
        if shared.is_closed() {
            return;
        }
        let has_detours = shared.router.review(&shared.channels).await;
        shared.leave_old_relays();
        if is_troubled || pause.is_none() {
            backoff.reset();
        }
        pause = has_detours.then(|| backoff.next_delay());
        // Rate-limit reviews, with jitter: every client with trouble asks the nodes for all their groups.
        sleep(PAUSE_MIN.mul_f64(rand::random_range(0.75..1.25))).await;
    }
}

impl Shared {
    /// Moves lanes off the relays that are no longer their detour. Frames already sent still get their answers from the
    /// relay.
    fn leave_old_relays(&self) {
        for lanes in self.every_group() {
            for lane in lanes.all() {
                if let Some(pipe) = lane.route().filter(|pipe| pipe.hop.is_relayed)
                    && self.router.detour(lane.group).as_ref() != Some(&pipe.hop)
                {
                    lane.leave(&pipe);
                }
            }
        }
    }
}
