//! Refuses writes that would cost every replica far more than their size.

use crate::admission::{BudgetPermit, RETRY_AFTER_MS};
use dtkv_contract::cost::Cost;
use dtkv_contract::limits::{ANSWER_BYTES_MAX, BATCH_ITEMS_MAX, CREATED_BYTES_MAX, CREATED_NODE_BYTES};
use dtkv_node_base::disk_format::FORMAT_RULES_IN_ENTRY;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_raft::group::Group;

/// Writes that create at most this much are admitted without checking the tree or the memory.
const CREATED_BYTES_SMALL: usize = 512 << 10;

/// Checks well-formed writes on a node that writes this data format. Returns what they will probably cost.
pub(crate) fn check(ops: &[u8], group: &Group, format: u32) -> Result<Cost, Failure> {
    let mut cost = Cost::of_all(ops);
    if cost.read_bytes > 0 {
        cost.read_bytes = group.bytes_read_by(ops)?;
    }
    check_limits(cost, format).map_err(Failure::invalid)?;
    // Clients do not count the directories above partitions, so these must not make a frame fail.
    let implicit = group.shard().map_or(0, |it| it.shard.partition_depth.saturating_sub(1)) as usize;
    if cost.created_bytes > 0 {
        cost.created_bytes += implicit * (ops.len() + cost.created_bytes);
    }
    if cost.created_bytes > CREATED_BYTES_SMALL {
        cost.created_bytes = cost.created_bytes.min(group.bytes_created_by(ops)?);
    }
    Ok(Cost { read_bytes: cost.read_bytes.min(ANSWER_BYTES_MAX), ..cost })
}

/// Checks that the nodes that a request creates fit into memory. It measures again, because a few small requests can
/// fill the memory between two regular measurements.
pub(crate) fn check_memory(
    created_bytes: usize,
    permit: &BudgetPermit,
    memory: &MemoryMonitor,
) -> Result<(), Failure> {
    if created_bytes <= CREATED_BYTES_SMALL {
        return Ok(());
    }
    // Read the budget before the memory, so that tree nodes that another request creates meanwhile are counted at least
    // once.
    let in_flight = permit.of_others() as u64;
    memory.refresh();
    let state = memory.state();
    let needed = state.needed_to_create(created_bytes) + in_flight;
    let limit = state.limit_bytes;
    if limit == 0 || needed <= limit {
        return Ok(());
    }
    let message = format!(
        "the request creates {created_bytes} bytes of nodes, for which this node needs {needed} bytes of memory and \
         has {limit}; create fewer keys and parents at a time, remove keys, or raise the limit of the container or \
         node.memory_bytes"
    );
    Err(Failure::overloaded(Limit::RequestMemory, message, RETRY_AFTER_MS))
}

fn check_limits(Cost { created_bytes, read_bytes, removes }: Cost, format: u32) -> Result<(), String> {
    if created_bytes > CREATED_BYTES_MAX {
        return Err(format!(
            "the request can create {created_bytes} bytes of nodes, the limit is {CREATED_BYTES_MAX}; split it, or \
             leave out create_parents. Each node counts {CREATED_NODE_BYTES} bytes, and each parent also its key"
        ));
    }
    // From this format on, the tree itself refuses the operations that exceed the limit.
    if format >= FORMAT_RULES_IN_ENTRY {
        return Ok(());
    }
    if read_bytes > ANSWER_BYTES_MAX {
        return Err(format!(
            "the transactions of the frame read {read_bytes} bytes, the limit is {ANSWER_BYTES_MAX}; send fewer at a \
             time"
        ));
    }
    if removes > BATCH_ITEMS_MAX {
        return Err(format!(
            "the frame has {removes} recursive removes, the limit is {BATCH_ITEMS_MAX}; split it"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_tree_cannot_refuse_in_a_format_is_refused_here() {
        let none = Cost::default();
        let cases = [
            (Cost { created_bytes: CREATED_BYTES_MAX + 1, ..none }, "create_parents", true),
            (Cost { read_bytes: ANSWER_BYTES_MAX + 1, ..none }, "send fewer", false),
            (Cost { removes: BATCH_ITEMS_MAX + 1, ..none }, "recursive removes", false),
        ];
        for (cost, text, is_always_refused) in cases {
            assert!(check_limits(cost, 3).unwrap_err().contains(text), "{cost:?}");
            assert_eq!(check_limits(cost, FORMAT_RULES_IN_ENTRY).is_err(), is_always_refused, "{cost:?}");
        }
        let most =
            Cost { created_bytes: CREATED_BYTES_MAX, read_bytes: ANSWER_BYTES_MAX, removes: BATCH_ITEMS_MAX };
        assert_eq!(check_limits(most, 3), Ok(()));
    }
}
