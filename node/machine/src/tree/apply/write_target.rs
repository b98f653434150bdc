//! Checks whether a key may be written, given the nodes at the key and above it.

use crate::tree::layout::node::NewNode;
use crate::tree::layout::slab::Slot;
use crate::tree::{ApplyContext, ClientId, ROOT, Tree};
use dtkv_contract::limits::check_key;
use dtkv_contract::packed::Op;
use dtkv_contract::v1::Code;
use dtkv_node_base::planted::{self, Mistake};

/// Where a write puts its node.
pub(in crate::tree) enum WriteTarget {
    /// The key has a node of the wanted kind: permanent, or temporary and owned by the caller.
    Taken(Slot),
    /// The key has no node. The slot is the parent directory or, if the operation creates missing
    /// parents, the deepest existing directory above the key.
    Free(Slot),
}

impl Tree {
    /// Checks whether an operation may write a permanent node at the key.
    #[inline]
    pub(in crate::tree) fn write_target(
        &self,
        key: &[u8],
        create_parents: bool,
    ) -> Result<WriteTarget, Code> {
        let Some(slot) = self.find(key) else {
            // An existing key was checked when its node was created.
            check_key(key)?;
            return self.find_above(key, create_parents).map(WriteTarget::Free);
        };
        let node = &self.slab[slot];
        if self.slab[node.parent].lock {
            return Err(Code::ParentIsLock);
        }
        if node.lock {
            return Err(Code::IsLockNode);
        }
        if node.ttl.is_some() {
            return Err(Code::IsTempNode);
        }
        Ok(WriteTarget::Taken(slot))
    }

    /// Checks whether `owner` may write a temporary node at the key.
    pub(in crate::tree) fn temp_write_target(
        &self,
        key: &[u8],
        create_parents: bool,
        owner: ClientId,
    ) -> Result<WriteTarget, Code> {
        check_key(key)?;
        let found = self.find(key);
        let above = match found {
            Some(slot) => self.check_parent(self.slab[slot].parent)?,
            None => self.find_above(key, create_parents)?,
        };
        if self.is_temp_or_below(above) {
            return Err(Code::UnderTempDir);
        }
        let Some(slot) = found else { return Ok(WriteTarget::Free(above)) };
        let node = &self.slab[slot];
        if node.lock {
            return Err(Code::IsLockNode);
        }
        match &node.ttl {
            None => Err(Code::NotTempNode),
            Some(ttl) if ttl.owner != owner => Err(Code::NotOwner),
            Some(_) => Ok(WriteTarget::Taken(slot)),
        }
    }

    /// Compares the node's update index (0 if there is no node) with the index that the operation expects.
    #[inline]
    pub(in crate::tree) fn check_expected(&self, op: &Op<'_>, found: Option<Slot>) -> Result<(), Code> {
        let Some(expected) = op.expect_index else { return Ok(()) };
        let index = found.map_or(0, |slot| self.slab[slot].meta.update_index);
        let is_expected = index == expected || planted::has(Mistake::IndexGuardIgnored);
        if is_expected { Ok(()) } else { Err(Code::CasMismatch) }
    }

    /// Creates a node at a free key, after its missing parents.
    #[inline]
    pub(in crate::tree) fn create(
        &mut self,
        at: ApplyContext,
        above: Slot,
        op: &Op<'_>,
        new: NewNode<'_>,
    ) -> Slot {
        self.record_creation(above, op.key, &new);
        let may_lack_parents = op.create_parents || self.shard.is_some();
        let parent = if may_lack_parents { self.make_parents(at, above, op.key) } else { above };
        self.insert(at, parent, op.key, new)
    }

    fn find_above(&self, key: &[u8], create_parents: bool) -> Result<Slot, Code> {
        if create_parents { self.find_deepest(key) } else { self.find_parent(key) }
    }

    /// Finds the parent directory or, if that is implicit and missing, the deepest one above it.
    pub(in crate::tree) fn find_parent(&self, key: &[u8]) -> Result<Slot, Code> {
        let Some(parent) = parent_key(key) else { return self.check_parent(ROOT) };
        let slot = match self.find(parent) {
            Some(slot) => slot,
            None if self.is_above_partitions(parent) => self.find_nearest(parent),
            None => return Err(Code::ParentDirNotExists),
        };
        self.check_parent(slot)
    }

    /// Finds the deepest existing directory above a missing key.
    fn find_deepest(&self, key: &[u8]) -> Result<Slot, Code> {
        let Some(parent) = parent_key(key) else { return Ok(ROOT) };
        self.check_parent(self.find(parent).unwrap_or_else(|| self.find_nearest(parent)))
    }

    pub(in crate::tree) fn check_parent(&self, parent: Slot) -> Result<Slot, Code> {
        let node = &self.slab[parent];
        if !node.is_dir() {
            return Err(Code::ParentNotDir);
        }
        if node.lock { Err(Code::ParentIsLock) } else { Ok(parent) }
    }

    /// Whether a directory is temporary or is below a temporary directory.
    pub(in crate::tree) fn is_temp_or_below(&self, dir: Slot) -> bool {
        let mut slot = dir;
        while slot != ROOT {
            let node = &self.slab[slot];
            if node.ttl.is_some() {
                return true;
            }
            slot = node.parent;
        }
        false
    }

    /// Creates the missing directories between `above` and the key, and returns the deepest one.
    fn make_parents(&mut self, at: ApplyContext, above: Slot, key: &[u8]) -> Slot {
        let known = self.slab[above].key.len();
        let dots = key.iter().enumerate().skip(known + 1).filter(|(_, byte)| **byte == b'.');
        dots.fold(above, |dir, (dot, _)| self.insert(at, dir, &key[..dot], NewNode::permanent(None)))
    }
}

/// The key of the parent directory; `None` if the parent is the root.
fn parent_key(key: &[u8]) -> Option<&[u8]> {
    key.iter().rposition(|byte| *byte == b'.').map(|dot| &key[..dot])
}
