//! Liveness probes: writes that are retried until they succeed. `checks::progress` limits how long they may take.
//!
//! While a node is full, probes only remove keys, which no limit refuses. A probe follows each fault. Otherwise probes
//! are rare, so that groups can become quiescent.

use super::{Program, trace_failure};
use crate::machine::network;
use crate::plan::{FAULTS_FREEZE, WORK_END, pick, pick_group};
use crate::time::{self, Ms};
use crate::trace::{self, Detail, ProcessId};
use dtkv_client::{Error, v1};
use std::collections::BTreeMap;
use tokio::task::spawn_local;

const KEY: &str = "probe";
/// The second size needs a large packet.
const VALUE_BYTES: [usize; 2] = [1, 2_000];
pub(super) const RETRY_AFTER: Ms = 200;
/// A forwarded write waits for the probe of an idle lane, for its own way to the leader and back, for the entry in
/// flight, and for its own commit.
const ROUND_TRIPS_PER_FORWARDED_WRITE: Ms = 4;
/// Limits what delays add to the timeout of one attempt, so that a probe has several attempts.
const FORWARDING_TIME_MAX: Ms = 5_000;

/// The probes that have not succeeded yet, and when they began.
#[derive(Default)]
pub(crate) struct Probes {
    /// By group, through the Rust client.
    pub of_groups: BTreeMap<u32, Ms>,
    /// By group, as plain calls to one node.
    pub of_nodes: BTreeMap<(u32, ProcessId), Ms>,
    /// What the probe of the quiet group waits for.
    pub on_quiet_group: &'static str,
    /// Since when the steady writer has waited for a success.
    pub steady_since: Option<Ms>,
    /// The steady writer writes until this time.
    pub steady_until: Ms,
    /// Until this time, frozen clients hold a node's memory for requests, and it may refuse those of the steady writer.
    pub frozen_until: Ms,
}

pub(super) async fn run(program: Program) {
    let groups = program.setup().groups();
    let probe = |group| begin(&program, group, rand::random_range(1..=program.plain.len()));
    let mut has_frozen = false;
    while time::now() < WORK_END {
        probe(pick_group(&mut rand::rng(), groups.clone()));
        let pause = rand::random_range(0..30_000 / groups.clone().take(10).count() as Ms);
        if !has_frozen && time::now() + pause > FAULTS_FREEZE {
            time::sleep((FAULTS_FREEZE + RETRY_AFTER).saturating_sub(time::now())).await;
            groups.clone().for_each(probe);
            has_frozen = true;
        }
        time::sleep(pause).await;
    }
}

/// Probes a group, through the Rust client and on one node.
pub(crate) fn begin(program: &Program, group: u32, node: ProcessId) {
    spawn_local(probe_group(program.clone(), group));
    spawn_local(probe_node(program.clone(), group, node));
}

/// Retries the put of a value of this size until it succeeds, or the store may no longer grow. Returns whether it
/// has succeeded.
async fn put(program: &Program, group: u32, what: &str, bytes: usize, may_grow: impl Fn() -> bool) -> bool {
    while may_grow() {
        let group = program.probed(group);
        if trace_failure(what, group.put(group.key(KEY), vec![b'v'; bytes]).await).is_ok() {
            return true;
        }
        time::sleep(RETRY_AFTER).await;
    }
    false
}

/// Retries the remove until it succeeds.
async fn remove(program: &Program, group: u32, what: &str) {
    loop {
        let group = program.probed(group);
        if trace_failure(what, group.remove(group.key(KEY)).await).is_ok() {
            return;
        }
        time::sleep(RETRY_AFTER).await;
    }
}

pub(super) async fn grow_all(program: &Program) {
    let what = "the last write";
    for group in program.setup().groups() {
        put(program, group, what, VALUE_BYTES[1], || program.setup().has_enough_memory()).await;
        remove(program, group, what).await;
    }
}

async fn probe_group(program: Program, group: u32) {
    let probes = &program.records.probes;
    if probes.borrow().of_groups.contains_key(&group) {
        return;
    }
    let what = format!("the probe of g{group}");
    let bytes = pick(&mut rand::rng(), &VALUE_BYTES);
    // Each of the two writes has the whole time limit.
    probes.borrow_mut().of_groups.insert(group, time::now());
    if put(&program, group, &what, bytes, || program.records.may_grow.get()).await {
        probes.borrow_mut().of_groups.insert(group, time::now());
    }
    remove(&program, group, &what).await;
    probes.borrow_mut().of_groups.remove(&group);
}

async fn probe_node(program: Program, group_id: u32, node: ProcessId) {
    let probes = &program.records.probes;
    let mut kv = program.plain[node - 1].clone();
    if !probes.borrow().of_nodes.contains_key(&(group_id, node)) {
        probes.borrow_mut().of_nodes.insert((group_id, node), time::now());
        let request = || {
            let round_trip = network::with(|network| network.rules.longest_round_trip(node));
            let forwarding = FORWARDING_TIME_MAX.min(ROUND_TRIPS_PER_FORWARDED_WRITE * round_trip);
            let backlog = program.records.backlog.get() + forwarding;
            let group = program.group_handle(group_id).waiting_longer(backlog);
            let backlog = time::show(backlog);
            trace::print(
                Detail::All,
                format_args!("probes g{group_id} on n{node}, with {backlog} for the backlog"),
            );
            group.plain(|group_id| v1::RemoveRequest {
                group_id,
                key: group.key(KEY).into(),
                ..Default::default()
            })
        };
        let what = format!("the probe of g{group_id} on n{node}");
        while program
            .answered(&what, kv.remove(request()).await.map_err(|status| Error::from(&status)))
            .is_err()
        {
            time::sleep(5 * RETRY_AFTER).await;
        }
        probes.borrow_mut().of_nodes.remove(&(group_id, node));
    }
}
