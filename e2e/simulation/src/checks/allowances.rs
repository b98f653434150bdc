//! Extends the timeouts of liveness checks for links with high latency or low bandwidth, and for slow fsyncs.
//!
//! The backlog is computed from the data that replicas lack, not from the bytes that nodes send. Otherwise a node that
//! wastes bandwidth would extend its own timeouts.

use super::bounds::bytes_of;
use super::replicas::Replicas;
use crate::cluster::Cluster;
use crate::machine::network::{self, Effect, Links};
use crate::time::{self, Ms};
use crate::trace::ProcessId;
use dtkv_client::v1::Role;
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::ids::GroupId;
use std::collections::BTreeMap;

/// An entry may be sent over one connection at most this many times.
pub(super) const CROSSINGS_MAX: u64 = 2;
/// A timeout grows by this many slow fsyncs. With fsyncs of 1 s, a write then has 30 s.
const SYNCS_PER_WAIT: u64 = 10;
/// The timeout of a write grows by this many more fsyncs if a member needs a snapshot: to find the end of its log, to
/// install the snapshot, and to store the entries after it.
const SYNCS_PER_SNAPSHOT: u64 = 10;
/// A write waits for the sync that is running, and then for its own.
const SYNCS_PER_WRITE: u64 = 2;

#[derive(Default)]
pub(super) struct Allowances {
    links: Links,
    /// For each check: its time, and the allowance for slow fsyncs and for the backlog.
    history: Vec<(Ms, Ms)>,
    /// By group and node: the largest state since that replica fell behind. Removing keys does not shrink a snapshot
    /// that is already in flight.
    largest_states: BTreeMap<(u32, ProcessId), u64>,
    /// By group: when a member last needed a snapshot while syncs were slow, and their delay.
    slow_snapshots: BTreeMap<u32, (Ms, Ms)>,
}

impl Allowances {
    pub fn observe(&mut self, cluster: &Cluster, replicas: &Replicas) {
        let setup = &cluster.records.setup;
        self.links = setup.links;
        let sync_delay = cluster.nodes().map(|(_, machine)| machine.disk.sync_delay()).fold(0, Ms::max);
        let for_bytes = self.time_for_bytes(cluster, replicas);
        self.history.push((time::tick(), CROSSINGS_MAX * for_bytes + SYNCS_PER_WAIT * sync_delay));
        let backlog = if self.links.bytes_per_second.is_some() { for_bytes } else { 0 };
        cluster.records.backlog.set(backlog + SYNCS_PER_WRITE * sync_delay);
        if sync_delay > 0 {
            let backlogs = replicas.groups().into_iter().flat_map(|group| backlogs(cluster, replicas, group));
            let groups = backlogs.filter(|pending| pending.needs_snapshot).map(|pending| pending.group);
            self.slow_snapshots.extend(groups.map(|group| (group, (time::tick(), sync_delay))));
        }
    }

    fn time_for_bytes(&mut self, cluster: &Cluster, replicas: &Replicas) -> Ms {
        let fault_rate = lowest_rate_of_faults();
        if self.links.bytes_per_second.is_none() && fault_rate.is_none() {
            return 0;
        }
        let time_for = |bytes: u64, rate: Option<u64>| rate.map_or(0, |rate| bytes * 1_000 / rate);
        let mut time = time_for(cluster.records.requested_bytes.get(), self.links.bytes_per_second);
        let before = std::mem::take(&mut self.largest_states);
        // Count all groups: those that no invariant covers use the same links.
        for Backlog { group, from, to, entry_bytes, state_bytes, needs_snapshot } in
            replicas.groups().into_iter().flat_map(|group| backlogs(cluster, replicas, group))
        {
            let largest = before.get(&(group, to)).map_or(state_bytes, |bytes| state_bytes.max(*bytes));
            self.largest_states.insert((group, to), largest);
            let bytes = entry_bytes + if needs_snapshot { largest } else { 0 };
            let is_clean = network::with(|network| network.rules.is_clean(from, to));
            let narrowed_rate = if is_clean { None } else { fault_rate };
            let rates = self.links.bytes_per_second.into_iter().chain(narrowed_rate);
            time += time_for(bytes, rates.min());
        }
        time
    }

    /// The time to add to the timeout of a wait that began at `since`.
    pub fn allowance(&self, since: Ms) -> Ms {
        let during = self.history.iter().rev().take_while(|(at, _)| *at >= since);
        self.links.allowance(0) + during.map(|(_, time)| *time).max().unwrap_or(0)
    }

    /// Like [`Self::allowance`], for a write to this group, which may also wait for a snapshot.
    pub fn allowance_for_write(&self, group: u32, since: Ms) -> Ms {
        let snapshot = self.slow_snapshots.get(&group).filter(|(at, _)| *at >= since);
        self.allowance(since) + snapshot.map_or(0, |(_, sync_delay)| SYNCS_PER_SNAPSHOT * sync_delay)
    }
}

/// The lowest bandwidth to which a fault limits a link. It counts because a leader stays in office while its entries
/// move, even on such a link.
fn lowest_rate_of_faults() -> Option<u64> {
    let rate = |effect| if let Effect::BytesPerSecond(rate) = effect { Some(rate) } else { None };
    network::with(|network| network.rules.active.iter().filter_map(|(.., effect)| rate(*effect)).min())
}

/// The data that one replica has to send to another.
struct Backlog {
    group: u32,
    from: ProcessId,
    to: ProcessId,
    entry_bytes: u64,
    state_bytes: u64,
    needs_snapshot: bool,
}

/// The data that each running, reachable member of a group needs to catch up with the newest log.
fn backlogs(cluster: &Cluster, replicas: &Replicas, group: u32) -> Vec<Backlog> {
    let running = || replicas.of(group).filter(|(node, _)| replicas.seen.contains(*node));
    // The leader sends from its own log, which it keeps longer than a follower does.
    let source = running().max_by_key(|(_, it)| (it.term, it.role() == Role::Leader, it.last_index));
    let Some((source, newest)) = source else { return Vec::new() };
    let members = [&newest.voters, &newest.outgoing_voters, &newest.learners];
    let is_member = |node| members.iter().any(|some| some.contains(&(node as u64)));
    let behind = running().filter(|(node, it)| is_member(*node) && it.last_index < newest.last_index);
    // One direction is enough for a tunnel.
    let is_cut = |node| network::with(|it| it.rules.is_cut(source, node) && it.rules.is_cut(node, source));
    let lacking = behind.filter(|(node, _)| !is_cut(*node)).map(|(to, status)| {
        let entries = disk_format::log_range(GroupId(group), status.last_index + 1, newest.last_index + 1);
        let needs_snapshot = status.last_index < newest.purged_index;
        let entry_bytes = bytes_of(&cluster.machines[&source].disk, Family::Log, &entries) as u64;
        Backlog { group, from: source, to, entry_bytes, state_bytes: newest.tree_bytes, needs_snapshot }
    });
    lacking.collect()
}
