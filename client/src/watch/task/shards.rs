//! Finds the shard for a watch within one partition of a keyspace, at first and after the shards have changed.

use super::{Job, Location, Task};
use crate::error::Error;
use crate::group::Group;
use crate::group::map::Shard;
use crate::group::resolver::Lookup;
use crate::retry;

impl Task {
    /// Starts to look up the shard of a registration that is on no node.
    pub(super) fn locate(&mut self, id: u64, lookup: Lookup) {
        let (Some(registration), Some(handle)) = (self.registrations.get(&id), self.handle.upgrade()) else {
            return;
        };
        let group = Group::named(&handle, &registration.spec.name);
        let key = registration.spec.key.clone();
        let Some(shards) = group.shards(group.deadline()) else { return };
        self.set_location(id, Location::Resyncing);
        self.jobs.push(Box::pin(async move {
            Job::Located(id, async { shards.shard_of(shards.map(lookup).await?, &key).await }.await)
        }));
    }

    /// Moves a registration to the shard that was found. It keeps its index and generation, so the shard decides
    /// whether events are missing.
    pub(super) fn located(&mut self, id: u64, found: Result<Shard, Error>) {
        let shard = match found {
            Ok(shard) => shard,
            Err(error) if retry::may_succeed_later(&error) => return self.locate(id, Lookup::Cached),
            Err(error) => return self.fail(id, &error),
        };
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        registration.spec.stamp = shard.stamp_value();
        let before = std::mem::replace(&mut registration.spec.group, shard.id());
        if before != shard.id() {
            registration.search = None;
            self.unassign(id, before);
            self.assignments.entry(shard.id()).or_default().registrations.insert(id);
        }
        self.set_location(id, Location::Nowhere);
        self.register_waiting(shard.id());
    }

    pub(super) fn unassign(&mut self, id: u64, group: u32) {
        let Some(assignment) = self.assignments.get_mut(&group) else { return };
        assignment.registrations.remove(&id);
        assignment.waiting.remove(&id);
        if assignment.registrations.is_empty() {
            self.assignments.remove(&group);
        }
    }
}
