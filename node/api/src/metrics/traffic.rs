//! Counts operations by group, and failed ones by reason, for the history of the load.

use crate::errors;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of lock stripes, so that threads that answer for different groups rarely contend.
const SHARDS: usize = 32;
/// Bounds the size of a sample, however many groups there are.
const GROUPS_MAX: usize = 32;

/// The operations since the last sample. A frame costs one update, whatever it contains.
#[derive(Default)]
pub struct Traffic {
    /// Operations by group. Only answered ones count, so clients cannot add groups that do not exist.
    groups: [Mutex<BTreeMap<u32, u64>>; SHARDS],
    failures: Mutex<BTreeMap<&'static str, u64>>,
}

impl Traffic {
    pub fn add(&self, group: u32, operations: u32, failure: Option<&Failure>) {
        let operations = u64::from(operations);
        match failure {
            None => *self.groups[group as usize % SHARDS].lock().entry(group).or_default() += operations,
            Some(failure) if is_fault_of_cluster(failure) => {
                *self.failures.lock().entry(errors::label(failure.reason)).or_default() += operations;
            }
            Some(_) => {}
        }
    }

    /// The operations of the busiest groups.
    pub fn take_groups(&self) -> BTreeMap<u32, u64> {
        let mut all: Vec<_> =
            self.groups.iter().flat_map(|shard| std::mem::take(&mut *shard.lock())).collect();
        all.sort_unstable_by_key(|(group, operations)| (Reverse(*operations), *group));
        all.into_iter().take(GROUPS_MAX).collect()
    }

    pub fn take_failures(&self) -> BTreeMap<String, u64> {
        let failures = std::mem::take(&mut *self.failures.lock());
        failures.into_iter().map(|(reason, operations)| (reason.to_owned(), operations)).collect()
    }
}

/// Whether a failure counts against the cluster. Invalid requests and redirects to a known leader do not.
fn is_fault_of_cluster(failure: &Failure) -> bool {
    match failure.reason {
        Reason::GroupNotReady
        | Reason::Overloaded
        | Reason::Stopping
        | Reason::Timeout
        | Reason::Internal => true,
        Reason::NotLeader => failure.leader.is_none(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::failure::Limit;
    use dtkv_node_base::ids::NodeId;

    #[test]
    fn a_sample_takes_the_busiest_groups_and_the_faults_of_the_cluster() {
        let traffic = Traffic::default();
        (1..=100).for_each(|group| traffic.add(group, group, None));
        let referral = Failure { leader: Some(NodeId(2)), ..Failure::new(Reason::NotLeader, "ask n2") };
        for failure in [referral, Failure::invalid("wrong"), Failure::overloaded(Limit::DiskQueue, "full", 1)]
        {
            traffic.add(7, 500, Some(&failure));
        }
        assert!(traffic.take_groups().into_keys().eq(69..=100));
        assert_eq!(traffic.take_failures(), BTreeMap::from([("overloaded".to_owned(), 500)]));
        assert!(traffic.take_groups().is_empty() && traffic.take_failures().is_empty());
    }
}
