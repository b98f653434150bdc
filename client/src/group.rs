//! Operations on a keyspace or a numbered group.

mod batch;
pub(crate) mod list;
pub(crate) mod map;
pub(crate) mod resolver;
mod shards;
pub(crate) mod unary;

use crate::answer::{
    CasOutcome, Expect, Made, MkdirOptions, New, Node, OpAnswer, OpResult, PutOptions, ReadAnswer,
    RemoveOptions, Removed, Written,
};
use crate::check::check;
use crate::dispatch::frame::{ManyResults, Waiter};
use crate::dispatch::lane::{FrameOptions, LaneKind, Size, of_kind};
use crate::dispatch::{Handle, ended};
use crate::error::Error;
use crate::packed::{Kind, Op};
use crate::token::LockToken;
use crate::v1::failure::Reason;
use crate::v1::{self, Code, Consistency};
use bytes::Bytes;
use dtkv_contract::check::needs_owner;
use map::Shard;
use resolver::{Lookup, Resolver};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::debug_span;

/// A tree of keys: a [keyspace](crate::Client::keyspace), or one [numbered group](crate::Client::group).
///
/// Within one partition, a keyspace is like a group. Batches, listings, event watches and the calls for owners also span
/// partitions. Then they are not atomic, and their index has no meaning.
///
/// Cheap to clone; all calls can run concurrently. Dropping a call does not cancel it: the store may still apply it.
///
/// # Errors
/// Every call can fail with [`ErrorKind::DidNotHappen`], and a write also with [`ErrorKind::OutcomeUnknown`]. If the
/// store refuses an operation, [`Error::code`] returns the [`Code`]. Each method lists its own codes. These are common:
/// - `InvalidKey`, `KeyTooLong`, `InvalidValue`, `ValueTooLong`, `InvalidTtl`: an argument breaks one of the
///   [limits](crate::limits).
/// - `Fenced`: the write is [guarded](Group::guarded), and the lock is no longer held with its token.
/// - `CrossPartition`: a transaction, or a write and its guard, uses several partitions of a keyspace.
/// - `AbovePartition`: the key has fewer segments than a partition. Such a directory exists while something is below it.
///
/// A keyspace over its quota fails writes that can grow at once, with the reason `QuotaExceeded`.
///
/// [`ErrorKind::DidNotHappen`]: crate::ErrorKind::DidNotHappen
/// [`ErrorKind::OutcomeUnknown`]: crate::ErrorKind::OutcomeUnknown
#[derive(Clone)]
pub struct Group {
    pub(crate) handle: Arc<Handle>,
    pub(crate) target: Target,
    /// See [`Group::in_partition`].
    pub(crate) partition: Option<Bytes>,
    pub(crate) consistency: Consistency,
    pub(crate) timeout: Duration,
    pub(crate) guard: Option<LockToken>,
    pub(crate) allow_empty: bool,
    pub(crate) reason: Option<Arc<str>>,
}

#[derive(Clone)]
pub(crate) enum Target {
    Group(Shard),
    Keyspace(Arc<Resolver>),
}

/// Identifies a [`Group`] without keeping its client open.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Name {
    Group(u32),
    Keyspace(Arc<str>),
}

impl Group {
    pub(crate) fn of(handle: &Arc<Handle>, id: u32) -> Group {
        Group::new(handle, Target::Group(Shard { lanes: handle.shared().lanes(id), stamp: None }))
    }

    pub(crate) fn of_keyspace(handle: &Arc<Handle>, name: &str) -> Group {
        Group::new(handle, Target::Keyspace(Resolver::of(handle, name)))
    }

    pub(crate) fn named(handle: &Arc<Handle>, name: &Name) -> Group {
        match name {
            Name::Group(id) => Group::of(handle, *id),
            Name::Keyspace(name) => Group::of_keyspace(handle, name),
        }
    }

    fn new(handle: &Arc<Handle>, target: Target) -> Group {
        let options = &handle.shared().options;
        let consistency = options.consistency;
        let timeout = options.request_timeout;
        Group {
            handle: handle.clone(),
            target,
            partition: None,
            consistency,
            timeout,
            guard: None,
            allow_empty: false,
            reason: None,
        }
    }

    pub(crate) fn name(&self) -> Name {
        match &self.target {
            Target::Group(shard) => Name::Group(shard.id()),
            Target::Keyspace(resolver) => Name::Keyspace(resolver.name.clone()),
        }
    }

    /// The deadline of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Returns the id of the group; 0 for a keyspace.
    pub fn id(&self) -> u32 {
        self.shard().map_or(0, Shard::id)
    }

    fn shard(&self) -> Option<&Shard> {
        if let Target::Group(shard) = &self.target { Some(shard) } else { None }
    }

    /// Returns the name of the keyspace; `None` for a numbered group.
    pub fn keyspace_name(&self) -> Option<&str> {
        if let Target::Keyspace(resolver) = &self.target { Some(&resolver.name) } else { None }
    }

    /// Asks a node for the partition depth, shards and quota of the keyspace. `None` for a numbered group.
    ///
    /// # Errors
    /// See [`Client::keyspace`](crate::Client::keyspace).
    pub async fn keyspace(&self) -> Result<Option<v1::Keyspace>, Error> {
        let Target::Keyspace(resolver) = &self.target else { return Ok(None) };
        Ok(Some(resolver.map(Lookup::Recent, self.deadline()).await?.keyspace.clone()))
    }

    /// Returns the same keyspace, in which [`Group::keep_alive`], [`Group::drop_owner`] and [`Group::owned`] go only to
    /// the shard that has this key. A drop covers only its partition, and the other two cover the whole shard.
    #[must_use]
    pub fn in_partition(&self, key: impl AsRef<[u8]>) -> Group {
        Group { partition: Some(Bytes::copy_from_slice(key.as_ref())), ..self.clone() }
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

    /// Returns the same group, in which puts, batches, transactions and compare-and-set accept empty values. Otherwise
    /// they refuse them with `InvalidValue`. In a batch or transaction that you pack yourself, use [`Op::allow_empty`].
    ///
    /// Until all store nodes run 0.23.0, a call with an empty value fails with the reason `Precondition`. An earlier
    /// leader may instead refuse only the empty items of a batch, with `InvalidValue`.
    #[must_use]
    pub fn with_empty_values(mut self) -> Group {
        self.allow_empty = true;
        self
    }

    /// Returns the same group, whose writes give this reason. The [history](Group::history) and the audit show it. A reason
    /// of more than 512 bytes fails them. Writes with different reasons share no frame, so keep one for many writes.
    #[must_use]
    pub fn with_reason(mut self, reason: &str) -> Group {
        self.reason = (!reason.is_empty()).then(|| reason.into());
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

    /// Reads a value as text. Returns `None` if the key does not exist or is a directory.
    ///
    /// # Errors
    /// Refused with `InvalidValue` if the value is not UTF-8. See also [`Group::get`].
    pub async fn get_text(&self, key: impl AsRef<[u8]>) -> Result<Option<String>, Error> {
        let key = key.as_ref();
        let Some(value) = self.get(key).await?.and_then(|node| node.value) else { return Ok(None) };
        let Ok(text) = str::from_utf8(&value) else {
            let message =
                format!("the value of {} is not UTF-8; read it with `get`", String::from_utf8_lossy(key));
            return Err(Error::refused_with(Code::InvalidValue, &message));
        };
        Ok(Some(text.to_owned()))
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
    /// See [`Group::remove`]; also refused with `CasMismatch` if the expected index differs, and with `Unrecoverable` if the
    /// history cannot hold what a recursive remove would take.
    pub async fn remove_with(&self, key: impl AsRef<[u8]>, options: RemoveOptions) -> Result<Removed, Error> {
        self.send_remove(options.op(key.as_ref())).await
    }

    /// Like [`Group::remove_with`], even if the history cannot hold the keys, so that no rollback brings them back.
    ///
    /// # Errors
    /// See [`Group::remove_with`]. Invalid for nodes up to release 0.26.0.
    pub async fn remove_unrecoverable(
        &self,
        key: impl AsRef<[u8]>,
        options: RemoveOptions,
    ) -> Result<Removed, Error> {
        self.send_remove(options.op(key.as_ref()).allow_unrecoverable(true)).await
    }

    async fn send_remove(&self, op: Op<'_>) -> Result<Removed, Error> {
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
        if let Err(error) = check(op) {
            return done(Err(error));
        }
        let size = Size::of(op);
        if !self.handle.shared().limiter.try_take(size.ops, size.units) {
            let message = "too many operations are in flight in this client; wait with `Group::ready` before you \
                           submit more";
            return done(Err(Error::did_not_happen(Reason::Overloaded, message)));
        }
        self.send(op, size, self.timeout, Waiter::Done(Box::new(done)));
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
        // Nothing of a call runs in the caller's task, so the span need not be entered. It closes with the answer.
        let _span =
            debug_span!("dtkv", operation = ?op.kind, store = %self, key = %String::from_utf8_lossy(op.key));
        let size = Size::of(op);
        let timeout = self.handle.shared().acquire_permits(size, self.timeout).await?;
        let (caller, answer) = oneshot::channel();
        self.send(op, size, timeout, Waiter::Call(caller));
        answer.await.unwrap_or_else(|_| Err(of_kind(self.lane_kind(op.kind), ended())))
    }

    /// Sends an operation that is valid and complete, and whose permits have been acquired.
    fn send(&self, op: &Op<'_>, size: Size, timeout: Duration, waiter: Waiter) {
        let shard = match &self.target {
            Target::Group(shard) => Some(shard),
            Target::Keyspace(resolver) => resolver.current().and_then(|map| map.place(op).ok()?),
        };
        if let Some(shard) = shard {
            self.handle.shared().send(
                shard.lane(self.lane_kind(op.kind)),
                FrameOptions { reason: self.reason.as_ref(), ..shard.frame_options(timeout) },
                op,
                size,
                waiter,
            );
        } else if let Some(shards) = self.shards(Instant::now() + timeout) {
            shards.send(op, waiter);
        }
    }

    /// Sends many gets in one frame. `None` if they do not fit, or are for a whole keyspace.
    pub(crate) async fn call_gets(&self, keys: &[Bytes]) -> Option<Result<ManyResults, Error>> {
        let shard = self.shard()?;
        self.handle
            .shared()
            .call_gets(shard.lanes.read(self.consistency), shard.frame_options(self.timeout), keys)
            .await
    }

    #[inline]
    fn lane_kind(&self, kind: Kind) -> LaneKind {
        if kind.operation().is_read() { LaneKind::Read(self.consistency) } else { LaneKind::Write }
    }

    /// Adds the group's options, and the owner if the frame does not name it. `None` if nothing is missing.
    #[inline]
    fn complete<'a>(&'a self, op: &Op<'a>) -> Option<Op<'a>> {
        let options = &self.handle.shared().options;
        if self.guard.is_none() && !self.allow_empty && options.exactly_once {
            return None;
        }
        let mut op = if self.allow_empty { op.allow_empty(true) } else { *op };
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
        match self.keyspace_name() {
            Some(name) => write!(f, "Keyspace({name}, {:?})", self.consistency),
            None => write!(f, "Group({}, {:?})", self.id(), self.consistency),
        }
    }
}

/// Like "keyspace carts" or "group 1".
impl std::fmt::Display for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.keyspace_name() {
            Some(name) => write!(f, "keyspace {name}"),
            None => write!(f, "group {}", self.id()),
        }
    }
}
