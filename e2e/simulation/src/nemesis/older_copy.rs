//! Starts a node from an earlier copy of its disk.
//!
//! Only its peers can notice that, and only one node at a time may have forgotten what it promised. So the other faults
//! pause from shortly before the start until the node has greeted its peers.

use crate::checks::Replicas;
use crate::cluster::Cluster;
use crate::machine::disk::Content;
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId};

/// Peers save what they have seen of a disk within this time.
const QUIET_BEFORE: Ms = 8_000;
const QUIET_AFTER: Ms = 3_000;
/// The copy is thrown away if the cluster does not become quiet within this time.
const WAIT_MAX: Ms = 40_000;

#[derive(Default)]
pub(super) struct OlderCopy {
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

    /// Returns whether no other fault may begin.
    pub fn restore_if_due(&mut self, cluster: &mut Cluster, replicas: &Replicas, is_quiet: bool) -> bool {
        let now = time::tick();
        self.taken.take_if(|(.., due)| *due + WAIT_MAX < now);
        if self.taken.as_ref().is_none_or(|(.., due)| now < *due) {
            self.last_trouble = now;
            return now < self.quiet_until;
        }
        if !is_quiet
            || replicas.is_any_gone_back()
            || cluster.nodes().any(|(node, _)| !replicas.ready.contains(node))
        {
            self.last_trouble = now;
        }
        if let Some((node, copy, _)) = self.taken.take_if(|_| now >= self.last_trouble + QUIET_BEFORE) {
            trace::event(&format!("n{node} starts from the copy of its disk"));
            cluster.kill(node);
            cluster.machine(node).disk.restore(copy);
            cluster.machine(node).has_gone_back = true;
            self.quiet_until = now + QUIET_AFTER;
        }
        true
    }
}
