//! Fills small disks until growth is refused, and empties them again: once among the faults, and once after them.

use super::{GroupHandle, Program, trace_failure};
use crate::plan::{FAULTS_BEGIN, FAULTS_END, FAULTS_FREEZE, pick};
use crate::time::{self, Ms};
use crate::trace::{self, conditions, require};
use dtkv_client::{PutOptions, RemoveOptions};
use futures::future::join_all;

pub(super) const VOTERS: [u64; 3] = [1, 2, 3];
const DIRECTORY: &str = "filling";
const VALUE_BYTES: usize = 50_000;
const PAUSE: Ms = 100;
const LAST_FILL_BEGINS: Ms = FAULTS_FREEZE - 40_000;
/// After the faults, the keys must be removed and the cluster must grow again within this time.
const EMPTIED_WITHIN: Ms = 60_000;
/// In a calm cluster, one of the filling's writes succeeds within this time, plus the time to transfer their bytes.
const WRITTEN_WITHIN: Ms = 20_000;

pub(super) async fn run(program: Program, group: u32) {
    let group = program.group_handle(group);
    time::sleep(FAULTS_BEGIN).await;
    fill(&program, &group, LAST_FILL_BEGINS / 2).await;
    time::sleep(rand::random_range(0..20_000)).await;
    let _ = tokio::time::timeout(time::ms(EMPTIED_WITHIN), empty(&group)).await;
    time::sleep(LAST_FILL_BEGINS.saturating_sub(time::now())).await;
    let is_full = fill(&program, &group, FAULTS_END).await;
    time::sleep(FAULTS_END.saturating_sub(time::now())).await;
    let limit = EMPTIED_WITHIN + program.setup().links.allowance(program.setup().disk_bytes());
    let is_emptied = tokio::time::timeout(time::ms(limit), empty(&group)).await.is_ok();
    require!(is_emptied, "a full cluster can be emptied", "it takes no new data after {limit} ms");
    if is_full {
        trace::count(conditions::CLUSTER_EMPTIED);
    }
    program.records.is_filling.set(false);
}

/// Returns whether the cluster became full in time.
async fn fill(program: &Program, group: &GroupHandle, until: Ms) -> bool {
    let at_once = pick(&mut rand::rng(), &[2, 4, 16]);
    let limit =
        WRITTEN_WITHIN + program.setup().links.allowance(2 * (at_once * VALUE_BYTES * VOTERS.len()) as u64);
    let mut answered_at = time::now();
    while time::now() < until {
        let writes = join_all((0..at_once).map(|_| put(group)));
        let results = program.records.with_backlog(at_once * VALUE_BYTES, VOTERS.len(), writes).await;
        let is_refused = |result: &Result<(), String>| result.as_ref().is_err_and(|it| it.contains("full"));
        // The client has retried each write until its timeout.
        if results.iter().all(is_refused) {
            trace::count(conditions::CLUSTER_FULL);
            trace::event("the cluster is full");
            return true;
        }
        if results.iter().any(|result| result.is_ok() || is_refused(result)) {
            answered_at = time::now();
        }
        let since = answered_at.max(program.records.disturbed.get().calm_from());
        require!(
            time::now() <= since + limit,
            "overload does not stop a client",
            "no write of the filling has succeeded since {}",
            time::show(since)
        );
        time::sleep(PAUSE).await;
    }
    false
}

/// Removes the keys, and waits until the cluster takes a new one.
async fn empty(group: &GroupHandle) {
    let options = RemoveOptions { recursive: true, ..RemoveOptions::default() };
    loop {
        let removed =
            trace_failure("the removal of the filling", group.remove_unrecoverable(DIRECTORY, options).await);
        if removed.is_ok() && put(group).await.is_ok() {
            return trace::event("the cluster has been emptied");
        }
        time::sleep(10 * PAUSE).await;
    }
}

async fn put(group: &GroupHandle) -> Result<(), String> {
    let key = format!("{DIRECTORY}.{:x}", rand::random::<u64>());
    let options = PutOptions { create_parents: true, ..PutOptions::default() };
    let written = group.put_with(key, vec![b'f'; VALUE_BYTES], options).await;
    trace_failure("a write of the filling", written).map(drop).map_err(|error| error.to_string())
}
