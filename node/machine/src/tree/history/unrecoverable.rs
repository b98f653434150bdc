//! Decides whether the [journal](crate::journal) can hold what a recursive remove takes, so that a rollback can bring it
//! back.

use crate::tree::Tree;
use crate::tree::layout::slab::Slot;
use dtkv_contract::history::{CHANGE_BYTES, REMOVED_NODES_MAX};
use dtkv_contract::packed::Op;
use dtkv_contract::v1::Code;

/// A check of several partitions locks the machine, so it visits at most this many nodes. More count as too many.
const CHECKED_NODES_MAX: usize = 10 * REMOVED_NODES_MAX;

impl Tree {
    /// Refuses a recursive remove that the journal cannot hold, unless the remove or the journal allows that. The earlier
    /// changes of its batch or transaction count too.
    pub(in crate::tree) fn check_recoverable(&self, op: &Op<'_>, slot: Slot) -> Result<(), Code> {
        if !op.recursive || op.is_unrecoverable() || !self.journal.refuses_unrecoverable() {
            return Ok(());
        }
        let mut nodes_left = self.recordable_nodes;
        let mut bytes_left = self.journal.op_headroom_bytes();
        self.charge_removal(slot, &mut nodes_left, &mut bytes_left).ok_or(Code::Unrecoverable)
    }

    /// Whether the journal could not hold the key and all below it, if that were removed now. Above the partitions, they
    /// are removed one after the other, and must not push each other out.
    pub fn is_removal_too_large(&self, key: &[u8]) -> bool {
        self.find_own(key).is_some_and(|slot| self.charge_partitions(slot).is_none())
    }

    fn charge_partitions(&self, top: Slot) -> Option<()> {
        let mut bytes_left = self.journal.call_bytes_max(self.journal_level());
        let mut visits_left = CHECKED_NODES_MAX;
        let mut open = vec![top];
        while let Some(slot) = open.pop() {
            let node = &self.slab[slot];
            if self.is_above_partitions(&node.key) {
                visits_left = visits_left.checked_sub(node.child_count())?;
                open.extend(node.children().into_iter().flat_map(|children| children.iter()));
            } else if !self.is_foreign(node) {
                let mut nodes_left = REMOVED_NODES_MAX;
                self.charge_removal(slot, &mut nodes_left, &mut bytes_left)?;
                visits_left = visits_left.checked_sub(REMOVED_NODES_MAX - nodes_left)?;
            }
        }
        Some(())
    }

    /// Subtracts what the journal would record for one removal; `None` if too little is left.
    fn charge_removal(&self, slot: Slot, nodes_left: &mut usize, bytes_left: &mut u64) -> Option<()> {
        let node = &self.slab[slot];
        if !self.is_permanent(node) {
            return Some(());
        }
        let own_bytes = CHANGE_BYTES + node.key.len() + node.body.value_len();
        *bytes_left = bytes_left.checked_sub(own_bytes as u64)?;
        self.removed_with(slot, nodes_left, bytes_left).map(drop)
    }
}
