//! Runs the progress check of all leaders on this node, and keeps the results that roll calls report.

use crate::group::leader::peer_liveness::NoEntries;
use crate::group::leader::progress::COOLDOWN_STALLS;
use crate::group::{DiskState, Group};
use crate::store::Store;
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use rustc_hash::FxHashMap;
use std::time::{Duration, Instant};

/// The results of the last check.
#[derive(Debug, Default)]
pub(super) struct Reviews {
    pub no_entries: FxHashMap<(NodeId, GroupId), NoEntries>,
    pub backlogs: FxHashMap<GroupId, Duration>,
    resigned_at: Option<Instant>,
}

impl Store {
    /// Checks the progress of all leaders. `resumed` is the end of the last pause of this process.
    pub(super) fn review_leaders(&self, resumed: Instant) {
        let now = clock::now();
        let is_any_cut = self.0.peers.is_any_lost() || !self.0.peers.cut_off_callers().is_empty();
        let led = self.roles().led_groups();
        let due: Vec<Group> = {
            let groups = self.0.groups.read();
            let led = led.iter().filter_map(|id| groups.get(id));
            // A parked group has nothing to commit, so only broken links concern it.
            led.filter(|group| is_any_cut || !group.is_parked()).cloned().collect()
        };
        let mut no_entries = FxHashMap::default();
        let mut backlogs = FxHashMap::default();
        let mut has_resigned = false;
        for group in due {
            group.contain("progress", || {
                let review = group.review_progress(now, resumed);
                has_resigned |= review.has_resigned;
                backlogs.extend(review.backlog.map(|wait| (group.id(), wait)));
                no_entries.extend(review.no_entries.into_iter().map(|(node, why)| ((node, group.id()), why)));
            });
        }
        let mut reviews = self.0.progress.lock();
        reviews.no_entries = no_entries;
        reviews.backlogs = backlogs;
        if has_resigned {
            reviews.resigned_at = Some(now);
        }
    }

    /// Whether a leader on this node has resigned recently.
    pub(super) fn has_resigned_recently(&self) -> bool {
        let cooldown = self.0.options.group.stall_max() * COOLDOWN_STALLS;
        self.0.progress.lock().resigned_at.is_some_and(|at| at.elapsed() < cooldown)
    }

    /// Whether the disk has not responded for a while.
    pub(super) fn is_disk_late(&self) -> bool {
        self.0.options.group.disk_state(&self.0.engine) != DiskState::Well
    }
}
