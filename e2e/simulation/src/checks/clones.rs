//! Checks fencing of cloned nodes: the cluster refuses a clone, the clone then writes nothing, and the original keeps
//! its identity.

use super::allowances::Allowances;
use crate::cluster::{Cluster, Machine, Parts};
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, conditions, require};
use dtkv_node_base::ids::NodeId;
use std::collections::BTreeMap;

const PLACE: &str = "an original keeps its place";
const REFUSED_WITHIN: Ms = 15_000;
/// Writes that a clone began before it was fenced have finished after this time.
const PASSIVE_AFTER: Ms = 2_000;

/// The term and the last index of each replica.
type Logs = BTreeMap<u32, (u64, u64)>;

#[derive(Default)]
pub(super) struct Clones {
    /// By fault and machine.
    seen: BTreeMap<(usize, ProcessId), Seen>,
}

struct Seen {
    started_at: Ms,
    refused_at: Option<Ms>,
    logs: Logs,
}

fn logs_of((_, store, ..): &Parts) -> Logs {
    let statuses = store.groups().into_iter().map(|group| group.status_now());
    statuses.map(|status| (status.group_id, (status.term, status.last_index))).collect()
}

/// Checks that no original is fenced or has lost its address to a clone. Runs in every seed, because a restart must not
/// be mistaken for a clone either.
fn check_identities(cluster: &Cluster) {
    let setup = &cluster.records.setup;
    for (node, machine) in cluster.nodes() {
        require!(!machine.is_fenced(), PLACE, "n{node} is refused as a duplicate");
    }
    for (clone, original, _) in cluster.clones() {
        let own = setup.node_address(original);
        for (node, machine) in cluster.nodes() {
            let entry = machine.inspect(|(_, _, transport, _)| transport.book().get(NodeId(own.node_id)));
            let Some(entry) = entry.flatten() else { continue };
            require!(
                entry.peer_address == own.peer_address && entry.client_address == own.client_address,
                PLACE,
                "beside {}, n{node} has {entry:?}",
                trace::name(clone)
            );
        }
    }
}

impl Clones {
    pub fn check(&mut self, cluster: &Cluster, allowances: &Allowances) {
        check_identities(cluster);
        for (clone, _, machine) in cluster.clones() {
            let Some((fault, _)) = machine.clone_of else { continue };
            let new = Seen { started_at: time::tick(), refused_at: None, logs: Logs::new() };
            self.seen.entry((fault, clone)).or_insert(new).check(&trace::name(clone), machine, allowances);
        }
    }
}

impl Seen {
    fn check(&mut self, name: &str, machine: &Machine, allowances: &Allowances) {
        let now = time::tick();
        if !machine.is_fenced() {
            let is_early = now < self.started_at + REFUSED_WITHIN + allowances.allowance(self.started_at);
            require!(is_early && self.refused_at.is_none(), "a clone is refused", "{name} is not fenced");
            return;
        }
        if self.refused_at.is_none() {
            trace::count(conditions::CLONE_REFUSED);
        }
        let is_passive = now > *self.refused_at.get_or_insert(now) + PASSIVE_AFTER;
        let before = std::mem::replace(&mut self.logs, machine.inspect(logs_of).unwrap_or_default());
        if !is_passive {
            return;
        }
        for (group, log) in self.logs.iter() {
            require!(
                before.get(group).is_none_or(|before| before == log),
                "a refused clone writes nothing new",
                "on {name}, the term and the last index of g{group} went from {:?} to {log:?}",
                before[group]
            );
        }
    }
}
