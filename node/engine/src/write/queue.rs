//! Fair queueing: chooses the queued writes that go into the next batch.
//!
//! A batch takes the oldest writes. With strict FIFO order, a small write would wait behind all bulk imports of other
//! keyspaces. So a flow that has less than an equal share of the batch fills that share with its later writes, which
//! *overtake* those of other flows.
//!
//! - The writes of one flow keep their order.
//! - A write without a flow overtakes nothing. So an empty one is a barrier for all earlier writes.
//! - Nothing overtakes a write that has operations and no flow, because they may concern any group.

use crate::Write;
use dtkv_node_base::ids::FlowId;
use std::collections::{BTreeMap, VecDeque};

pub(crate) struct Queued {
    pub write: Write,
    /// The size of its operations.
    pub bytes: usize,
    pub flow: Option<FlowId>,
}

impl Queued {
    fn may_be_overtaken(&self) -> bool {
        self.flow.is_some() || self.write.ops.is_empty()
    }
}

/// Takes the oldest writes up to `bytes_max`, plus at most `bytes_max` of overtaking writes.
pub(super) fn take_batch(queue: &mut VecDeque<Queued>, bytes_max: usize) -> Vec<Queued> {
    let mut bytes = 0;
    let fits = |queued: &&Queued| {
        bytes += queued.bytes;
        bytes <= bytes_max
    };
    let count = queue.iter().take_while(fits).count();
    let mut batch = Vec::from_iter(queue.drain(..count));
    if !queue.is_empty() {
        fill_up_shares(&mut batch, queue, bytes_max);
    }
    batch
}

fn fill_up_shares(batch: &mut Vec<Queued>, queue: &mut VecDeque<Queued>, bytes_max: usize) {
    let reachable = queue.iter().take_while(|queued| queued.may_be_overtaken()).count();
    let mut asked = BTreeMap::<FlowId, usize>::new();
    asked.extend(queue.range(..reachable).filter_map(|queued| Some((queued.flow?, 0))));
    let share = bytes_max / asked.len().max(1);
    let mut fits_share = |queued: &Queued| {
        let Some(bytes) = queued.flow.and_then(|flow| asked.get_mut(&flow)) else { return false };
        *bytes += queued.bytes;
        *bytes <= share
    };
    for queued in batch.iter() {
        fits_share(queued);
    }
    // A write that does not fit still counts against the share, so that no later write of its flow overtakes it.
    let mut left = VecDeque::with_capacity(queue.len());
    for queued in queue.drain(..reachable) {
        if fits_share(&queued) { batch.push(queued) } else { left.push_back(queued) }
    }
    left.append(queue);
    *queue = left;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WriteOp;
    use dtkv_node_base::disk_format::Family;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const BATCH_BYTES: usize = 100;

    /// Arguments: the group and size of each write. Returns their positions in each batch.
    fn batches(writes: &[(Option<u32>, usize)]) -> Vec<Vec<usize>> {
        let (sender, done) = std::sync::mpsc::channel();
        let queued = |(position, &(group, bytes)): (usize, &(Option<u32>, usize))| {
            let sender = sender.clone();
            let ops = Vec::from_iter((bytes > 0).then(|| WriteOp::delete(Family::Log, Vec::new())));
            let write = Write { ops, done: Some(Box::new(move |_| sender.send(position).unwrap())) };
            Queued { write, bytes, flow: group.map(FlowId::of) }
        };
        let mut queue = VecDeque::from_iter(writes.iter().enumerate().map(queued));
        let mut batches = Vec::new();
        while !queue.is_empty() {
            let bytes_max = BATCH_BYTES.max(queue[0].bytes);
            for queued in take_batch(&mut queue, bytes_max) {
                queued.write.done.unwrap()(Ok(()));
            }
            batches.push(done.try_iter().collect());
        }
        batches
    }

    #[test]
    fn a_small_write_overtakes_the_backlog_of_another_flow_and_a_barrier() {
        let large = (Some(1), 100);
        let small = (Some(2), 1);
        let barrier = (None, 0);
        let taken = batches(&[large, large, barrier, large, small]);
        assert_eq!(taken, [vec![0, 4], vec![1, 2], vec![3]]);
    }

    proptest! {
        #[test]
        fn every_write_is_taken_once_and_overtakes_only_other_flows_and_barriers(
            writes in vec((proptest::option::weighted(0.9, 1..5_u32), prop_oneof![0..3_usize, 0..150_usize]), 1..40),
        ) {
            let batches = batches(&writes);
            let order = batches.concat();
            let mut sorted = order.clone();
            sorted.sort_unstable();
            prop_assert_eq!(sorted, Vec::from_iter(0..writes.len()));
            for (turn, &position) in order.iter().enumerate() {
                let (flow, _) = writes[position];
                for &overtaken in order[turn..].iter().filter(|other| **other < position) {
                    let (other, bytes) = writes[overtaken];
                    prop_assert!(flow.is_some() && flow != other && (other.is_some() || bytes == 0));
                }
            }
            for batch in batches {
                let bytes: usize = batch.iter().map(|position| writes[*position].1).sum();
                prop_assert!(bytes < 2 * 150);
            }
        }
    }
}
