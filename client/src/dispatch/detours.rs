//! The task that reviews detours, and brings lanes back to their leaders; see `route::detours`.

use super::Shared;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// While there are detours, the pause between two reviews doubles within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);

pub(super) async fn review_detours(shared: Arc<Shared>) {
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
        let next = pause.filter(|_| !is_troubled).map_or(PAUSE_MIN, |pause| (pause * 2).min(PAUSE_MAX));
        pause = has_detours.then_some(next);
        // The nodes are asked for all their groups, by every client that has trouble.
        sleep(PAUSE_MIN.mul_f64(rand::random_range(0.75..1.25))).await;
    }
}

impl Shared {
    /// Frames that were sent get their answers from the relay; the next ones take the new way.
    fn leave_old_relays(&self) {
        for lanes in self.every_group() {
            for lane in lanes.all() {
                if let Some(pipe) = lane.route().filter(|pipe| pipe.way.is_relayed)
                    && self.router.detour(lane.group).as_ref() != Some(&pipe.way)
                {
                    lane.leave(&pipe);
                }
            }
        }
    }
}
