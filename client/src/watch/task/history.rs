//! Handles watches whose next events have been compacted from their node's event history.

use super::{Job, Location, SHORT_HISTORY_PAUSE, Task};
use crate::channel::Address;
use crate::error::Error;
use crate::group::Group;
use crate::retry;
use crate::watch::search::Search;
use crate::watch::{Change, Resync, resync};
use tokio::time::Instant;

impl Task {
    /// Tries another replica. If none has enough history, events are missing and the current state is read.
    pub(super) fn history_is_gone(&mut self, id: u64, address: &Address) {
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        let replicas = self.shared.router.replicas(registration.spec.group);
        let replicas: Vec<Address> = replicas.into_iter().map(|(replica, _)| replica).collect();
        let now = Instant::now();
        let search = registration.search.get_or_insert_with(|| Search::new(now));
        // A relay has asked all replicas.
        let is_relayed =
            self.assignments.get(&registration.spec.group).is_some_and(|assignment| assignment.is_relayed);
        if is_relayed || search.rule_out(address, &replicas, now) {
            self.resync(id);
        } else {
            self.displace(id, address, SHORT_HISTORY_PAUSE);
        }
    }

    /// Reads the current state.
    pub(super) fn resync(&mut self, id: u64) {
        self.resync_after(id, 0);
    }

    fn resync_after(&mut self, id: u64, failures: u32) {
        let Some(spec) = self.registrations.get(&id).map(|registration| registration.spec.clone()) else {
            return;
        };
        let Some(handle) = self.handle.upgrade() else { return };
        self.set_location(id, Location::Resyncing);
        let group = resync::with_more_time(Group::named(&handle, &spec.name), failures);
        drop(handle);
        self.jobs.push(Box::pin(async move {
            if failures > 0 { tokio::time::sleep(retry::delay(u32::MAX)).await; }
            let outcome = resync::read(group, &spec).await;
            if let Err(error) = &outcome
                && failures == 0
                && !retry::is_final(error)
            {
                tracing::warn!(
                    group = spec.group,
                    %error,
                    "a watch has missed events and cannot read the current state from the leader; it keeps trying, \
                     and delivers nothing until then"
                );
            }
            Job::Resynced(id, failures, outcome)
        }));
    }

    pub(super) fn resynced(&mut self, id: u64, failures: u32, outcome: Result<Resync, Error>) {
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        match outcome {
            Ok(state) => {
                let full = registration.resynced(state.index, &Change::Resynced(state));
                let group = registration.spec.group;
                self.set_location(id, Location::Nowhere);
                self.pause_inboxes(id, full);
                self.register_waiting(group);
            }
            Err(error) if retry::is_final(&error) => self.fail(id, &error),
            Err(error) => {
                tracing::debug!(%error, "cannot read the current state for a watch; trying again");
                self.resync_after(id, failures.saturating_add(1));
            }
        }
    }
}
