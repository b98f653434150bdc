//! Creates temporary nodes, renews them for a while, and checks when they expire.

use super::{GroupHandle, Program};
use crate::plan::{log_uniform, pick_group};
use crate::time::{self, Ms};
use crate::trace::{self, reach, require};
use dtkv_client::ListOptions;
use dtkv_client::v1::Code;
use std::collections::BTreeMap;

pub(super) const DIRECTORY: &str = "leases";
/// Nodes need up to this long to detect an outage.
const NOTICED_WITHIN: Ms = 4_000;
/// After an outage, owners have at least this long for what was left of a TTL.
const GRACE: Ms = 5_000;

/// A temporary node that has expired.
pub(super) struct Lease {
    key: String,
    group: u32,
    /// When the last successful renewal was answered.
    renewed: Ms,
    /// When that renewal was sent, plus the TTL.
    safe_until: Ms,
    /// When an answer first said that the node has expired.
    gone: Ms,
}

pub(super) async fn work(program: Program, ttl_min: Ms) {
    let choose = || program.group_handle(pick_group(&mut rand::rng(), program.setup().used().take(2)));
    while let Some(group) = program.next_active_group(3_000, choose).await {
        let key = group.key(&format!("{DIRECTORY}.{:08x}", rand::random::<u32>()));
        let ttl = log_uniform(&mut rand::rng(), ttl_min, 20_000);
        let sent = time::now();
        if program.answered("a temporary put", group.put_temp(&key, "v", time::ms(ttl)).await).is_ok() {
            let lease =
                Lease { key, group: group.id(), renewed: time::now(), safe_until: sent + ttl, gone: 0 };
            let lease = follow(&program, &group, lease, ttl).await;
            trace::reach(reach::TTL_EXPIRED);
            program.records.leases.borrow_mut().push(lease);
        }
    }
}

/// Renews a temporary node a few times, often at the last moment, and then polls it until it has expired.
async fn follow(program: &Program, group: &GroupHandle, mut lease: Lease, ttl: Ms) -> Lease {
    for _ in 0..rand::random_range(0..3) {
        let ahead = if rand::random() { rand::random_range(0..ttl) } else { 0 };
        time::sleep((lease.safe_until - ahead + rand::random_range(0..20)).saturating_sub(time::now())).await;
        let sent = time::now();
        match group.update_ttl(&lease.key, time::ms(ttl)).await {
            Err(error) if error.code() == Some(Code::NotFound) => {
                return Lease { gone: time::now(), ..lease };
            }
            result => {
                if program.answered("a renewal", result).is_ok() {
                    lease.renewed = time::now();
                    lease.safe_until = sent + ttl;
                }
            }
        }
    }
    while !matches!(program.answered("a read of a temporary node", group.get(&lease.key).await), Ok(None)) {
        time::sleep(rand::random_range(0..ttl / 4 + 1_000)).await;
    }
    Lease { gone: time::now(), ..lease }
}

/// Waits until all temporary nodes are gone.
pub(super) async fn await_expiry(program: &Program) {
    trace::event("waiting for all TTLs to expire");
    for group in program.setup().used().take(2).map(|id| program.group_handle(id)) {
        while !group
            .list(group.key(DIRECTORY), ListOptions::default())
            .await
            .is_ok_and(|page| page.nodes.is_empty())
        {
            time::sleep(1_000).await;
        }
    }
}

pub(super) fn verify(leases: &[Lease], outages: &BTreeMap<u32, Vec<(Ms, Ms)>>) {
    for Lease { key, group, renewed, safe_until, gone } in leases {
        let what = || {
            format!(
                "g{group}: {key} was safe until {}, and gone at {}",
                time::show(*safe_until),
                time::show(*gone)
            )
        };
        require!(gone >= safe_until, "TTLs never expire early", "{}", what());
        let during = |(from, _): &&(Ms, Ms)| from >= renewed && from + NOTICED_WITHIN < *safe_until;
        for (from, to) in outages.get(group).into_iter().flatten().filter(during) {
            if to > safe_until {
                trace::reach(reach::TTL_IN_OUTAGE);
            }
            require!(
                *gone >= to + GRACE.min(safe_until - from - NOTICED_WITHIN),
                "outages do not count against TTLs",
                "{}, but there was no quorum from {} to {}",
                what(),
                time::show(*from),
                time::show(*to)
            );
        }
    }
}
