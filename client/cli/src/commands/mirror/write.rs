//! Writes to the target. Each change is forced: it replaces whatever is in its way, so it can be replayed on any
//! earlier or later state.

use super::side::Side;
use super::units::{self, Unit};
use crate::output::show;
use bytes::Bytes;
use dtkv_client::key::{covers, is_below};
use dtkv_client::packed::{Kind, Op};
use dtkv_client::plan::Plan;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, Edit, KeyState, Keyspace};
use dtkv_client::{BatchWritten, Error, Group, Node, PutOptions, TxnOp};
use dtkv_transfer::{Action, Change};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The number of partitions written concurrently. The client packs their transactions into a few frames.
const PARTITIONS_AT_ONCE: usize = 1_024;
/// Each answer can have a value of 1 MiB.
const GETS_AT_ONCE: usize = 64;
const FORCED_AT_ONCE: usize = 256;

/// The record that the mirror has written a key, or found it already correct. The audit matches receipts with events.
pub struct Receipt {
    pub key: Vec<u8>,
    /// The index of the write's event, or `None` if there is no event or its index is unknown.
    pub index: Option<u64>,
}

pub struct Writer<'a> {
    side: &'a Side,
    /// The target, fenced by the lock if the lock is in the partition of the keys.
    group: Group,
    /// The cached shard map. It is loaded on demand, and dropped after a split.
    map: RefCell<Option<Keyspace>>,
    receipts: RefCell<Vec<Receipt>>,
}

impl<'a> Writer<'a> {
    pub fn new(side: &'a Side, group: Group) -> Writer<'a> {
        Writer { side, group, map: RefCell::default(), receipts: RefCell::default() }
    }

    pub fn take_receipts(&self) -> Vec<Receipt> {
        self.receipts.take()
    }

    /// Writes the units of each partition in order.
    pub async fn follow(&self, lanes: Vec<Vec<Unit>>) -> Result<(), Error> {
        let write_lane = |units: Vec<Unit>| async move {
            for unit in units {
                match unit {
                    Unit::Small(changes) => self.commit(&changes).await?,
                    Unit::Large(changes) => self.write_large(changes).await?,
                }
            }
            Ok(())
        };
        stream::iter(lanes).map(write_lane).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn commit(&self, changes: &[Change]) -> Result<(), Error> {
        let commit = async |is_unrecoverable| {
            let ops =
                changes.iter().map(txn_op).map(|op| if is_unrecoverable { op.unrecoverable() } else { op });
            ops.fold(self.group.txn(), |txn, op| txn.then(op)).commit().await
        };
        match self.side.retry(|| despite_history(commit)).await {
            Ok(done) => {
                let codes = done.results.iter().map(|result| result.code());
                changes
                    .iter()
                    .zip(codes)
                    .for_each(|(change, code)| _ = self.record(change, code, done.index));
                Ok(())
            }
            Err(error) if is_conflict(&error) => self.force_all(changes).await,
            Err(error) => Err(error),
        }
    }

    /// Applies a large write atomically as a plan, or else in several transactions. A plan takes ten times as many keys
    /// as a transaction, but needs their current state.
    async fn write_large(&self, changes: Vec<Change>) -> Result<(), Error> {
        if let Some(plan) = self.plan(&changes).await? {
            match self.side.retry(|| self.group.apply(&plan)).await {
                Ok(index) => {
                    let receipt = |edit: &Edit| Receipt { key: edit.key.to_vec(), index: Some(index) };
                    self.receipts.borrow_mut().extend(plan.changes().map(receipt));
                    return Ok(());
                }
                Err(error) if is_conflict(&error) || error.reason() == Reason::InvalidArgument => {}
                Err(error) => return Err(error),
            }
        }
        for changes in units::split(changes) {
            self.commit(&changes).await?;
        }
        Ok(())
    }

    /// Builds the plan for a write. Returns `None` if the write does not fit into one step.
    async fn plan(&self, changes: &[Change]) -> Result<Option<Plan>, Error> {
        use dtkv_client::plan::{OTHERS_MAX, WRITES_MAX};
        let last_changes = BTreeMap::from_iter(changes.iter().map(|change| (&change.key, change)));
        if last_changes.len() > WRITES_MAX + OTHERS_MAX {
            return Ok(None);
        }
        let edit = async |change: &Change| {
            let before = self.side.get(&change.key).await?.map(|node| Node { value: None, ..node });
            let before = before.as_ref().map(KeyState::of).unwrap_or_default();
            let after = match change.action {
                Action::Removed => KeyState::default(),
                _ => KeyState::new(change.value.as_deref().map(Bytes::copy_from_slice)),
            };
            // A plan must list only changes that cause an event.
            let is_change = before.kind != after.kind || change.value.is_some();
            let key = Bytes::copy_from_slice(&change.key);
            Ok::<_, Error>(Edit { key, before: Some(before), after: is_change.then_some(after) })
        };
        let edits = stream::iter(last_changes.into_values()).map(edit);
        let edits = edits.buffer_unordered(GETS_AT_ONCE).try_collect().await?;
        let plan = Plan::new(edits, self.side.depth).ok();
        Ok(plan.filter(|plan| plan.left_alone().is_empty() && plan.step().is_ok()))
    }

    /// Writes the differences that a comparison has found, in batches like an import. They are sorted by key.
    pub async fn copy(&self, changes: Vec<Change>) -> Result<(), Error> {
        let mut removals = Vec::<Change>::new();
        let mut new_dirs = Vec::new();
        let mut writes = Vec::new();
        for change in changes {
            if change.action == Action::Removed {
                removals.push(change);
            } else if change.value.is_none() && removals.pop_if(|last| last.key == change.key).is_some() {
                new_dirs.push(change);
            } else {
                writes.push(change);
            }
        }
        removals.dedup_by(|next, removed| covers(&removed.key, &next.key));
        self.write_batches([removals]).await?;
        // Force the new directories instead of removing the old values first. An event may have turned a value into a
        // directory since it was listed, and a removal would then delete that directory's keys.
        let forced = stream::iter(&new_dirs).map(|dir| self.force(dir));
        forced.buffer_unordered(FORCED_AT_ONCE).try_collect::<()>().await?;
        // Group the writes by shard, because only a single-shard batch returns its index.
        let map = self.map().await?;
        let mut by_shard: BTreeMap<Option<u32>, Vec<Change>> = BTreeMap::new();
        let mut writes = writes.into_iter().peekable();
        while let Some(change) = writes.next() {
            // Skip a directory if a key below it follows, because that write creates its parents.
            if !writes.peek().is_some_and(|next| is_below(&next.key, &change.key)) {
                let shard = change.value.as_ref().and_then(|_| map.shard_of(&change.key));
                by_shard.entry(shard).or_default().push(change);
            }
        }
        self.write_batches(by_shard.into_values()).await
    }

    async fn map(&self) -> Result<Keyspace, Error> {
        let known = self.map.borrow().clone();
        let map = match known {
            Some(map) => map,
            None => self.side.retry(|| self.group.keyspace()).await?.unwrap_or_default(),
        };
        self.map.replace(Some(map.clone()));
        Ok(map)
    }

    /// Writes the lists in batches, and forces the refused changes. Each list has either only values for one shard, or
    /// no values.
    async fn write_batches(&self, lists: impl IntoIterator<Item = Vec<Change>>) -> Result<(), Error> {
        let batching = self.side.batching;
        let batches = lists.into_iter().flat_map(|list| batching.batches(list.into_iter().map(Ok))).flatten();
        let written = stream::iter(batches).map(|batch| self.write_batch(batch));
        let conflicts: Vec<Change> = written.buffer_unordered(batching.in_flight).try_concat().await?;
        self.force_all(&conflicts).await
    }

    /// Returns the changes that the target has refused.
    async fn write_batch(&self, batch: Vec<Change>) -> Result<Vec<Change>, Error> {
        let answers = if batch.iter().all(|change| change.value.is_some()) {
            let items =
                || batch.iter().map(|change| (&change.key, change.value.as_deref().unwrap_or_default()));
            let options = PutOptions { create_parents: true, ..PutOptions::default() };
            // A refused item is a conflict to resolve, which no retry would.
            let put = || async {
                self.group.batch_put_with(items(), options).await.or_else(BatchWritten::from_error)
            };
            let written = self.side.retry(put).await?;
            // The index is 0 if the batch has no single Raft index, as when it spanned shards.
            if written.index == 0 {
                self.map.take();
            }
            written.codes.into_iter().map(|code| (code, written.index)).collect()
        } else {
            try_join_all(batch.iter().map(|change| self.send(change))).await?
        };
        let refused = |(change, (code, index))| (!self.record(&change, code, index)).then_some(change);
        Ok(batch.into_iter().zip(answers).filter_map(refused).collect())
    }

    async fn force_all(&self, changes: &[Change]) -> Result<(), Error> {
        for change in changes {
            self.force(change).await?;
        }
        Ok(())
    }

    async fn force(&self, change: &Change) -> Result<(), Error> {
        loop {
            let (code, index) = self.send(change).await?;
            if self.record(change, code, index) {
                return Ok(());
            }
            let obstacle = match code {
                Code::DirExists | Code::ValueExists | Code::HasChildren => Some(&change.key[..]),
                Code::ParentNotDir => self.value_above(&change.key).await?,
                code => return Err(self.side.named(&Error::refused(code).context(show(&change.key)))),
            };
            if let Some(key) = obstacle {
                let removal = Change { action: Action::Removed, key: key.to_vec(), value: None, old: None };
                let (code, index) = self.send(&removal).await?;
                self.record(&removal, code, index);
            }
        }
    }

    async fn value_above<'k>(&self, key: &'k [u8]) -> Result<Option<&'k [u8]>, Error> {
        for above in self.side.ancestors(key) {
            let is_mirrored = covers(&self.side.dir, above);
            if is_mirrored && self.side.get(above).await?.is_some_and(|node| !node.dir) {
                return Ok(Some(above));
            }
        }
        // A value above the mirrored directory is not ours to remove.
        match self.side.get(&self.side.dir).await? {
            Some(_) => Ok(None),
            None => Err(self.side.named(&Error::refused(Code::ParentNotDir).context(show(&self.side.dir)))),
        }
    }

    /// Returns the code and the index. Waits while a temporary node or a lock of another client is in the way.
    async fn send(&self, change: &Change) -> Result<(Code, u64), Error> {
        let op = match (change.action, &change.value) {
            (Action::Removed, _) => {
                Op { recursive: change.old.is_none(), ..Op::new(Kind::Remove, &change.key, b"") }
            }
            (_, Some(value)) => Op { create_parents: true, ..Op::new(Kind::Put, &change.key, value) },
            (_, None) => Op { create_parents: true, ..Op::new(Kind::Mkdir, &change.key, b"") },
        };
        let send = async |is_unrecoverable| {
            let result = self.group.call(&op.allow_unrecoverable(is_unrecoverable)).await?;
            match result.code() {
                Code::IsTempNode | Code::IsLockNode | Code::NotOwner | Code::ParentIsLock => {
                    let message =
                        format!("a temporary node or a lock is in the way of {}", show(&change.key));
                    Err(Error::did_not_happen(Reason::Unspecified, message))
                }
                code @ (Code::Fenced | Code::Forbidden | Code::Unrecoverable) => {
                    Err(Error::refused(code).context(show(&change.key)))
                }
                code => Ok((code, result.index)),
            }
        };
        self.side.retry(|| despite_history(send)).await
    }

    /// Stores a receipt and returns true if the key now has the wanted state.
    fn record(&self, change: &Change, code: Code, index: u64) -> bool {
        let index = match (code, change.action) {
            (Code::Success | Code::SuccessOverwrite, _) => Some(index).filter(|index| *index != 0),
            (Code::NotFound, Action::Removed) => None,
            (Code::DirExists, _) if change.value.is_none() => None,
            _ => return false,
        };
        self.receipts.borrow_mut().push(Receipt { key: change.key.clone(), index });
        true
    }
}

/// Writes even what the history of the target cannot hold: the source has already removed those keys.
///
/// Upgrade from 0.26.0: such a target rejects the option, so a write gets it only after a refusal.
async fn despite_history<T>(write: impl AsyncFn(bool) -> Result<T, Error>) -> Result<T, Error> {
    match write(false).await {
        Err(error) if error.code() == Some(Code::Unrecoverable) => write(true).await,
        written => written,
    }
}

fn txn_op(change: &Change) -> TxnOp {
    match (change.action, &change.value) {
        (Action::Removed, _) if change.old.is_none() => TxnOp::remove(&change.key).recursive(),
        (Action::Removed, _) => TxnOp::remove(&change.key),
        (_, Some(value)) => TxnOp::put(&change.key, value).create_parents(),
        (_, None) => TxnOp::mkdir(&change.key).create_parents(),
    }
}

/// Whether the store has refused a write because of the target's current contents.
fn is_conflict(error: &Error) -> bool {
    error.code().is_some_and(|code| !matches!(code, Code::Fenced | Code::Forbidden))
}
