//! Liveness and readiness while faults last. The simulation knows which nodes could form a working quorum. The cluster
//! must then serve, and a node must not report itself ready if it cannot.

use super::INTERVAL;
use super::allowances::Allowances;
use super::replicas::{Replicas, describe};
use crate::clients::quiet::EXPIRY;
use crate::cluster::{Cluster, Machine};
use crate::machine::disk::{DiskFault, Part};
use crate::machine::network::{self, ProcessSet};
use crate::plan::Addition;
use crate::time::{self, Ms};
use crate::trace::{self, ADMIN, ProcessId, reach, require};
use dtkv_client::v1::Integrity;
use std::collections::BTreeMap;

/// A write succeeds within this time if a majority can work: ten times the longest election timeout.
const WRITE_WITHIN: Ms = 20_000;
/// After a paused process resumes in a cluster without other faults, a write succeeds within this time.
const RESUMED_WITHIN: Ms = 5_000;
/// A replica without a quorum, or without entries, is not ready after this time.
const REPORTED_WITHIN: Ms = 10_000;
/// A disk has stalled if one write takes this long. A leader should resign then.
const STALLED_FROM: Ms = 2_500;
/// If nothing else has been wrong for [`REPORTED_WITHIN`], another node leads this much later: 5 s after the stall began.
const REPLACED_WITHIN: Ms = 2_500;
/// With slower fsyncs, a node reports its disk as slow, and a faulty leader does not resign in its favour.
const PROMPT_SYNC_MAX: Ms = 1_000;

#[derive(Default)]
pub(crate) struct Progress {
    /// For each group with a waiting probe: the majorities that can work.
    working: BTreeMap<u32, BTreeMap<ProcessSet, Working>>,
    /// Since when a probe has waited on a node that reports itself ready.
    claimed: BTreeMap<(u32, ProcessId), Ms>,
    /// Since when a voter has been ready although the processes of a majority are gone.
    unaware: BTreeMap<(u32, ProcessId), Ms>,
    /// Since when a ready follower has lacked committed entries without getting any, with the end of its log and the
    /// term of the leader. Each new leader has to detect that again, so a new term restarts the wait.
    starving: BTreeMap<(u32, ProcessId), (Ms, [u64; 2])>,
    /// Since when a leader's disk has stalled although these other nodes could work.
    stalled: BTreeMap<(u32, ProcessId, ProcessSet), Ms>,
    /// For each node: when anything but its disk last had a fault.
    disturbed_at: BTreeMap<ProcessId, Ms>,
    /// The longest time for which a probe has waited although a majority could work.
    pub longest_wait: Ms,
}

/// A majority that can work.
#[derive(Clone, Copy)]
struct Working {
    since: Ms,
    /// One of its nodes cannot dial another one.
    needs_tunnel: bool,
}

impl Working {
    /// A link that begins to need a tunnel loses its connections and may cost the leader, so the wait begins again.
    fn now(nodes: ProcessSet, before: Option<&Working>, probe_began: Ms) -> Working {
        let is_clean = |a, b| network::with(|network| network.rules.is_clean(a, b));
        let needs_tunnel = nodes.iter().any(|a| nodes.iter().any(|b| a < b && !is_clean(a, b)));
        let lasting = before.filter(|before| before.needs_tunnel || !needs_tunnel);
        Working { since: lasting.map_or(time::tick(), |before| before.since).max(probe_began), needs_tunnel }
    }
}

fn is_majority(nodes: ProcessSet, voters: ProcessSet) -> bool {
    2 * (nodes.0 & voters.0).count_ones() > voters.0.count_ones()
}

/// The slowest fsyncs with which nodes must still serve: unlimited, unless a link or a running node has another fault.
fn sync_delay_max(cluster: &Cluster) -> Ms {
    let is_other = |fault| !matches!(fault, DiskFault::SlowSyncs(_));
    let has_bad_links = network::with(|network| !network.rules.active.is_empty());
    let has_bad_disks =
        cluster.nodes().any(|(_, machine)| machine.is_running() && machine.disk.has(is_other));
    if has_bad_links || has_bad_disks { PROMPT_SYNC_MAX } else { Ms::MAX }
}

fn has_prompt_syncs(cluster: &Cluster, nodes: ProcessSet) -> bool {
    nodes.iter().all(|node| cluster.machines[&node].disk.sync_delay() <= PROMPT_SYNC_MAX)
}

/// The quorums of fault-free nodes with fault-free links between them that the prober can reach.
fn working_majorities(cluster: &Cluster, replicas: &Replicas, group: u32) -> Vec<ProcessSet> {
    let delay_max = sync_delay_max(cluster);
    let is_flaw = |fault| !matches!(fault, DiskFault::SlowSyncs(delay) if delay <= delay_max);
    let is_flawless = |(node, machine): &(ProcessId, &Machine)| {
        let replica = if replicas.seen.contains(*node) { replicas.get(group, *node) } else { None };
        machine.is_up()
            && machine.is_running()
            && !machine.disk.has(is_flaw)
            && replica.is_some_and(|it| {
                !it.gone_back && it.unloaded_bytes == 0 && it.integrity() != Integrity::Damaged
            })
    };
    let flawless: ProcessSet = cluster.nodes().filter(is_flawless).map(|(node, _)| node).collect();
    let voter_sets = replicas.voter_sets(group);
    let is_quorum = |nodes: &ProcessSet| voter_sets.iter().all(|voters| is_majority(*nodes, *voters));
    let is_connected = |nodes: &ProcessSet| {
        let is_clean = |a, b| network::with(|network| network.rules.is_clean(a, b));
        let is_clean_one_way = |a, b| {
            cluster.records.setup.has(Addition::NoDial)
                && network::with(|network| network.rules.is_clean_one_way(a, b))
        };
        nodes.iter().all(|a| nodes.iter().all(|b| a >= b || is_clean(a, b) || is_clean_one_way(a, b)))
            && nodes.iter().any(|a| is_clean(ADMIN, a))
    };
    let subsets = (1..=flawless.0).filter(|nodes| nodes & !flawless.0 == 0).map(ProcessSet);
    subsets.filter(is_quorum).filter(is_connected).collect()
}

/// Whether no node could replicate an entry to the disks of a majority.
fn is_without_quorum(cluster: &Cluster, voters: ProcessSet) -> bool {
    let stalls =
        |fault| matches!(fault, DiskFault::SyncsStall(Part::Log) | DiskFault::WritesStall(Part::Log));
    let running = cluster.nodes().filter(|(_, machine)| machine.is_running());
    let running: Vec<_> = running.map(|(node, machine)| (node, !machine.disk.has(stalls))).collect();
    !running.iter().any(|(leader, _)| {
        // One direction is enough for a tunnel.
        let is_cut = |from, to| network::with(|network| network.rules.is_cut(from, to));
        let is_reached = |node| node == *leader || !is_cut(*leader, node) || !is_cut(node, *leader);
        is_majority(
            running.iter().filter(|(node, stores)| *stores && is_reached(*node)).map(|it| it.0).collect(),
            voters,
        )
    })
}

fn describe_group(replicas: &Replicas, group: u32) -> String {
    replicas.of(group).map(|(node, status)| format!("\n  n{node}: {}", describe(status))).collect()
}

fn check_resumed(cluster: &Cluster, replicas: &Replicas, allowances: &Allowances) {
    let records = &cluster.records;
    let disturbed = cluster.records.disturbed.get();
    let Some(((group, _), began)) = records.setup.lone_group().zip(records.probes.borrow().steady_since)
    else {
        return;
    };
    let calm_from = disturbed.calm_but_for_pauses_from().max(records.probes.borrow().frozen_until);
    let since = began.max(disturbed.paused_at).max(calm_from);
    require!(
        time::tick() <= since + RESUMED_WITHIN + allowances.allowance(since),
        "writes resume after a pause",
        "g{group}: no write since {}, although the last pause ended at {}{}",
        time::show(since),
        time::show(disturbed.paused_at),
        describe_group(replicas, group)
    );
}

impl Progress {
    pub(super) fn check(&mut self, cluster: &Cluster, replicas: &Replicas, allowances: &Allowances) {
        self.check_writes(cluster, replicas, allowances);
        self.check_ready_nodes(cluster, replicas, allowances);
        self.check_followers(cluster, replicas, allowances);
        self.check_leaders(cluster, replicas, allowances);
        check_resumed(cluster, replicas, allowances);
        cluster.records.setup.groups().for_each(|group| self.check_outage(cluster, replicas, group));
    }

    fn check_writes(&mut self, cluster: &Cluster, replicas: &Replicas, allowances: &Allowances) {
        let now = time::tick();
        let probes = &cluster.records.probes.borrow().of_groups;
        self.working.retain(|group, majorities| {
            if !probes.contains_key(group) && majorities.len() == 1 {
                trace::reach(reach::BARE_MAJORITY);
            }
            probes.contains_key(group)
        });
        for (&group, &began) in probes {
            let before = self.working.remove(&group).unwrap_or_default();
            let since = |nodes| (nodes, Working::now(nodes, before.get(&nodes), began));
            let is_quiet = cluster.records.setup.quiet_group() == Some(group);
            let awaited = if is_quiet { cluster.records.probes.borrow().on_quiet_group } else { "write" };
            let mut majorities = working_majorities(cluster, replicas, group);
            if awaited == EXPIRY {
                // Slower syncs keep owners from renewing, so nodes treat them as an outage, which holds up expiries.
                majorities.retain(|nodes| has_prompt_syncs(cluster, *nodes));
            }
            let working: BTreeMap<_, _> = majorities.into_iter().map(since).collect();
            if let Some((nodes, Working { since, .. })) = working.iter().min_by_key(|(_, it)| it.since) {
                self.longest_wait = self.longest_wait.max(now - since);
                require!(
                    now - since < WRITE_WITHIN + allowances.allowance_for_write(group, *since),
                    "a majority that can work serves",
                    "g{group}: no {awaited} since {}, although {nodes} can work{}",
                    time::show(*since),
                    describe_group(replicas, group)
                );
            }
            self.working.insert(group, working);
        }
    }

    fn check_ready_nodes(&mut self, cluster: &Cluster, replicas: &Replicas, allowances: &Allowances) {
        let now = time::tick();
        let before = std::mem::take(&mut self.claimed);
        for (&(group, node), &began) in &cluster.records.probes.borrow().of_nodes {
            let is_ready =
                |node| replicas.seen.contains(node) && replicas.get(group, node).is_some_and(|it| it.ready);
            // A group that cannot commit is reported by its leader. Its followers stay ready for other groups.
            let claims = replicas.ready.contains(node)
                && is_ready(node)
                && replicas.leader(group).is_some_and(is_ready);
            if claims && network::with(|network| network.rules.is_clean(ADMIN, node)) {
                let since = before.get(&(group, node)).copied().unwrap_or(now).max(began);
                self.claimed.insert((group, node), since);
                let is_quiet = cluster.records.setup.quiet_group() == Some(group);
                let failure = if is_quiet { "answered no linearizable read" } else { "took no write" };
                require!(
                    now - since < WRITE_WITHIN + allowances.allowance(since),
                    "a ready node can serve",
                    "n{node} has been ready since {}, but {failure} for g{group}{}",
                    time::show(since),
                    describe_group(replicas, group)
                );
            }
        }
    }

    fn check_followers(&mut self, cluster: &Cluster, replicas: &Replicas, allowances: &Allowances) {
        let now = time::tick();
        let before = std::mem::take(&mut self.starving);
        for group in cluster.records.setup.groups() {
            let ready = || replicas.of(group).filter(|(node, it)| it.ready && replicas.seen.contains(*node));
            let Some((_, leader)) = ready().find(|(node, _)| Some(*node) == replicas.leader(group)) else {
                continue;
            };
            for (node, status) in ready().filter(|(_, it)| it.last_index < leader.applied_index) {
                let state = [status.last_index, leader.term];
                let known = before.get(&(group, node)).filter(|(_, known)| *known == state);
                let since = known.map_or(now, |(since, _)| *since);
                self.starving.insert((group, node), (since, state));
                require!(
                    now - since < REPORTED_WITHIN + allowances.allowance(since),
                    "a replica that gets no entries is not ready",
                    "n{node} has got none since {}{}",
                    time::show(since),
                    describe_group(replicas, group)
                );
            }
        }
    }

    fn check_leaders(&mut self, cluster: &Cluster, replicas: &Replicas, allowances: &Allowances) {
        let now = time::tick();
        let before = std::mem::take(&mut self.stalled);
        let has_bad_links = network::with(|network| !network.rules.active.is_empty());
        for (node, machine) in cluster.nodes() {
            let is_faulty = |(other, it): (ProcessId, &Machine)| {
                !it.is_up() || !it.is_running() || (other != node && it.disk.has(|_| true))
            };
            let disturbed_at = self.disturbed_at.entry(node).or_default();
            if has_bad_links || cluster.nodes().any(is_faulty) {
                *disturbed_at = now;
            }
            let calm_from = *disturbed_at + REPORTED_WITHIN;
            if machine.inspect(|(.., engine)| engine.disk_busy_for() > time::ms(STALLED_FROM)) != Some(true) {
                continue;
            }
            let leads = |group: &u32| {
                replicas.leader(*group) == Some(node)
                    && replicas.get(*group, node).is_some_and(|it| !it.parked)
            };
            let is_reached = |other| network::with(|network| network.rules.is_clean(node, other));
            for group in cluster.records.setup.groups().filter(leads) {
                let majorities = working_majorities(cluster, replicas, group).into_iter();
                for nodes in majorities.filter(|nodes| nodes.iter().all(is_reached)) {
                    let since = before.get(&(group, node, nodes)).copied().unwrap_or(now);
                    self.stalled.insert((group, node, nodes), since);
                    let limit = (since + REPORTED_WITHIN).min(since.max(calm_from) + REPLACED_WITHIN);
                    require!(
                        now < limit + allowances.allowance(since),
                        "a leader with a stalled disk is replaced",
                        "n{node} has led since {}, although {nodes} can work{}",
                        time::show(since),
                        describe_group(replicas, group)
                    );
                }
            }
        }
    }

    fn check_outage(&mut self, cluster: &Cluster, replicas: &Replicas, group: u32) {
        let now = time::tick();
        let before: BTreeMap<_, _> = self.unaware.extract_if(.., |(of, _), _| *of == group).collect();
        let [voters] = replicas.voter_sets(group)[..] else { return };
        if is_without_quorum(cluster, voters) {
            let mut outages = cluster.records.outages.borrow_mut();
            match outages.entry(group).or_default() {
                outages if outages.last().is_none_or(|(_, to)| to + INTERVAL < now) => {
                    outages.push((now, now))
                }
                outages => outages.last_mut().expect("it has one").1 = now,
            }
        }
        let running =
            cluster.nodes().filter(|(_, machine)| machine.is_running()).map(|(node, _)| node).collect();
        let is_ready = |node: &ProcessId| {
            replicas.seen.contains(*node) && replicas.get(group, *node).is_some_and(|it| it.ready)
        };
        if is_majority(running, voters) {
            return;
        }
        for node in voters.iter().filter(is_ready) {
            let since = before.get(&(group, node)).copied().unwrap_or(now);
            self.unaware.insert((group, node), since);
            require!(
                now - since < REPORTED_WITHIN + cluster.records.setup.links.allowance(0),
                "a group without a quorum is not ready",
                "g{group} has had none since {}, but is ready on n{node}{}",
                time::show(since),
                describe_group(replicas, group)
            );
        }
    }
}
