//! Probes a group that nothing else uses. Writes confirm a leader as a side effect, so only a quiet group shows whether
//! reads and TTLs work without them.

use super::probes::RETRY_AFTER;
use super::{GroupHandle, Program, trace_failure};
use crate::plan::WORK_END;
use crate::time::{self, Ms};
use crate::trace::ProcessId;
use dtkv_client::Error;
use dtkv_client::v1::{Code, Consistency, GetRequest, GetResponse};
use futures::future::select_all;
use tokio::task::spawn_local;

pub(super) const VOTERS: [u64; 3] = [1, 2, 3];
/// The name of the probe that waits for a TTL to expire.
pub(crate) const EXPIRY: &str = "expiry";
const KEY: &str = "probe";
/// Often long enough for the group to become quiescent.
const PAUSE_MAX: Ms = 15_000;
const POLL_INTERVAL: Ms = 1_000;

pub(super) async fn run(program: Program, group: u32) {
    let group = program.group_handle(group);
    while time::now() < WORK_END - PAUSE_MAX {
        time::sleep(rand::random_range(0..PAUSE_MAX)).await;
        match rand::random_range(0..3) {
            0 if program.records.may_grow.get() => expire(&program, &group).await,
            1 => drop(spawn_local(read_on(
                program.clone(),
                group.clone(),
                rand::random_range(1..=VOTERS.len()),
            ))),
            _ => watched(&program, &group, "linearizable read", read(&program, &group)).await,
        }
    }
}

/// Registers a probe with the liveness check while it waits.
async fn watched(
    program: &Program,
    group: &GroupHandle,
    what: &'static str,
    probe: impl Future<Output = ()>,
) {
    let probes = &program.records.probes;
    probes.borrow_mut().of_groups.insert(group.id(), time::now());
    probes.borrow_mut().on_quiet_group = what;
    probe.await;
    probes.borrow_mut().of_groups.remove(&group.id());
}

async fn read(program: &Program, group: &GroupHandle) {
    while program.answered("a read of the quiet group", program.probed(group.id()).get(KEY).await).is_err() {
        time::sleep(RETRY_AFTER).await;
    }
}

/// Probes one node with a linearizable read, for the invariant that a ready node can serve.
async fn read_on(program: Program, group: GroupHandle, node: ProcessId) {
    let probes = &program.records.probes;
    let key = (group.id(), node);
    if probes.borrow().of_nodes.contains_key(&key) {
        return;
    }
    probes.borrow_mut().of_nodes.insert(key, time::now());
    let what = format!("a read of the quiet group on n{node}");
    while program.answered(&what, get(&program, &group, node, Consistency::Linearizable).await).is_err() {
        time::sleep(POLL_INTERVAL).await;
    }
    probes.borrow_mut().of_nodes.remove(&key);
}

/// Creates a temporary key, and waits until any replica has removed it. Polls with stale reads, because they do not
/// wake or confirm the leader.
async fn expire(program: &Program, group: &GroupHandle) {
    let ttl = rand::random_range(1_000..4_000);
    let written = program.probed(group.id()).put_temp(KEY, "v", time::ms(ttl)).await;
    let Ok(written) = trace_failure("a temporary put in the quiet group", written) else { return };
    time::sleep(ttl).await;
    let is_gone = |answer: GetResponse| answer.index >= written.index && answer.code() == Code::NotFound;
    let gone_on = async |node: u64| {
        while !get(program, group, node as ProcessId, Consistency::Stale).await.is_ok_and(is_gone) {
            time::sleep(POLL_INTERVAL).await;
        }
    };
    let gone = async { drop(select_all(VOTERS.map(|node| Box::pin(gone_on(node)))).await) };
    watched(program, group, EXPIRY, gone).await;
}

async fn get(
    program: &Program,
    group: &GroupHandle,
    node: ProcessId,
    consistency: Consistency,
) -> Result<GetResponse, Error> {
    let group = program.probed(group.id());
    let request =
        group.plain(|group_id| GetRequest { group_id, key: KEY.into(), consistency: consistency.into() });
    let answer = program.plain[node - 1].clone().get(request).await;
    answer.map(tonic::Response::into_inner).map_err(|status| Error::from(&status))
}
