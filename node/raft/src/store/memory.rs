//! Keeps the data within the memory of this node, and of the other members of the groups that it leads.
//!
//! A node with little memory left reports it to all nodes that share a group with it: regularly, and at once when it
//! changes much. A report counts for a few seconds, so neither a lost message nor a dead member blocks writes for long.

use crate::group::Group;
use crate::store::{Inner, SPACE_RETRY_AFTER_MS, Store, records};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::{COPIES, release_pages};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, MemoryReport};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::tree::Demand;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;
use std::io;
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A node with more room than this does not report it: the writes in flight on a leader cannot fill it.
const REPORTED_ROOM_BYTES_MAX: u64 = 1 << 30;
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// A report is sent at once when the room has changed by this fraction.
const REPORTED_CHANGE_PART: u64 = 8;
/// How long a report counts.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);
/// Writes in flight may exceed the room of a member by this much. They go into its reserve.
const EXCESS_BYTES_MAX: u64 = 8 << 20;
/// A request of at most this size that does not grow the data is admitted whatever else is in flight.
const SMALL_REQUEST_BYTES_MAX: usize = 16 << 10;
/// When to retry a write that was refused because of those in flight.
const IN_FLIGHT_RETRY_AFTER_MS: u32 = 20;
/// Each cache may take this fraction of the room, besides its minimum.
const CACHE_PART: u64 = 4;
/// How often free pages are returned and unloaded replicas are considered.
const RECOVERY_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after an attempt to load a replica doubles at most this many times.
const DOUBLINGS_MAX: u32 = 7;
/// How long a replica that fits lets the unloaded ones on nodes with lower ids load first. They may never fit.
const TURN_WAIT_MAX: Duration = Duration::from_secs(60);

/// The recent reports of other nodes.
pub(super) struct MemberMemory {
    reports: RwLock<FxHashMap<NodeId, (Instant, MemoryReport)>>,
    /// The least room in any of them, so that most writes need no lookup.
    least_room: AtomicU64,
}

impl Default for MemberMemory {
    fn default() -> MemberMemory {
        MemberMemory { reports: RwLock::default(), least_room: AtomicU64::new(u64::MAX) }
    }
}

impl MemberMemory {
    /// Adds a report, if there is one, and forgets those that are too old.
    pub(super) fn update(&self, new: Option<(NodeId, MemoryReport)>) {
        let mut reports = self.reports.write();
        reports.extend(new.map(|(node, report)| (node, (clock::now(), report))));
        reports.retain(|_, (at, _)| {
            at.elapsed() < REPORT_AGE_MAX || planted::has(Mistake::FullMemberRemembered)
        });
        let room =
            |report: &MemoryReport| if report.unloaded_groups.is_empty() { report.room_bytes } else { 0 };
        let least = reports.values().map(|(_, report)| room(report)).min();
        self.least_room.store(least.unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

impl Store {
    /// Checks that every member of a group has memory for these writes, besides `in_flight` bytes that no report
    /// includes yet. Other nodes than the leader accept everything, because they only refer to it.
    ///
    /// # Errors
    /// OVERLOADED, with the node that is full.
    pub fn check_memory(&self, group: &Group, ops: &[u8], in_flight: u64) -> Result<(), Failure> {
        let (members, needed) = (&self.0.member_memory, COPIES * in_flight);
        if self.memory().room().min(members.least_room.load(Ordering::Relaxed)) > needed || !group.is_leader()
        {
            return Ok(());
        }
        let demand = group.demand_of(ops)?;
        // `in_flight` includes reads and other groups, which must not cost an application its locks.
        let is_small = demand == Demand::Reserve && ops.len() <= SMALL_REQUEST_BYTES_MAX;
        let needed = if is_small { 0 } else { needed };
        judge((self.node_id(), &self.memory_report(Vec::new())), group.id(), demand, needed)?;
        let nodes = group.member_nodes();
        let reports = members.reports.read();
        let counted = nodes.into_iter().filter(|_| !planted::has(Mistake::FullMemberIgnored));
        let mut reported = counted.filter_map(|node| Some((node, &reports.get(&node)?.1)));
        reported.try_for_each(|member| judge(member, group.id(), demand, needed))
    }

    /// Checks that this node has memory for more data.
    pub(super) fn check_own_memory(&self) -> Result<(), Failure> {
        let report = self.memory_report(Vec::new());
        if report.room_bytes > 0 { Ok(()) } else { Err(full(self.node_id(), &report)) }
    }

    fn memory_report(&self, unloaded_groups: Vec<u32>) -> MemoryReport {
        let (memory, state) = (self.memory(), self.memory().state());
        MemoryReport {
            room_bytes: memory.room(),
            has_reserve: memory.has_reserve(),
            used_bytes: state.used_bytes,
            limit_bytes: state.limit_bytes,
            unloaded_groups,
        }
    }

    fn unloaded_groups(&self) -> Vec<Group> {
        if !self.memory().has_ever_unloaded() {
            return Vec::new();
        }
        self.0.groups.read().values().filter(|group| group.unloaded_bytes().is_some()).cloned().collect()
    }

    /// Whether a group that serves would lose its quorum while this replica is loaded, which does not vote meanwhile.
    fn is_needed_by(&self, group: &Group, waits_for_turn: bool) -> bool {
        let (me, id, leader, voters) = (self.node_id(), group.id(), group.leader(), group.voter_nodes());
        let is_unloaded = |node: NodeId| {
            let reports = self.0.member_memory.reports.read();
            reports.get(&node).is_some_and(|(_, report)| report.unloaded_groups.contains(&id.0))
        };
        let stays = |node: NodeId| {
            self.0.transport.is_connected(node) && !(waits_for_turn && node < me && is_unloaded(node))
        };
        leader.is_some_and(|leader| leader != me && !is_unloaded(leader)) && is_needed(me, &voters, stays)
    }

    /// Starts an unloaded replica again, which loads its stored state and applies its log.
    async fn reload(&self, id: GroupId) -> io::Result<()> {
        let _changing = self.0.changing.lock().await;
        let (Ok(group), Some(descriptor)) = (self.group(id), records::descriptor(&self.0.engine, id)?) else {
            return Ok(());
        };
        if self.0.is_stopping.load(Ordering::Relaxed) || !group.stop_if_unloaded().await? {
            return Ok(());
        }
        tracing::info!(group = %id, "loading the replica, which now fits into memory");
        self.replace_group(&descriptor).await.map(drop)
    }
}

/// Whether the other voters that stay are no majority. With fewer than three voters, waiting would not change that.
fn is_needed(me: NodeId, voters: &[NodeId], stays: impl Fn(NodeId) -> bool) -> bool {
    let others = voters.iter().filter(|node| **node != me && stays(**node)).count();
    voters.len() >= 3 && voters.contains(&me) && others <= voters.len() / 2
}

/// Whether a member can take writes to a group, when the writes in flight may need this many bytes.
fn judge(
    (node, report): (NodeId, &MemoryReport),
    group: GroupId,
    demand: Demand,
    needed: u64,
) -> Result<(), Failure> {
    match demand {
        Demand::Nothing => Ok(()),
        Demand::Growth if report.unloaded_groups.contains(&group.0) => {
            let message = format!(
                "{group} does not fit into the memory of {node}, whose limit is {} bytes, so it cannot grow. {ADVICE}",
                report.limit_bytes
            );
            Err(Failure::overloaded(message, SPACE_RETRY_AFTER_MS))
        }
        _ if report.room_bytes == 0 && (demand == Demand::Growth || !report.has_reserve) => {
            Err(full(node, report))
        }
        _ if needed > report.room_bytes.saturating_add(EXCESS_BYTES_MAX) => {
            let message = format!(
                "{node} has memory for {} more bytes, and the writes in flight may need {needed}; send less at a time",
                report.room_bytes
            );
            Err(Failure::overloaded(message, IN_FLIGHT_RETRY_AFTER_MS))
        }
        _ => Ok(()),
    }
}

const ADVICE: &str =
    "Remove keys, move groups to other nodes, or raise the limit of its container or node.memory_bytes";

fn full(node: NodeId, report: &MemoryReport) -> Failure {
    let served = match report.has_reserve {
        true => "its groups accept no writes that grow the data",
        false => "its groups serve only reads, renewals and removes",
    };
    let message = format!(
        "the memory of {node} is nearly full: {} of {} bytes are used; {served} until there is more. {ADVICE}",
        report.used_bytes, report.limit_bytes
    );
    Failure::overloaded(message, SPACE_RETRY_AFTER_MS)
}

fn is_short(report: &MemoryReport) -> bool {
    report.room_bytes <= REPORTED_ROOM_BYTES_MAX || !report.unloaded_groups.is_empty()
}

/// Regularly, and when the memory changes, fits the caches to the room and reports it, until the store is dropped.
pub(super) async fn report(store: Weak<Inner>) {
    let Some(memory) = store.upgrade().map(|inner| inner.options.memory.clone()) else { return };
    let (mut sent, mut sent_at) = (MemoryReport::default(), clock::now());
    loop {
        let _ = tokio::time::timeout(REPORT_INTERVAL, memory.changed()).await;
        let Some(store) = store.upgrade().map(Store) else { return };
        let (room, options) = (memory.room(), &store.0.options.group);
        options.log_budget.fit(room / CACHE_PART);
        options.watch.node.fit(room / CACHE_PART);
        let has_changed = room.abs_diff(sent.room_bytes) > sent.room_bytes / REPORTED_CHANGE_PART
            || memory.has_reserve() != sent.has_reserve;
        if !has_changed && sent_at.elapsed() < REPORT_INTERVAL {
            continue;
        }
        store.0.member_memory.update(None);
        let report = store.memory_report(store.unloaded_groups().iter().map(|group| group.id().0).collect());
        if is_short(&report) || is_short(&sent) {
            for node in store.0.peers.watched() {
                let message =
                    pb::Message { body: Some(Body::MemoryReport(report.clone())), ..Default::default() };
                // If the node is not connected, it gets a later report.
                let _ = store.0.transport.send(node, pb::Lane::Control, message);
            }
        }
        (sent, sent_at) = (report, clock::now());
    }
}

/// Returns free pages to the system while memory is short, until the store is dropped.
pub(super) async fn release(store: Weak<Inner>) {
    let mut released = (0, clock::now());
    while let Some((memory, interval)) =
        store.upgrade().map(|inner| (inner.options.memory.clone(), inner.options.tick_interval))
    {
        memory.short().await;
        // Large entries leave many pages behind, so a node that takes more and more does not wait.
        let used = memory.state().used_bytes;
        if memory.wants_pages_back() && (used > released.0 || released.1.elapsed() >= RECOVERY_INTERVAL) {
            release_pages().await;
            memory.look();
            released = (memory.state().used_bytes, clock::now());
        }
        tokio::time::sleep(interval).await;
    }
}

/// Loads the replicas that fit again, until the store is dropped.
pub(super) async fn recover(store: Weak<Inner>) {
    // The size of a state is an estimate, and its log may enlarge it, so an attempt can fail.
    let mut attempts = FxHashMap::<GroupId, (u32, Instant)>::default();
    let mut fits_since = FxHashMap::<GroupId, Instant>::default();
    loop {
        tokio::time::sleep(RECOVERY_INTERVAL).await;
        let Some(store) = store.upgrade().map(Store) else { return };
        let pause_max = RECOVERY_INTERVAL * (1 << DOUBLINGS_MAX);
        attempts.retain(|_, (_, next)| next.elapsed() < pause_max);
        let fits =
            |group: &Group| group.unloaded_bytes().is_some_and(|bytes| bytes < store.memory().room_to_load());
        fits_since.retain(|id, _| store.group(*id).is_ok_and(|group| fits(&group)));
        for group in store.unloaded_groups() {
            let (id, (count, next)) =
                (group.id(), attempts.get(&group.id()).copied().unwrap_or((0, clock::now())));
            if !fits(&group) || clock::now() < next {
                continue;
            }
            let waited = fits_since.entry(id).or_insert_with(clock::now).elapsed();
            if store.is_needed_by(&group, waited < TURN_WAIT_MAX) {
                continue;
            }
            drop(group);
            if let Err(error) = store.reload(id).await {
                tracing::error!(group = %id, %error, "cannot open the replica; the others still serve");
            }
            store.memory().look();
            attempts
                .insert(id, (count + 1, clock::now() + RECOVERY_INTERVAL * (1 << count.min(DOUBLINGS_MAX))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_of_a_node_that_has_fallen_silent_is_forgotten() {
        let least_room = |age| {
            let members = MemberMemory::default();
            members.reports.write().insert(NodeId(3), (clock::now() - age, MemoryReport::default()));
            members.update(Some((NodeId(2), MemoryReport { room_bytes: 7, ..MemoryReport::default() })));
            members.least_room.load(Ordering::Relaxed)
        };
        assert_eq!((least_room(Duration::ZERO), least_room(REPORT_AGE_MAX)), (0, 7));
        let _planted = Mistake::FullMemberRemembered.plant();
        assert_eq!(least_room(REPORT_AGE_MAX), 0);
    }

    #[test]
    fn a_voter_is_needed_while_the_others_are_no_majority() {
        let needed = |me, voters: u64, away: &[u64]| {
            let voters: Vec<NodeId> = (1..=voters).map(NodeId).collect();
            is_needed(NodeId(me), &voters, |node| !away.contains(&node.0))
        };
        assert!(needed(3, 3, &[2]) && needed(3, 4, &[2]) && needed(3, 5, &[1, 2]));
        assert!(!needed(3, 3, &[]) && !needed(3, 5, &[2]));
        assert!(!needed(2, 2, &[]) && !needed(4, 3, &[1, 2]));
    }

    #[test]
    fn a_member_takes_less_as_it_fills() {
        let roomy = MemoryReport { room_bytes: 100, has_reserve: true, ..MemoryReport::default() };
        let cases = [
            (roomy.clone(), EXCESS_BYTES_MAX + 100, Demand::Growth),
            (roomy.clone(), EXCESS_BYTES_MAX + 101, Demand::Nothing),
            (MemoryReport { unloaded_groups: vec![2], ..roomy.clone() }, 0, Demand::Growth),
            (MemoryReport { unloaded_groups: vec![1], ..roomy.clone() }, 0, Demand::Reserve),
            (MemoryReport { room_bytes: 0, ..roomy }, 0, Demand::Reserve),
            (MemoryReport::default(), 0, Demand::Nothing),
        ];
        for (report, needed, most) in cases {
            for demand in [Demand::Nothing, Demand::Reserve, Demand::Growth] {
                let judged = judge((NodeId(3), &report), GroupId(1), demand, needed);
                assert_eq!(judged.is_ok(), demand <= most, "{report:?} {needed} {demand:?}");
                assert!(
                    judged
                        .err()
                        .is_none_or(|failure| failure.message.contains("n3") && !failure.outcome_unknown)
                );
            }
        }
    }
}
