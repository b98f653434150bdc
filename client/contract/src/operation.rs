//! The table of operations: the rules that apply to each kind. Client, node and tree read them here, so that each rule
//! is written once.

use crate::packed::Kind;

/// Options of an operation, with the bits of the flags in the packed layout.
pub mod option {
    /// Client id and sequence number.
    pub const SESSION: u8 = 0x01;
    /// TTL of a temporary node, or hold of a lock.
    pub const TTL: u8 = 0x02;
    /// Apply only if the node has this update index.
    pub const EXPECT_INDEX: u8 = 0x04;
    /// Apply only if the node has this value.
    pub const EXPECT_VALUE: u8 = 0x08;
    /// A compare-and-set stores a value; without this option it deletes the node.
    pub const NEW_VALUE: u8 = 0x10;
    /// Create missing parent directories.
    pub const CREATE_PARENTS: u8 = 0x20;
    /// A recursive remove may take what the history cannot hold. This option shares the bit of [`CREATE_PARENTS`], which
    /// removes do not accept.
    pub const UNRECOVERABLE: u8 = CREATE_PARENTS;
    /// Remove the whole subtree.
    pub const RECURSIVE: u8 = 0x40;
    /// The value of a put or a compare-and-set is empty on purpose. No bit was free, so this option shares the bit of
    /// [`RECURSIVE`], which these kinds do not accept.
    pub const EMPTY_VALUE: u8 = RECURSIVE;
    /// Apply only while a lock is held with this fencing token.
    pub const GUARD: u8 = 0x80;
}

use option::{CREATE_PARENTS, EXPECT_INDEX, EXPECT_VALUE, GUARD, NEW_VALUE, RECURSIVE, SESSION, TTL};

/// The key of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRule {
    /// No key.
    None,
    /// A node other than the root.
    Node,
    /// Any node; the empty key names the root.
    NodeOrRoot,
    /// A lock, whose key has a lower limit.
    Lock,
}

/// The value of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueRule {
    /// No value.
    None,
    /// The value to store.
    Stored,
    /// The value to store, only with [`option::NEW_VALUE`].
    New,
    /// How long to wait for a lock, in ms (8 bytes).
    Wait,
    /// Packed operations; see [`crate::packed`].
    Operations,
    /// Internal: clients cannot send the operation.
    Internal,
}

/// Whether the client that sends an operation matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The client matters only if the operation has a TTL: it then owns the new node.
    Irrelevant,
    /// The client matters, because it can remove only its own temporary nodes.
    Considered,
    /// The operation acts on the nodes or locks that the client owns.
    Required,
}

/// Whether an operation can enlarge the tree. A node with a full disk refuses such operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// Never enlarges the tree.
    None,
    /// Can enlarge the tree.
    Grows,
    /// Can enlarge the tree only with [`option::NEW_VALUE`].
    WithNewValue,
    /// Can enlarge the tree if one of the operations inside can.
    AsContents,
}

/// The right to the key that an operation requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// None: the operation has no key, or is internal.
    None,
    /// Read.
    Read,
    /// Write.
    Write,
    /// Read and write: the result reveals something about the value.
    Both,
    /// The rights that the operations inside require.
    AsContents,
}

/// The shape of a result in the packed layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultShape {
    /// No result.
    None,
    /// A code.
    Code,
    /// A code, followed by the node if the code is `SUCCESS`.
    Node,
    /// A code and a fencing token.
    Token,
    /// A code and the number of nodes affected.
    Count,
    /// A code for the batch, and one for each item.
    Batch,
    /// See [`crate::packed::txn::TxnResult`].
    Txn,
}

/// The rules for one kind of operation.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Operation {
    /// The kind that these rules apply to.
    pub kind: Kind,
    /// The key that the operation takes.
    pub key: KeyRule,
    /// The value that the operation takes.
    pub value: ValueRule,
    /// Accepted [`option`]s.
    pub takes: u8,
    /// Required [`option`]s.
    pub needs: u8,
    /// Whether the client that sends it matters.
    pub owner: Owner,
    /// Whether `dtkv_client::Group::guarded` adds a guard. It does not for operations on locks and ownership: a client
    /// that lost a lock must still be able to release what it owns.
    pub is_guarded: bool,
    /// Whether a batch can contain it.
    pub in_batch: bool,
    /// Whether a transaction can contain it.
    pub in_txn: bool,
    /// Whether it can enlarge the tree.
    pub growth: Growth,
    /// The right that it requires.
    pub right: Right,
    /// The shape of its result.
    pub result: ResultShape,
}

impl Operation {
    /// Whether it accepts this [`option`].
    #[inline]
    pub const fn may_have(&self, option: u8) -> bool {
        self.takes & option != 0
    }

    /// Whether it requires this [`option`].
    #[inline]
    pub const fn must_have(&self, option: u8) -> bool {
        self.needs & option != 0
    }

    /// Whether clients can send it. The others are internal to frames and logs.
    #[inline]
    pub const fn is_for_clients(&self) -> bool {
        !matches!(self.value, ValueRule::Internal)
    }

    /// Whether it only reads.
    #[inline]
    pub const fn is_read(&self) -> bool {
        matches!(self.right, Right::Read)
    }
}

impl Kind {
    /// The rules for this kind.
    #[inline]
    pub const fn operation(self) -> &'static Operation {
        &OPERATIONS[self as usize - 1]
    }

    #[inline]
    pub(crate) fn from_byte(byte: u8) -> Option<Kind> {
        OPERATIONS.get(usize::from(byte).wrapping_sub(1)).map(|operation| operation.kind)
    }
}

/// Options that every write accepts.
const WRITE: u8 = SESSION | GUARD;

/// A write of one node. Other rows list their differences from it.
const PUT: Operation = Operation {
    kind: Kind::Put,
    key: KeyRule::Node,
    value: ValueRule::Stored,
    takes: WRITE | TTL | EXPECT_INDEX | CREATE_PARENTS,
    needs: 0,
    owner: Owner::Irrelevant,
    is_guarded: true,
    in_batch: true,
    in_txn: true,
    growth: Growth::Grows,
    right: Right::Write,
    result: ResultShape::Code,
};

/// An operation on everything that the client owns.
const KEEP_ALIVE: Operation = Operation {
    kind: Kind::KeepAlive,
    key: KeyRule::None,
    value: ValueRule::None,
    takes: WRITE,
    needs: SESSION,
    owner: Owner::Required,
    is_guarded: false,
    in_batch: false,
    in_txn: false,
    growth: Growth::None,
    right: Right::None,
    result: ResultShape::Count,
};

/// One row for each kind, in the order of their numbers.
pub static OPERATIONS: [Operation; 15] = [
    PUT,
    Operation {
        kind: Kind::Remove,
        value: ValueRule::None,
        takes: WRITE | EXPECT_INDEX | RECURSIVE,
        owner: Owner::Considered,
        growth: Growth::None,
        ..PUT
    },
    Operation {
        kind: Kind::Mkdir,
        value: ValueRule::None,
        takes: WRITE | TTL | CREATE_PARENTS,
        in_batch: false,
        ..PUT
    },
    Operation {
        kind: Kind::CompareAndSet,
        value: ValueRule::New,
        takes: WRITE | EXPECT_INDEX | EXPECT_VALUE | NEW_VALUE,
        in_batch: false,
        growth: Growth::WithNewValue,
        right: Right::Both,
        ..PUT
    },
    Operation {
        kind: Kind::Batch,
        key: KeyRule::None,
        value: ValueRule::Operations,
        takes: WRITE,
        owner: Owner::Considered,
        in_batch: false,
        in_txn: false,
        growth: Growth::AsContents,
        right: Right::AsContents,
        result: ResultShape::Batch,
        ..PUT
    },
    Operation {
        kind: Kind::Get,
        key: KeyRule::NodeOrRoot,
        value: ValueRule::None,
        takes: 0,
        is_guarded: false,
        in_batch: false,
        growth: Growth::None,
        right: Right::Read,
        result: ResultShape::Node,
        ..PUT
    },
    Operation {
        kind: Kind::UpdateTtl,
        value: ValueRule::None,
        takes: WRITE | TTL,
        needs: SESSION | TTL,
        owner: Owner::Required,
        in_batch: false,
        growth: Growth::None,
        ..PUT
    },
    Operation {
        kind: Kind::TryLock,
        key: KeyRule::Lock,
        value: ValueRule::Wait,
        takes: WRITE | TTL,
        needs: SESSION | TTL,
        growth: Growth::Grows,
        right: Right::Write,
        result: ResultShape::Token,
        ..KEEP_ALIVE
    },
    Operation {
        kind: Kind::Unlock,
        key: KeyRule::Lock,
        right: Right::Write,
        result: ResultShape::Code,
        ..KEEP_ALIVE
    },
    Operation {
        kind: Kind::UpdateLease,
        key: KeyRule::Lock,
        takes: WRITE | TTL,
        needs: SESSION | TTL,
        right: Right::Write,
        result: ResultShape::Token,
        ..KEEP_ALIVE
    },
    KEEP_ALIVE,
    // Applies to the owned nodes at or below the key.
    Operation { kind: Kind::DropOwner, key: KeyRule::NodeOrRoot, ..KEEP_ALIVE },
    Operation {
        kind: Kind::Txn,
        key: KeyRule::None,
        value: ValueRule::Operations,
        takes: WRITE,
        owner: Owner::Considered,
        in_batch: false,
        in_txn: false,
        growth: Growth::AsContents,
        right: Right::AsContents,
        result: ResultShape::Txn,
        ..PUT
    },
    Operation { kind: Kind::Expire, value: ValueRule::Internal, takes: 0, needs: 0, ..KEEP_ALIVE },
    Operation {
        kind: Kind::Scope,
        value: ValueRule::Internal,
        takes: SESSION,
        result: ResultShape::None,
        ..KEEP_ALIVE
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_row() {
        for (byte, operation) in (1..).zip(&OPERATIONS) {
            assert_eq!(operation.kind as u8, byte);
            assert_eq!(Kind::from_byte(byte), Some(operation.kind));
            assert_eq!(operation.kind.operation().kind, operation.kind);
        }
        assert_eq!(Kind::from_byte(0), None);
        assert_eq!(Kind::from_byte(OPERATIONS.len() as u8 + 1), None);
    }

    #[test]
    fn rows_do_not_contradict_themselves() {
        for operation in &OPERATIONS {
            let kind = operation.kind;
            assert_eq!(operation.needs & !operation.takes, 0, "{kind:?} needs what it does not take");
            assert!(!operation.is_guarded || operation.may_have(GUARD), "{kind:?}");
            assert!(!operation.in_batch || operation.result == ResultShape::Code, "{kind:?}");
            let is_owned = operation.owner == Owner::Required && operation.is_for_clients();
            // The session of a scope numbers the operations that follow.
            assert_eq!(operation.must_have(SESSION), is_owned || kind == Kind::Scope, "{kind:?}");
            assert_eq!(
                operation.is_read(),
                operation.is_for_clients() && !operation.may_have(SESSION),
                "{kind:?}"
            );
        }
    }
}
