//! The rules for the tree of a shard. It accepts only the keys of its own partitions. The directories above partitions
//! are *implicit*: they are created and removed with their contents, without events.

pub(super) mod copy;
pub(super) mod foreign;
pub(super) mod sample;

use super::layout::slab::Slot;
use super::{ApplyContext, ROOT, Tree};
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::{check_key, check_key_or_root};
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{self, Kind, Op};
use dtkv_contract::v1::{Code, Shard};
use dtkv_node_base::disk_format::FORMAT_PARTITION_RULES;
use dtkv_node_base::planted::{self, Mistake};

impl Tree {
    /// Which shard this is; None in a numbered group.
    pub fn shard(&self) -> Option<&Shard> {
        self.shard.as_deref()
    }

    /// Makes the tree a shard, unless it is one already.
    pub(crate) fn define(&mut self, shard: Shard) {
        self.events.partition_depth = self.shard.get_or_insert_with(|| Box::new(shard)).partition_depth;
    }

    /// Sets whether the next operations assume another level than the shard has.
    pub(crate) fn set_level_wrong(&mut self, is_wrong: bool) {
        self.is_level_wrong = is_wrong;
    }

    #[inline]
    pub(super) fn partitioned(&self) -> Option<&Shard> {
        self.shard().filter(|shard| shard.partition_depth > 0)
    }

    /// Whether a lock may lie inside a temporary directory, or inside a directory whose removal it guards. Shards must
    /// allow this, because a lock guards only its own partition.
    pub(super) fn allows_inner_locks(&self, at: ApplyContext) -> bool {
        self.partitioned().is_some() && at.format >= FORMAT_PARTITION_RULES
    }

    /// Whether a directory with this key is implicit.
    #[inline]
    pub(super) fn is_above_partitions(&self, key: &[u8]) -> bool {
        self.partitioned().is_some_and(|shard| partition::of(key, shard.partition_depth).is_none())
    }

    /// The code for a valid key that has no node here.
    pub(super) fn not_found_code(&self, key: &[u8]) -> Code {
        match self.partitioned().map(|shard| own_partition(shard, key)) {
            Some(Err(Code::WrongShard)) => Code::WrongShard,
            _ => Code::NotFound,
        }
    }

    /// Checks that the key of a single write is in a partition of this shard.
    #[inline]
    pub(super) fn check_own_key(&self, op: &Op<'_>) -> Result<(), Code> {
        match self.partitioned().map(|shard| own_partition(shard, op.key)) {
            Some(Err(Code::AbovePartition)) if is_plain_mkdir(op) => {
                check_key(op.key).and(Err(Code::DirExists))
            }
            Some(Err(code)) => check_key(op.key).and(Err(code)),
            _ => Ok(()),
        }
    }

    /// Checks the level, and that an operation with several keys or a guard stays within one partition of this shard.
    #[inline]
    pub(super) fn check_partition(&self, op: &Op<'_>) -> Result<(), Code> {
        match self.partitioned() {
            _ if self.is_level_wrong => Err(Code::WrongShard),
            Some(shard)
                if op.guard.is_some() || matches!(op.kind, Kind::Txn | Kind::TryLock | Kind::UpdateLease) =>
            {
                check_same_partition(shard, op)
            }
            _ => Ok(()),
        }
    }

    /// Removes a directory that has lost a child, if it is implicit and empty now. That in turn prunes its parent.
    #[inline]
    pub(super) fn prune(&mut self, at: ApplyContext, dir: Slot) {
        if dir != ROOT && self.is_above_partitions(&self.slab[dir].key) && self.slab[dir].child_count() == 0 {
            self.unlink(at, dir);
        }
    }
}

#[inline]
pub(super) fn own_partition<'k>(shard: &Shard, key: &'k [u8]) -> Result<&'k [u8], Code> {
    let partition = partition::of(key, shard.partition_depth).ok_or(Code::AbovePartition)?;
    if shard.has(partition) { Ok(partition) } else { Err(Code::WrongShard) }
}

fn is_plain_mkdir(op: &Op<'_>) -> bool {
    op.kind == Kind::Mkdir && op.ttl_ms.is_none()
}

/// Checks that all keys of an operation are in one partition of this shard. Invalid keys are left to the operation,
/// which has a code for them.
fn check_same_partition(shard: &Shard, op: &Op<'_>) -> Result<(), Code> {
    let partition_of = |key| partition::of(key, shard.partition_depth);
    let (own, inside, compares) = match op.kind {
        Kind::Batch => (None, [op.value, b""], Vec::new()),
        Kind::Txn => {
            let txn = Txn::read(op.value).map_err(|_| Code::ClientReqError)?;
            (None, [txn.then_ops, txn.else_ops], txn.compares)
        }
        _ => (Some(*op).filter(|op| !op.key.is_empty()), [&b""[..]; 2], Vec::new()),
    };
    let ops =
        own.into_iter().chain(inside.into_iter().flat_map(|ops| packed::ops(ops).map_while(Result::ok)));
    let keys = ops.filter(|op| !is_plain_mkdir(op) || partition_of(op.key).is_some()).map(|op| op.key);
    let lock = match op.guard {
        Some((_, lock)) if !planted::has(Mistake::GuardAcrossPartitions) => Some(lock),
        _ => None,
    };
    let keys = compares.iter().map(|compare| compare.key).chain(keys).chain(lock);
    let mut first = None;
    for key in keys.filter(|key| check_key_or_root(key).is_ok()) {
        let partition = partition_of(key).ok_or(Code::AbovePartition)?;
        if *first.get_or_insert(partition) != partition {
            return Err(Code::CrossPartition);
        }
    }
    if first.is_none_or(|partition| shard.has(partition)) { Ok(()) } else { Err(Code::WrongShard) }
}
