//! Results and options of operations.

use crate::error::Error;
use crate::packed::{Kind, Op};
use crate::v1::Code;
use bytes::Bytes;

pub use dtkv_contract::Node;

/// Result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Raft index of the operation.
    pub index: u64,
    /// Whether the node is new; otherwise a previous value was replaced.
    pub created: bool,
}

/// Result of a remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removed {
    /// Raft index of the operation.
    pub index: u64,
    /// Whether the key existed.
    pub existed: bool,
}

/// Result of a mkdir.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Made {
    /// Raft index of the operation.
    pub index: u64,
    /// Whether the directory is new.
    pub created: bool,
}

/// Result of a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CasOutcome {
    /// The key was as expected, and was replaced, created or deleted.
    Swapped {
        /// Raft index of the operation.
        index: u64,
    },
    /// The key was not as expected. Nothing changed.
    Mismatch {
        /// Raft index of the operation.
        index: u64,
    },
}

/// Condition of a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect<'a> {
    /// The key must not exist.
    Absent,
    /// The key must hold this value.
    Value(&'a [u8]),
    /// The node must have this update index, so that even a rewrite of the same value counts as a change. Take the
    /// index from a read, a watch or the result of a write: separate calls never share an index for one key.
    Index(u64),
}

/// New state of the key after a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum New<'a> {
    /// The key holds this value.
    Value(&'a [u8]),
    /// The key does not exist.
    Delete,
}

/// Result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadAnswer {
    /// Raft index of the state that was read.
    pub index: u64,
    /// Stale reads: maximum age of that state, in ms. `None` while the replica does not know it.
    pub lag_ms: Option<u64>,
    /// The node; `None` if the key does not exist.
    pub node: Option<Node>,
}

/// Result of a batch of writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchWritten {
    /// Raft index of the operation.
    pub index: u64,
    /// The code of each item, in order.
    pub codes: Vec<Code>,
}

impl BatchWritten {
    /// Recovers the codes of a batch that failed only because items were refused. For programs that handle each code
    /// themselves: `group.batch_put(items).await.or_else(BatchWritten::from_error)?`.
    ///
    /// # Errors
    /// The same error, unless it has a code for every item.
    pub fn from_error(error: Error) -> Result<BatchWritten, Error> {
        let codes: Result<Vec<Code>, Error> = error.item_results().iter().cloned().collect();
        match codes {
            Ok(codes) if !codes.is_empty() => Ok(BatchWritten { index: error.batch_index(), codes }),
            _ => Err(error),
        }
    }

    /// Returns whether every item was written or removed.
    pub fn is_all_done(&self) -> bool {
        self.codes.iter().all(|code| matches!(code, Code::Success | Code::SuccessOverwrite))
    }
}

/// Result of a batch of reads, which all see the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRead {
    /// Raft index of the state that was read.
    pub index: u64,
    /// Stale reads: maximum age of that state, in ms. `None` while the replica does not know it.
    pub lag_ms: Option<u64>,
    /// The node of each key, in order; `None` if the key does not exist.
    pub nodes: Vec<Option<Node>>,
}

/// Result of an update of a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewed {
    /// Raft index of the operation.
    pub index: u64,
}

/// Result of an operation on everything that a client owns in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owned {
    /// Raft index of the operation.
    pub index: u64,
    /// Number of temporary nodes and locks that were renewed or removed. A directory counts as one.
    pub count: u32,
}

/// Options of a put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// Create missing parents as permanent directories, in the same step.
    pub create_parents: bool,
    /// Write only if the node has this update index; otherwise refuse with `CasMismatch`. 0 means that the key must not
    /// exist. Not available for batches.
    pub expect_index: Option<u64>,
}

impl PutOptions {
    pub(crate) fn op<'a>(&self, key: &'a [u8], value: &'a [u8]) -> Op<'a> {
        let PutOptions { create_parents, expect_index } = *self;
        Op { create_parents, expect_index, ..Op::new(Kind::Put, key, value) }
    }
}

/// Options of a mkdir.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MkdirOptions {
    /// Create missing parents as permanent directories, in the same step.
    pub create_parents: bool,
}

/// Options of a remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoveOptions {
    /// Remove a directory with everything below it.
    pub recursive: bool,
    /// Remove only if the node has this update index; otherwise refuse with `CasMismatch`.
    pub expect_index: Option<u64>,
}

impl RemoveOptions {
    pub(crate) fn op(self, key: &[u8]) -> Op<'_> {
        let RemoveOptions { recursive, expect_index } = self;
        Op { recursive, expect_index, ..Op::new(Kind::Remove, key, b"") }
    }
}

/// Options of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// Maximum number of nodes in a page; 0 means as many as fit into 1 MiB.
    pub limit: u32,
    /// Omit values.
    pub keys_only: bool,
    /// List every node below the directory, depth first, instead of its direct children.
    pub recursive: bool,
    /// The [`Page::continuation`] of the previous page; `None` for the first page.
    pub continuation: Option<Bytes>,
}

/// One page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Raft index of the state that was read. Each page is read at its own index.
    pub index: u64,
    /// Stale reads: maximum age of that state, in ms. `None` while the replica does not know it.
    pub lag_ms: Option<u64>,
    /// The nodes, sorted by segment.
    pub nodes: Vec<Node>,
    /// Pass this in [`ListOptions::continuation`] to get the next page; `None` on the last page.
    pub continuation: Option<Bytes>,
}

/// Unprocessed result of [`Group::call`](crate::Group::call) and [`Group::submit`](crate::Group::submit).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpResult {
    /// Raft index of a write, or of the state that was read.
    pub index: u64,
    /// Stale reads: maximum age of that state, in ms. `None` while the replica does not know it.
    pub lag_ms: Option<u64>,
    /// The answer, by the kind of the operation.
    pub answer: OpAnswer,
}

/// Answer to one operation, by its kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpAnswer {
    /// Put, remove, mkdir, compare-and-set, update-ttl, unlock, and a get without a node.
    Code(Code),
    /// Batch: its code, and a code byte for each item.
    Batch(Code, Bytes),
    /// Try-lock, update-lease: the code, and the fencing token; 0 if the client does not hold the lock.
    Token(Code, u64),
    /// Keep-alive, drop-owner: the code, and the number of nodes renewed or removed.
    Count(Code, u32),
    /// Transaction: the code, and the packed result for [`packed::results`](crate::packed::results).
    Txn(Code, Bytes),
    /// A get that found a node. [`Node::key`] is empty.
    Node(Node),
}

impl OpAnswer {
    /// Returns the code of the whole operation.
    pub fn code(&self) -> Code {
        match self {
            OpAnswer::Code(code)
            | OpAnswer::Batch(code, _)
            | OpAnswer::Token(code, _)
            | OpAnswer::Count(code, _)
            | OpAnswer::Txn(code, _) => *code,
            OpAnswer::Node(_) => Code::Success,
        }
    }
}

impl OpResult {
    /// Returns the code of the whole operation.
    pub fn code(&self) -> Code {
        self.answer.code()
    }
}
