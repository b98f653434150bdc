//! Admission control by headroom: keeps the data within the memory and the disk of this node, and of the other members
//! of the groups that it leads.
//!
//! A node with little of either left reports its headroom to all nodes that share a group with it: regularly, and at
//! once when it changes much. A report expires after a few seconds, so neither a lost message nor a dead member blocks
//! writes for long.
//!
//! A learner counts only once it holds the data. Until then it protects its node itself: it unloads the replica, or refuses
//! entries and snapshots.

pub(super) mod memory;

use crate::group::Group;
use crate::store::{Inner, SPACE_RETRY_AFTER_MS, Store};
use dtkv_contract::v1::Headroom;
use dtkv_node_base::clock;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::COPIES;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, DiskReport, MemoryReport};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::supervisor::Task;
use dtkv_node_engine::{DISK_COPIES, DiskSpace, LogSizes};
use dtkv_node_machine::tree::Demand;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A node with more headroom than this does not report it: the writes in flight on a leader cannot fill it.
const REPORTED_HEADROOM_BYTES_MAX: u64 = 1 << 30;
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// A report is sent at once when the headroom has changed by its last value divided by this.
const REPORTED_CHANGE_DIVISOR: u64 = 8;
/// How long a report counts.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);
/// Writes in flight may exceed the memory headroom of a member by this much. They go into its reserve.
const EXCESS_BYTES_MAX: u64 = 8 << 20;
/// Writes in flight may exceed the disk headroom of a member by this much.
const DISK_EXCESS_BYTES_MAX: u64 = 1 << 20;
/// Checkpoints and compactions have freed what they can when a disk has been exhausted for so many checkpoint intervals.
const EXHAUSTED_INTERVALS: u32 = 15;
/// A request of at most this size that does not grow the data is admitted whatever else is in flight.
const SMALL_REQUEST_BYTES_MAX: usize = 16 << 10;
/// When to retry a write that was refused because of those in flight.
const IN_FLIGHT_RETRY_AFTER_MS: u32 = 20;
/// Each cache may take the headroom divided by this, besides its minimum.
const CACHE_DIVISOR: u64 = 4;

/// The recent reports of other nodes.
pub(super) struct MemberHeadroom {
    reports: RwLock<FxHashMap<NodeId, (Instant, MemoryReport)>>,
    /// The smallest headroom in any report, as bytes of writes in flight, so that most writes need no lookup.
    least_headroom: AtomicU64,
    /// The writes that this node has admitted since the last update. A fast writer can fill a small disk between two reports.
    admitted_bytes: AtomicU64,
}

impl Default for MemberHeadroom {
    fn default() -> MemberHeadroom {
        MemberHeadroom {
            reports: RwLock::default(),
            least_headroom: AtomicU64::new(u64::MAX),
            admitted_bytes: AtomicU64::new(0),
        }
    }
}

impl MemberHeadroom {
    /// Adds a report, if there is one, and forgets those that are too old.
    pub(super) fn update(&self, new: Option<(NodeId, MemoryReport)>) {
        let mut reports = self.reports.write();
        let admitted = self.admitted_bytes.swap(0, Ordering::Relaxed);
        for (_, report) in reports.values_mut() {
            report.disk = report.disk.map(|disk| after_writes(disk, admitted));
        }
        reports.extend(new.map(|(node, report)| (node, (clock::now(), report))));
        reports.retain(|_, (at, _)| {
            at.elapsed() < REPORT_AGE_MAX || planted::has(Mistake::FullMemberRemembered)
        });
        let headroom_of = |report: &MemoryReport| {
            if names_groups(report) {
                0
            } else {
                headroom_in_flight(report.room_bytes, disk_headroom(report))
            }
        };
        let least = reports.values().map(|(_, report)| headroom_of(report)).min();
        self.least_headroom.store(least.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Whether a node has reported that its replica of a group is not in memory.
    pub(super) fn is_unloaded(&self, node: NodeId, group: GroupId) -> bool {
        self.reports.read().get(&node).is_some_and(|(_, report)| report.unloaded_groups.contains(&group.0))
    }

    /// Whether a node has reported that a group does not fit into its memory or on its disk.
    fn cannot_hold(&self, node: NodeId, group: GroupId) -> bool {
        self.reports.read().get(&node).is_some_and(|(_, report)| {
            report.unloaded_groups.contains(&group.0) || report.oversized_groups.contains(&group.0)
        })
    }

    fn exhausted_nodes(&self) -> Vec<NodeId> {
        let is_exhausted = |report: &MemoryReport| report.disk.is_some_and(|disk| disk.is_exhausted);
        let reports = self.reports.read();
        reports.iter().filter(|(_, (_, report))| is_exhausted(report)).map(|(node, _)| *node).collect()
    }

    fn stays_any_exhausted(&self) -> bool {
        self.reports.read().values().any(|(_, report)| report.disk.is_some_and(|disk| disk.stays_exhausted))
    }
}

/// What a report would say after so many bytes of writes.
fn after_writes(disk: DiskReport, bytes: u64) -> DiskReport {
    DiskReport { room_bytes: disk.room_bytes.saturating_sub(DISK_COPIES * bytes), ..disk }
}

/// How many bytes of writes fit into this much memory and disk space.
fn headroom_in_flight(memory_bytes: u64, disk_bytes: u64) -> u64 {
    (memory_bytes / COPIES).min(disk_bytes / DISK_COPIES)
}

/// Whether some groups must not grow, however much headroom the node has.
fn names_groups(report: &MemoryReport) -> bool {
    !report.unloaded_groups.is_empty() || !report.oversized_groups.is_empty()
}

fn disk_headroom(report: &MemoryReport) -> u64 {
    report.disk.map_or(u64::MAX, |disk| disk.room_bytes)
}

impl Store {
    /// Checks that every member of a group has memory and disk space for these writes, besides `in_flight` bytes that no report
    /// includes yet. A node that does not lead accepts everything, because it only redirects to the leader.
    ///
    /// # Errors
    /// OVERLOADED, with the node that is full.
    pub fn check_headroom(&self, group: &Group, ops: &[u8], in_flight: u64) -> Result<(), Failure> {
        self.check_members(group, ops, in_flight)?;
        self.0.member_headroom.admitted_bytes.fetch_add(ops.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn check_members(&self, group: &Group, ops: &[u8], in_flight: u64) -> Result<(), Failure> {
        let members = &self.0.member_headroom;
        let own = headroom_in_flight(self.memory().growth_headroom(), self.0.engine.disk_growth_headroom());
        let admitted = members.admitted_bytes.load(Ordering::Relaxed);
        let of_others = members.least_headroom.load(Ordering::Relaxed).saturating_sub(admitted);
        if own.min(of_others) > in_flight || !group.is_leader() {
            return Ok(());
        }
        let demand = group.demand_of(ops)?;
        // `in_flight` includes reads and other groups, which must not cost an application its locks.
        let is_small = demand == Demand::Reserve && ops.len() <= SMALL_REQUEST_BYTES_MAX;
        let in_flight = if is_small { 0 } else { in_flight };
        let check_member = |(node, report): (NodeId, &MemoryReport)| {
            check_member_memory((node, report), group.id(), demand, COPIES * in_flight)?;
            if demand == Demand::Growth && report.oversized_groups.contains(&group.id().0) {
                return Err(oversized(node, group.id()));
            }
            // The engine of this node has counted the writes itself.
            let unreported = if node == self.node_id() { 0 } else { admitted };
            let disk = report.disk.map(|disk| after_writes(disk, unreported));
            let own_disk = (node == self.node_id()).then(|| self.0.engine.disk_space());
            match disk {
                Some(disk) => check_member_disk((node, disk), own_disk, demand, DISK_COPIES * in_flight),
                None => Ok(()),
            }
        };
        check_member((self.node_id(), &self.report()))?;
        let nodes = self.limiting_members(group);
        let reports = members.reports.read();
        let counted = nodes.into_iter().filter(|_| !planted::has(Mistake::FullMemberIgnored));
        let mut reported = counted.filter_map(|node| Some((node, &reports.get(&node)?.1)));
        reported.try_for_each(check_member)
    }

    /// The last report of each member of a group. A node with much headroom sends none.
    pub fn member_reports(&self, group: &Group) -> Vec<(NodeId, Option<MemoryReport>)> {
        let nodes = group.member_nodes();
        let own = self.report();
        let reports = self.0.member_headroom.reports.read();
        let report_of = |node: NodeId| {
            if node == self.node_id() { Some(own.clone()) } else { Some(reports.get(&node)?.1.clone()) }
        };
        nodes.into_iter().map(|node| (node, report_of(node))).collect()
    }

    /// The members whose nodes must have headroom for the writes of a group. A learner that holds the data is among them,
    /// or its growth would use up the reserve that the other groups of its node need for locks.
    fn limiting_members(&self, group: &Group) -> Vec<NodeId> {
        let lacks_data =
            |node| self.0.member_headroom.cannot_hold(node, group.id()) || group.is_copying_to(node);
        let members = group.member_roles().into_iter();
        members.filter(|(node, is_voter)| *is_voter || !lacks_data(*node)).map(|(node, _)| node).collect()
    }

    /// Checks that every member of a group has disk space for an answer in the deduplication cache, which may use the
    /// reserve.
    ///
    /// # Errors
    /// OVERLOADED, with the node whose disk is exhausted.
    pub fn check_disks_for_answer(&self, group: &Group) -> Result<(), Failure> {
        let Some(node) = self.exhausted_member(group) else { return Ok(()) };
        if !group.is_leader() {
            return Ok(());
        }
        let message = format!(
            "the disk of {node} is nearly full, and would have to store what this transaction reads for a retry. Send it \
             without a sequence or idempotency key, or use gets. To make room, remove keys, move groups to other nodes, or \
             enlarge the disk"
        );
        Err(Failure::overloaded(Limit::DiskFull, message, SPACE_RETRY_AFTER_MS))
    }

    fn exhausted_member(&self, group: &Group) -> Option<NodeId> {
        if !self.0.engine.has_headroom_for_entries() {
            return Some(self.node_id());
        }
        let exhausted = self.0.member_headroom.exhausted_nodes();
        exhausted.into_iter().find(|node| self.limiting_members(group).contains(node))
    }

    /// Names the groups whose checkpoints wait for disk space; None if there are none.
    pub fn checkpoint_problem(&self) -> Option<String> {
        let waiting = self.groups().into_iter().filter(Group::is_checkpoint_waiting);
        let names: Vec<String> = waiting.map(|group| group.id().to_string()).collect();
        if names.is_empty() {
            return None;
        }
        Some(format!(
            "checkpoints of {} wait for disk space, so these replicas keep their logs and cannot be backed up. If that \
             lasts, remove large temporary values, shrink the history, or enlarge the disk",
            names.join(", ")
        ))
    }

    /// Checks that this node has memory for more data.
    ///
    /// # Errors
    /// OVERLOADED.
    pub fn check_own_memory(&self) -> Result<(), Failure> {
        let report = self.report();
        if report.room_bytes > 0 { Ok(()) } else { Err(full(self.node_id(), &report)) }
    }

    /// The headroom of this node, from the last measurements. A resource that a replica already lacks has none.
    pub(super) fn headroom(&self) -> Headroom {
        let unloaded: u64 = self.unloaded_groups().iter().filter_map(Group::unloaded_bytes).sum();
        let is_any_oversized = self.0.groups.read().values().any(Group::is_oversized);
        let disk_bytes = self.0.engine.disk_headroom(self.memory().data_bytes().saturating_add(unloaded));
        Headroom {
            memory_bytes: self.memory().headroom().map(|bytes| if unloaded > 0 { 0 } else { bytes }),
            disk_bytes: disk_bytes.map(|bytes| if is_any_oversized { 0 } else { bytes }),
        }
    }

    fn report(&self) -> MemoryReport {
        let memory = self.memory();
        let state = self.memory().state();
        MemoryReport {
            room_bytes: memory.growth_headroom(),
            has_reserve: memory.has_reserve(),
            used_bytes: state.used_bytes,
            limit_bytes: state.limit_bytes,
            disk: Some(self.disk_report()),
            ..MemoryReport::default()
        }
    }

    fn report_with_groups(&self) -> MemoryReport {
        let unloaded_groups = self.unloaded_groups().iter().map(|group| group.id().0).collect();
        let oversized_id = |group: &Group| group.is_oversized().then(|| group.id().0);
        let oversized_groups = self.0.groups.read().values().filter_map(oversized_id).collect();
        MemoryReport { unloaded_groups, oversized_groups, ..self.report() }
    }

    fn disk_report(&self) -> DiskReport {
        let disk = self.0.engine.disk_space();
        DiskReport {
            room_bytes: self.0.engine.disk_growth_headroom(),
            free_bytes: disk.free_bytes,
            reserve_bytes: disk.reserve_bytes,
            is_low: disk.is_low,
            is_exhausted: disk.is_exhausted,
            stays_exhausted: false,
        }
    }

    pub(super) fn logs(&self) -> LogSizes {
        let groups = self.0.groups.read();
        let unsaved = groups.values().filter(|group| !group.is_parked()).map(Group::owed_bytes);
        LogSizes {
            bytes: self.0.options.group.log_budget.disk_bytes(),
            unsaved_bytes: unsaved.sum(),
            rewritable_bytes: groups.values().map(Group::rewritable_bytes).sum(),
        }
    }
}

/// Checks that the memory of a member can take writes to a group, when the writes in flight may need this many bytes.
fn check_member_memory(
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
            Err(Failure::overloaded(Limit::GroupMemory, message, SPACE_RETRY_AFTER_MS))
        }
        _ if report.room_bytes == 0 && (demand == Demand::Growth || !report.has_reserve) => {
            Err(full(node, report))
        }
        _ if needed > report.room_bytes.saturating_add(EXCESS_BYTES_MAX) => {
            let message = format!(
                "{node} has memory for {} more bytes, and the writes in flight may need {needed}; send less at a time",
                report.room_bytes
            );
            Err(Failure::overloaded(Limit::MemoryHeadroom, message, IN_FLIGHT_RETRY_AFTER_MS))
        }
        _ => Ok(()),
    }
}

/// Checks that the disk of a member can take such writes. `own_disk` is given if the member is this node.
fn check_member_disk(
    (node, disk): (NodeId, DiskReport),
    own_disk: Option<DiskSpace>,
    demand: Demand,
    needed: u64,
) -> Result<(), Failure> {
    let DiskReport { room_bytes, free_bytes, reserve_bytes, .. } = disk;
    match demand {
        Demand::Nothing => Ok(()),
        _ if disk.is_exhausted || (disk.is_low && demand == Demand::Growth) => {
            let served = served(!disk.is_exhausted);
            let advice = disk_advice(own_disk);
            let message = format!(
                "the disk of {node} is nearly full: {free_bytes} bytes are free, node.disk_reserve_bytes is \
                 {reserve_bytes}; {served} until there is more. {advice}"
            );
            Err(Failure::overloaded(Limit::DiskFull, message, SPACE_RETRY_AFTER_MS))
        }
        _ if needed > room_bytes.saturating_add(DISK_EXCESS_BYTES_MAX)
            || (room_bytes == 0 && demand == Demand::Growth) =>
        {
            let message = format!(
                "the disk of {node} has room for {room_bytes} more bytes, and the writes in flight may need {needed}; \
                 send less at a time"
            );
            Err(Failure::overloaded(Limit::DiskHeadroom, message, IN_FLIGHT_RETRY_AFTER_MS))
        }
        _ => Ok(()),
    }
}

/// Advice for a low disk. The reports of other nodes do not say what their reserves consist of, so `own_disk` is None
/// for them.
pub(super) fn disk_advice(own_disk: Option<DiskSpace>) -> String {
    const FREE_SPACE: &str = "Remove keys, move groups to other nodes, or enlarge the disk";
    const LOWER_RESERVE: &str =
        "shrink a history or turn it off with dtkv keyspace set, or remove large temporary values";
    match own_disk {
        Some(disk) if disk.is_low && !disk.is_low_at_base_reserve() => format!(
            "The cause is the reserve for histories and for renewals of temporary values, which takes {} bytes. To lower \
             it, {LOWER_RESERVE}. Otherwise move groups to other nodes, or enlarge the disk",
            disk.reserve_bytes.saturating_sub(disk.base_reserve_bytes)
        ),
        Some(_) => FREE_SPACE.to_owned(),
        None => format!(
            "{FREE_SPACE}. If histories or temporary values have raised the reserve, which /readyz of that node shows, \
             {LOWER_RESERVE}"
        ),
    }
}

fn oversized(node: NodeId, group: GroupId) -> Failure {
    let message = format!(
        "the disk of {node} was too full for a snapshot of {group}, which cannot grow until {node} has one. Enlarge that \
         disk, or bring back any missing voters and then remove keys or move the replica. If it has room by now, wait for \
         the next attempt"
    );
    Failure::overloaded(Limit::GroupDisk, message, SPACE_RETRY_AFTER_MS)
}

fn served(has_reserve: bool) -> &'static str {
    if has_reserve {
        "its groups accept no writes that grow the data"
    } else {
        "its groups serve only reads, renewals and removes"
    }
}

const ADVICE: &str =
    "Remove keys, move groups to other nodes, or raise the limit of its container or node.memory_bytes";

fn full(node: NodeId, report: &MemoryReport) -> Failure {
    let served = served(report.has_reserve);
    let message = format!(
        "the memory of {node} is nearly full: {} of {} bytes are used; {served} until there is more. {ADVICE}",
        report.used_bytes, report.limit_bytes
    );
    Failure::overloaded(Limit::MemoryFull, message, SPACE_RETRY_AFTER_MS)
}

fn is_short(report: &MemoryReport) -> bool {
    report.room_bytes.min(disk_headroom(report)) <= REPORTED_HEADROOM_BYTES_MAX || names_groups(report)
}

/// Fits the caches to the headroom and reports it, regularly and when the memory changes, until the store is dropped.
pub(super) async fn report(store: Weak<Inner>, task: Task) {
    let Some(memory) = store.upgrade().map(|inner| inner.options.memory.clone()) else { return };
    let mut sent = MemoryReport::default();
    let mut sent_at = clock::now();
    let mut unexhausted_at = clock::now();
    loop {
        let _ = tokio::time::timeout(REPORT_INTERVAL, memory.changed()).await;
        let Some(store) = store.upgrade().map(Store) else { return };
        let headroom = memory.growth_headroom();
        let options = &store.0.options.group;
        options.log_budget.fit(headroom / CACHE_DIVISOR);
        options.watch.node.fit(headroom / CACHE_DIVISOR);
        let cached = options.log_budget.reclaimable_bytes() + options.watch.node.reclaimable_bytes();
        memory.set_reclaimable(cached + store.0.engine.memtable_bytes());
        task.succeeded();
        let has_changed = headroom.abs_diff(sent.room_bytes) > sent.room_bytes / REPORTED_CHANGE_DIVISOR
            || memory.has_reserve() != sent.has_reserve;
        if !has_changed && sent_at.elapsed() < REPORT_INTERVAL {
            continue;
        }
        store.0.member_headroom.update(None);
        options.log_budget.set_serves_followers(!store.0.member_headroom.stays_any_exhausted());
        store.0.engine.set_log_sizes(store.logs());
        let mut report = store.report_with_groups();
        report.disk.take_if(|_| planted::has(Mistake::FollowerFillsDisk));
        match report.disk.as_mut().filter(|disk| disk.is_exhausted) {
            Some(disk) => {
                disk.stays_exhausted =
                    unexhausted_at.elapsed() >= options.checkpoint_interval * EXHAUSTED_INTERVALS
            }
            None => unexhausted_at = clock::now(),
        }
        if is_short(&report) || is_short(&sent) {
            for node in store.0.peers.watched() {
                let message =
                    pb::Message { body: Some(Body::MemoryReport(report.clone())), ..Default::default() };
                // If the node is not connected, it gets a later report.
                let _ = store.0.transport.send(node, pb::Lane::Control, message);
            }
        }
        sent = report;
        sent_at = clock::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_of_a_node_that_has_fallen_silent_is_forgotten() {
        let least_headroom = |age| {
            let members = MemberHeadroom::default();
            members.reports.write().insert(NodeId(3), (clock::now() - age, MemoryReport::default()));
            members.update(Some((
                NodeId(2),
                MemoryReport { room_bytes: 7 * COPIES, ..MemoryReport::default() },
            )));
            members.least_headroom.load(Ordering::Relaxed)
        };
        assert_eq!((least_headroom(Duration::ZERO), least_headroom(REPORT_AGE_MAX)), (0, 7));
        let _planted = Mistake::FullMemberRemembered.plant();
        assert_eq!(least_headroom(REPORT_AGE_MAX), 0);
    }

    #[test]
    fn admitted_writes_count_against_the_disk_of_a_member_until_its_next_report() {
        let members = MemberHeadroom::default();
        let disk = Some(DiskReport { room_bytes: 100 * DISK_COPIES, ..DiskReport::default() });
        let report = MemoryReport { room_bytes: 1 << 40, disk, ..MemoryReport::default() };
        let after_update = |reporter: u64, admitted| {
            members.admitted_bytes.store(admitted, Ordering::Relaxed);
            members.update(Some((NodeId(reporter), report.clone())));
            members.least_headroom.load(Ordering::Relaxed)
        };
        assert_eq!(
            [(2, 0), (3, 30), (3, 30), (2, 10)].map(|(node, bytes)| after_update(node, bytes)),
            [100, 70, 40, 90]
        );
    }

    #[test]
    fn a_member_takes_less_as_its_disk_fills() {
        let roomy = DiskReport { room_bytes: 100, ..DiskReport::default() };
        let low = DiskReport { is_low: true, ..DiskReport::default() };
        let cases = [
            (roomy, DISK_EXCESS_BYTES_MAX + 100, Demand::Growth),
            (roomy, DISK_EXCESS_BYTES_MAX + 101, Demand::Nothing),
            (DiskReport::default(), 0, Demand::Reserve),
            (low, 0, Demand::Reserve),
            (DiskReport { is_exhausted: true, ..low }, 0, Demand::Nothing),
        ];
        for (disk, needed, most) in cases {
            for demand in [Demand::Nothing, Demand::Reserve, Demand::Growth] {
                let refusal = check_member_disk((NodeId(3), disk), None, demand, needed).err();
                assert_eq!(refusal.is_none(), demand <= most, "{disk:?} {needed} {demand:?}");
                assert!(
                    refusal.is_none_or(|it| it.message.contains("the disk of n3") && !it.outcome_unknown)
                );
            }
        }
    }

    #[test]
    fn a_refusal_names_the_reserve_for_histories_if_that_is_the_cause() {
        let low = DiskReport { is_low: true, ..DiskReport::default() };
        let refusal =
            |own_disk| check_member_disk((NodeId(3), low), own_disk, Demand::Growth, 0).unwrap_err().message;
        let full =
            DiskSpace { reserve_bytes: 900, base_reserve_bytes: 100, is_low: true, ..DiskSpace::default() };
        let reserved = refusal(Some(DiskSpace { free_bytes: 500, ..full }));
        assert!(reserved.contains("takes 800 bytes") && !reserved.contains("Remove keys"), "{reserved}");
        assert!(refusal(Some(full)).contains("Remove keys"));
        assert!(refusal(None).contains("shrink a history"));
    }

    #[test]
    fn the_disk_of_a_member_counts_if_its_release_reports_it() {
        for (disk, is_limit) in [(Some(DiskReport::default()), true), (None, false)] {
            let members = MemberHeadroom::default();
            let report = MemoryReport { room_bytes: 1 << 40, disk, ..MemoryReport::default() };
            assert_eq!(is_short(&report), is_limit);
            members.update(Some((NodeId(2), report)));
            assert_eq!(members.least_headroom.load(Ordering::Relaxed) == 0, is_limit);
        }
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
                let judged = check_member_memory((NodeId(3), &report), GroupId(1), demand, needed);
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
