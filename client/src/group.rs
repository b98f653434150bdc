//! Operations on one group.

use crate::answer::{
    CasOutcome, Expect, Made, MkdirOptions, New, Node, OpAnswer, OpResult, PutOptions, ReadAnswer,
    RemoveOptions, Removed, Written,
};
use crate::check::check;
use crate::dispatch::frame::ManyResults;
use crate::dispatch::lane::Lane;
use crate::dispatch::{Handle, Lanes};
use crate::error::Error;
use crate::packed::{Kind, Op};
use crate::token::LockToken;
use crate::v1::{Code, Consistency};
use bytes::Bytes;
use dtkv_contract::check::needs_owner;
use std::sync::Arc;
use std::time::Duration;

/// One group of a cluster: a tree of keys with its own Raft log.
///
/// Cheap to clone; all calls can run concurrently. Dropping a call does not cancel it: the store may still apply it.
///
/// # Errors
/// Every call can fail with [`ErrorKind::DidNotHappen`], and a write also with [`ErrorKind::OutcomeUnknown`]. If the
/// store refuses an operation, [`Error::code`] returns the [`Code`]. Each method lists its own codes. These are common:
/// - `InvalidKey`, `KeyTooLong`, `InvalidValue`, `ValueTooLong`, `InvalidTtl`: an argument breaks one of the
///   [limits](crate::limits).
/// - `Fenced`: the write is [guarded](Group::guarded), and the lock is no longer held with its token.
///
/// [`ErrorKind::DidNotHappen`]: crate::ErrorKind::DidNotHappen
/// [`ErrorKind::OutcomeUnknown`]: crate::ErrorKind::OutcomeUnknown
#[derive(Clone)]
pub struct Group {
    pub(crate) handle: Arc<Handle>,
    pub(crate) lanes: Arc<Lanes>,
    pub(crate) id: u32,
    pub(crate) consistency: Consistency,
    pub(crate) timeout: Duration,
    pub(crate) guard: Option<LockToken>,
}

impl Group {
    pub(crate) fn of(handle: &Arc<Handle>, id: u32) -> Group {
        let options = &handle.shared().options;
        Group {
            lanes: handle.lanes(id),
            handle: handle.clone(),
            id,
            consistency: options.consistency,
            timeout: options.request_timeout,
            guard: None,
        }
    }

    /// Returns the id of the group.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Returns the same group with another consistency of reads.
    #[must_use]
    pub fn with_consistency(mut self, consistency: Consistency) -> Group {
        self.consistency = consistency;
        self
    }

    /// Returns the same group with another deadline of calls.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Group {
        self.timeout = timeout;
        self
    }

    /// Returns the same group with guarded writes: the store applies them only while the lock is held with `token`, and
    /// otherwise refuses them with `Fenced`. This covers put, remove, mkdir, compare-and-set, update-ttl,
    /// batches and transactions.
    ///
    /// ```no_run
    /// # async fn example(group: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// # use std::time::Duration;
    /// let lock = group.lock("app.lock")?;
    /// if let Some(token) = lock.try_lock(Duration::from_secs(30), Duration::from_secs(10)).await? {
    ///     // Never overwrites the data of a later holder.
    ///     group.guarded(&token).put("app.state", "mine").await?;
    ///     lock.unlock().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn guarded(&self, token: &LockToken) -> Group {
        Group { guard: Some(token.clone()), ..self.clone() }
    }

    /// Creates or overwrites a permanent value. The parent directory must exist.
    ///
    /// # Errors
    /// Refused with `ParentDirNotExists`, `ParentNotDir`, `ParentIsLock`, `DirExists`, `IsTempNode` or `IsLockNode`.
    /// See also [`Group`](Group#errors).
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Written, Error> {
        self.put_with(key, value, PutOptions::default()).await
    }

    /// Like [`Group::put`], with options.
    ///
    /// # Errors
    /// See [`Group::put`]; also refused with `CasMismatch` if the expected index differs.
    pub async fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: PutOptions,
    ) -> Result<Written, Error> {
        self.write_value(options.op(key.as_ref(), value.as_ref())).await
    }

    pub(crate) async fn write_value(&self, op: Op<'_>) -> Result<Written, Error> {
        let result = self.call(&op).await?;
        match result.code() {
            Code::Success => Ok(Written { index: result.index, created: true }),
            Code::SuccessOverwrite => Ok(Written { index: result.index, created: false }),
            code => Err(Error::refused(code)),
        }
    }

    /// Reads a node. Returns `None` if it does not exist. The empty key names the root.
    ///
    /// # Errors
    /// See [`Group`](Group#errors). A read never has an unknown outcome.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Node>, Error> {
        Ok(self.read(key).await?.node)
    }

    /// Like [`Group::get`], but also returns the index of the state that was read and, for stale reads, its age.
    ///
    /// # Errors
    /// See [`Group::get`].
    pub async fn read(&self, key: impl AsRef<[u8]>) -> Result<ReadAnswer, Error> {
        let key = key.as_ref();
        let result = self.call(&Op::new(Kind::Get, key, b"")).await?;
        let node = match result.answer {
            OpAnswer::Node(node) => Some(Node { key: Bytes::copy_from_slice(key), ..node }),
            OpAnswer::Code(Code::NotFound) => None,
            other => return Err(Error::refused(other.code())),
        };
        Ok(ReadAnswer { index: result.index, lag_ms: result.lag_ms, node })
    }

    /// Removes a value or an empty directory. Succeeds if the key does not exist.
    ///
    /// # Errors
    /// Refused with `HasChildren`, `NotOwner` or `IsLockNode`. See also [`Group`](Group#errors).
    pub async fn remove(&self, key: impl AsRef<[u8]>) -> Result<Removed, Error> {
        self.remove_with(key, RemoveOptions::default()).await
    }

    /// Like [`Group::remove`], with options.
    ///
    /// # Errors
    /// See [`Group::remove`]; also refused with `CasMismatch` if the expected index differs.
    pub async fn remove_with(&self, key: impl AsRef<[u8]>, options: RemoveOptions) -> Result<Removed, Error> {
        let RemoveOptions { recursive, expect_index } = options;
        let op = Op { recursive, expect_index, ..Op::new(Kind::Remove, key.as_ref(), b"") };
        let result = self.call(&op).await?;
        match result.code() {
            Code::Success | Code::SuccessOverwrite => Ok(Removed { index: result.index, existed: true }),
            Code::NotFound => Ok(Removed { index: result.index, existed: false }),
            code => Err(Error::refused(code)),
        }
    }

    /// Creates a permanent directory. Succeeds if the directory exists.
    ///
    /// # Errors
    /// Refused with `ParentDirNotExists`, `ParentNotDir`, `ParentIsLock`, `ValueExists`, `IsTempNode` or `IsLockNode`.
    /// See also [`Group`](Group#errors).
    pub async fn mkdir(&self, key: impl AsRef<[u8]>) -> Result<Made, Error> {
        self.mkdir_with(key, MkdirOptions::default()).await
    }

    /// Like [`Group::mkdir`], with options.
    ///
    /// # Errors
    /// See [`Group::mkdir`].
    pub async fn mkdir_with(&self, key: impl AsRef<[u8]>, options: MkdirOptions) -> Result<Made, Error> {
        let op = Op::new(Kind::Mkdir, key.as_ref(), b"");
        self.make_dir(Op { create_parents: options.create_parents, ..op }).await
    }

    pub(crate) async fn make_dir(&self, op: Op<'_>) -> Result<Made, Error> {
        let result = self.call(&op).await?;
        match result.code() {
            Code::Success => Ok(Made { index: result.index, created: true }),
            Code::DirExists => Ok(Made { index: result.index, created: false }),
            code => Err(Error::refused(code)),
        }
    }

    /// Replaces, creates or deletes a permanent value if the key is as expected. A mismatch is a result, not an error.
    ///
    /// # Errors
    /// Refused with `ParentDirNotExists`, `ParentNotDir`, `ParentIsLock`, `IsTempNode` or `IsLockNode`. `InvalidValue`
    /// also applies to [`New::Delete`] with [`Expect::Absent`]. See also [`Group`](Group#errors).
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expect: Expect<'_>,
        new: New<'_>,
    ) -> Result<CasOutcome, Error> {
        let mut op = Op::new(Kind::CompareAndSet, key.as_ref(), b"");
        match expect {
            Expect::Absent => {}
            Expect::Value(value) => op.expect = Some(value),
            Expect::Index(index) => op.expect_index = Some(index),
        }
        if let New::Value(value) = new {
            op.value = value;
            op.has_new_value = true;
        }
        let result = self.call(&op).await?;
        match result.code() {
            Code::Success | Code::SuccessOverwrite => Ok(CasOutcome::Swapped { index: result.index }),
            Code::CasMismatch => Ok(CasOutcome::Mismatch { index: result.index }),
            code => Err(Error::refused(code)),
        }
    }

    /// Sends one operation without waiting, and calls `done` exactly once with the result. `done` must return quickly
    /// and must not block. It runs on the client's runtime, or within this call if the operation fails before it is
    /// sent.
    ///
    /// Operations in flight have no guaranteed order, not even writes of one key. Writes are sent in the order of their
    /// submission, but later ones can overtake a write that has to be sent again: after `Overloaded`, a change of leader
    /// or a lost connection, or one that another node is still forwarding. A get can overtake any write. If the order
    /// matters, wait for the result before you submit the next operation, or use a batch or a transaction.
    ///
    /// If too many operations are in flight, the result is a failure with the reason `Overloaded`. Wait with
    /// [`Group::ready`] before you submit more.
    pub fn submit(&self, op: &Op<'_>, done: impl FnOnce(Result<OpResult, Error>) + Send + 'static) {
        let completed = self.complete(op);
        let op = completed.as_ref().unwrap_or(op);
        match check(op) {
            Ok(()) => self.handle.shared().submit(self.lane(op.kind), self.timeout, op, Box::new(done)),
            Err(error) => done(Err(error)),
        }
    }

    /// Waits until another operation can be in flight.
    pub async fn ready(&self) {
        self.handle.shared().limiter.ready().await;
    }

    /// Sends one operation of any kind and returns its unprocessed result. The typed calls use this one.
    ///
    /// # Errors
    /// See [`Group`](Group#errors). A code from the store is a result here, not an error; only checks that the client
    /// makes before sending return an error with a code.
    pub async fn call(&self, op: &Op<'_>) -> Result<OpResult, Error> {
        let completed = self.complete(op);
        let op = completed.as_ref().unwrap_or(op);
        check(op)?;
        self.handle.shared().call(self.lane(op.kind), self.timeout, op).await
    }

    /// Sends many gets in one frame. `None` if they do not fit.
    pub(crate) async fn call_gets(&self, keys: &[Bytes]) -> Option<Result<ManyResults, Error>> {
        self.handle.shared().call_gets(self.lane(Kind::Get), self.timeout, keys).await
    }

    fn lane(&self, kind: Kind) -> &Arc<Lane> {
        match kind.operation().is_read() {
            true => self.lanes.read(self.consistency),
            false => self.lanes.write(),
        }
    }

    /// Adds the group's guard, and the owner if the frame does not name it. `None` if nothing is missing.
    #[inline]
    fn complete<'a>(&'a self, op: &Op<'a>) -> Option<Op<'a>> {
        let options = &self.handle.shared().options;
        if self.guard.is_none() && options.exactly_once {
            return None;
        }
        let mut op = *op;
        if let (Some(token), None, true) = (&self.guard, op.guard, op.kind.operation().is_guarded) {
            op.guard = Some((token.fencing_token(), token.lock()));
        }
        if !options.exactly_once && op.session.is_none() && needs_owner(&op) {
            op.session = Some((options.identity.client_id, 0));
        }
        Some(op)
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Group({}, {:?})", self.id, self.consistency)
    }
}
