//! Removes nodes, and directories with everything below them.

use crate::tree::layout::slab::Slot;
use crate::tree::layout::walk::Walk;
use crate::tree::{ApplyContext, ClientId, Tree};
use dtkv_contract::limits::check_key;
use dtkv_contract::packed::Op;
use dtkv_contract::v1::Code;
use dtkv_node_base::work;

/// The nodes below a directory.
pub(in crate::tree) enum Below {
    /// All of them, in breadth-first order.
    Few(Vec<Slot>),
    /// Only those with a TTL, because there are too many to visit them now.
    Many(Vec<Slot>),
}

impl Tree {
    pub(in crate::tree) fn remove(
        &mut self,
        at: ApplyContext,
        op: &Op<'_>,
        caller: Option<ClientId>,
    ) -> Result<Code, Code> {
        let Some(slot) = self.find(op.key) else {
            return check_key(op.key).and(Err(Code::NotFound));
        };
        self.check_removable(&[slot], caller, None)?;
        if self.slab[slot].child_count() > 0 && !(op.recursive && self.may_visit(slot)) {
            return Err(Code::HasChildren);
        }
        let below = self.below(slot);
        // Every lock has a holder, whose entry has a TTL.
        let (Below::Few(nodes) | Below::Many(nodes)) = &below;
        let guard = match op.guard {
            Some((_, lock)) if self.allows_inner_locks(at) => self.find(lock),
            _ => None,
        };
        let checked = self
            .check_removable(nodes, caller, guard)
            .and_then(|()| self.check_expected(op, Some(slot)))
            .and_then(|()| self.check_recoverable(op, slot));
        // A transaction can still fail later, so it is charged when it ends.
        if !self.undo.is_open() {
            self.work_budget.end_operation(checked.is_err());
        }
        checked?;
        self.record_removal(slot);
        self.remove_subtree(at, slot, below);
        Ok(Code::Success)
    }

    /// Whether the entry's budget allows a visit of this directory. All replicas must agree, so this counts the nodes
    /// itself: the nodes that [`Tree::below`] visits depend on the size of this replica's event history.
    fn may_visit(&mut self, dir: Slot) -> bool {
        let mut work_budget = std::mem::take(&mut self.work_budget);
        let may_visit = work_budget.visit(|limit| {
            if self.slab[dir].child_count() >= limit {
                limit
            } else {
                Walk::new(self, dir, true).take(limit).count()
            }
        });
        self.work_budget = work_budget;
        may_visit
    }

    /// Fails if one of the nodes is a lock or another client's temporary node; a lock takes precedence in the error.
    /// The lock that guards the removal may be removed, with its queue.
    fn check_removable(
        &self,
        slots: &[Slot],
        caller: Option<ClientId>,
        guard: Option<Slot>,
    ) -> Result<(), Code> {
        let is_of_guard =
            |slot: Slot| guard.is_some_and(|lock| slot == lock || self.slab[slot].parent == lock);
        let nodes = || slots.iter().filter(|slot| !is_of_guard(**slot)).map(|slot| &self.slab[*slot]);
        if nodes().any(|node| node.lock) {
            return Err(Code::IsLockNode);
        }
        if nodes().any(|node| node.is_foreign(caller)) { Err(Code::NotOwner) } else { Ok(()) }
    }

    /// Removes a node and everything below it.
    pub(in crate::tree) fn remove_subtree(&mut self, at: ApplyContext, slot: Slot, below: Below) {
        match below {
            Below::Few(all) => {
                self.events.removed_below += all.len();
                // Children before their directories, so that a client that mirrors the tree can apply the events in order.
                all.into_iter().rev().for_each(|slot| self.empty_slot(slot));
                self.unlink(at, slot);
            }
            Below::Many(with_ttl) => self.detach(at, slot, &with_ttl),
        }
    }

    pub(in crate::tree) fn below(&self, dir: Slot) -> Below {
        let mut below = Vec::new();
        let mut next = Some(dir);
        let mut visited = 0;
        while let Some(slot) = next {
            work::add(1);
            if let Some(children) = self.slab[slot].children() {
                let key = &self.slab[dir].key;
                let count = below.len() + children.len();
                // The limit applies to the whole entry. But finding the TTLs visits every owner, which is too expensive
                // for a small directory.
                let earlier = if count > self.ttls.owners() { self.events.removed_below } else { 0 };
                if !self.events.can_keep(earlier + count, key.len()) {
                    return Below::Many(self.ttls.below(key));
                }
                below.extend(children.iter());
            }
            next = below.get(visited).copied();
            visited += 1;
        }
        Below::Few(below)
    }
}
