//! How much longer everything may take because links are long or narrow.
//!
//! The bytes that are owed come from what replicas lack, not from what nodes send. Otherwise waste would excuse itself.

use super::bounds::bytes_of;
use super::replicas::Replicas;
use crate::cluster::Cluster;
use crate::machine::network::{self, Effect, Links};
use crate::time::{self, Ms};
use dtkv_client::v1::Role;
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::ids::GroupId;

/// An entry may cross a connection so many times.
pub(super) const CROSSINGS_MAX: u64 = 2;

#[derive(Default)]
pub(super) struct Owed {
    links: Links,
    /// The time for the bytes that were owed at each look.
    history: Vec<(Ms, Ms)>,
}

impl Owed {
    pub fn look(&mut self, cluster: &Cluster, replicas: &Replicas) {
        let setup = &cluster.records.setup;
        self.links = setup.links;
        if let Some(rate) = self.links.bytes_per_second.into_iter().chain(lowest_rate_of_faults()).min() {
            // Groups that no rule watches use the same links.
            let lacking = replicas.groups().into_iter().map(|group| lacking_bytes(cluster, replicas, group));
            let time = (lacking.sum::<u64>() + cluster.records.requested_bytes.get()) * 1_000 / rate;
            self.history.push((time::tick(), CROSSINGS_MAX * time));
            cluster.records.backlog.set(if self.links.bytes_per_second.is_some() { time } else { 0 });
        }
    }

    /// What to add to the limit of a wait that began at this time.
    pub fn allowance(&self, since: Ms) -> Ms {
        let during = self.history.iter().rev().take_while(|(at, _)| *at >= since);
        self.links.allowance(0) + during.map(|(_, time)| *time).max().unwrap_or(0)
    }
}

/// A leader stays while its entries move, also on a link that a fault has narrowed.
fn lowest_rate_of_faults() -> Option<u64> {
    let rate = |effect| if let Effect::BytesPerSecond(rate) = effect { Some(rate) } else { None };
    network::with(|network| network.rules.active.iter().filter_map(|(.., effect)| rate(*effect)).min())
}

/// What the running members of a group need to reach its newest log.
fn lacking_bytes(cluster: &Cluster, replicas: &Replicas, group: u32) -> u64 {
    let running = || replicas.of(group).filter(|(node, _)| replicas.seen.contains(*node));
    // The leader sends from its own log, which it keeps longer than a follower does.
    let source = running().max_by_key(|(_, it)| (it.term, it.role() == Role::Leader, it.last_index));
    let Some((source, newest)) = source else { return 0 };
    let members = [&newest.voters, &newest.outgoing_voters, &newest.learners];
    let is_member = |node| members.iter().any(|some| some.contains(&(node as u64)));
    let behind = running().filter(|(node, it)| is_member(*node) && it.last_index < newest.last_index);
    let lacking = behind.map(|(_, status)| {
        let entries = disk_format::log_range(GroupId(group), status.last_index + 1, newest.last_index + 1);
        let snapshot = if status.last_index < newest.purged_index { newest.tree_bytes } else { 0 };
        snapshot + bytes_of(&cluster.machines[&source].disk, Family::Log, &entries) as u64
    });
    lacking.sum()
}
