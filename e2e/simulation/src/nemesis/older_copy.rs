//! Rolls back a node's disk: restarts the node from an earlier copy.
//!
//! Only the node's peers can detect that, and only one node at a time may have forgotten its votes and
//! acknowledgements. So the other faults pause from shortly before the restart until the node has greeted its peers.
//! The rollback matters most if one peer has missed the last entries and another one is down, so half of these faults
//! arrange that. A rollback that the `losses` workload requests has no such further faults.

use crate::checks::Replicas;
use crate::clients::losses::Rollback;
use crate::cluster::Cluster;
use crate::machine::disk::Content;
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId};
use rand::seq::SliceRandom;

/// Peers save what they have seen of a disk within this time.
const QUIET_BEFORE: Ms = 8_000;
const QUIET_AFTER: Ms = 3_000;
/// The copy is thrown away if the cluster does not become quiet within this time.
const WAIT_MAX: Ms = 40_000;

/// The fault number under which this module keeps nodes down. Those of planned faults begin at 1.
const HOLD: usize = 0;

enum Step {
    Kill,
    Start,
    Restore(Box<Content>),
    Restart,
}

#[derive(Default)]
pub(super) struct OlderCopy {
    /// The pending steps, each with its time and its node.
    steps: Vec<(Ms, ProcessId, Step)>,
    /// The node, its copy, and when to restore it.
    taken: Option<(ProcessId, Content, Ms)>,
    last_trouble: Ms,
    quiet_until: Ms,
}

impl OlderCopy {
    pub fn take(&mut self, cluster: &mut Cluster, node: ProcessId, age: Ms) -> Option<String> {
        self.taken.is_none().then(|| {
            self.taken = Some((node, cluster.machine(node).disk.copy(), time::tick() + age));
            format!("the disk of n{node} is copied, to be restored after {} or more", time::show(age))
        })
    }

    /// Takes the copy that the `losses` workload has requested, and reports if it was thrown away. Returns whether that
    /// workload waits for its rollback.
    fn serve_request(&mut self, cluster: &mut Cluster) -> bool {
        let step = cluster.records.admin.borrow().rollback;
        let next = match step {
            Rollback::Requested(node) if self.steps.is_empty() => {
                self.take(cluster, node, 0).inspect(|done| trace::event(done));
                Rollback::Copied
            }
            Rollback::Copied if self.taken.is_none() && self.steps.is_empty() => Rollback::None,
            unchanged => unchanged,
        };
        cluster.records.admin.borrow_mut().rollback = next;
        next == Rollback::Copied
    }

    /// Runs the steps that are due, and schedules the rollback once the cluster is quiet. Returns true while no other
    /// fault may begin.
    pub fn restore_if_due(&mut self, cluster: &mut Cluster, replicas: &Replicas, is_quiet: bool) -> bool {
        let now = time::tick();
        for (_, node, step) in self.steps.extract_if(.., |(at, ..)| *at <= now) {
            step.take(cluster, node);
        }
        self.taken.take_if(|(.., due)| *due + WAIT_MAX < now);
        let is_requested = self.serve_request(cluster);
        if self.taken.as_ref().is_none_or(|(.., due)| now < *due) {
            self.last_trouble = now;
            return now < self.quiet_until;
        }
        if !is_quiet
            || !self.steps.is_empty()
            || replicas.is_any_rolled_back()
            || cluster.nodes().any(|(node, _)| !replicas.ready.contains(node))
        {
            self.last_trouble = now;
        }
        if let Some((node, copy, _)) = self.taken.take_if(|_| now >= self.last_trouble + QUIET_BEFORE) {
            let mut others: Vec<ProcessId> = cluster.records.setup.nodes().filter(|it| *it != node).collect();
            others.shuffle(&mut rand::rng());
            let mut start = now;
            if !is_requested && rand::random() {
                start += rand::random_range(2_000..6_000);
                let (lagging, down) = others.split_at(others.len() / 2);
                for &other in lagging {
                    self.steps.extend([(now, other, Step::Kill), (start, other, Step::Start)]);
                }
                for &other in down {
                    let back = start + rand::random_range(4_000..15_000);
                    self.steps.extend([(start, other, Step::Kill), (back, other, Step::Start)]);
                }
            }
            self.steps.push((start, node, Step::Restore(Box::new(copy))));
            if rand::random() {
                start += rand::random_range(100..QUIET_AFTER);
                self.steps.push((start, node, Step::Restart));
            }
            self.quiet_until = start + QUIET_AFTER;
        }
        true
    }
}

impl Step {
    fn take(self, cluster: &mut Cluster, node: ProcessId) {
        let done = match self {
            Step::Kill => {
                cluster.kill(node);
                cluster.machine(node).down_faults.push(HOLD);
                "is killed for the older copy"
            }
            Step::Start => {
                cluster.repair(node, |fault| fault == HOLD);
                "may start again"
            }
            Step::Restore(copy) => {
                cluster.kill(node);
                cluster.machine(node).disk.restore(*copy);
                cluster.machine(node).was_rolled_back = true;
                cluster.records.admin.borrow_mut().rollback = Rollback::Done;
                "starts from the copy of its disk"
            }
            Step::Restart => {
                cluster.kill(node);
                "is restarted after its older copy"
            }
        };
        trace::event(&format!("n{node} {done}"));
    }
}
