//! Temporary nodes: values and directories that expire unless their owner renews them.

pub(crate) mod keep_alive;
pub(crate) mod label;

use crate::answer::{ListOptions, Made, MkdirOptions, OpAnswer, Owned, Page, PutOptions, Renewed, Written};
use crate::error::Error;
use crate::group::Group;
use crate::group::list;
use crate::group::resolver::Lookup;
use crate::limits::TTL_MS_MAX;
use crate::packed::{Kind, Op};
use crate::v1::{self, Code};
use bytes::Bytes;
use std::time::Duration;

/// Converts a TTL, or the hold of a lock, to ms.
///
/// # Errors
/// `InvalidTtl` below 1 ms and above 36,500 days.
pub(crate) fn ttl_ms(ttl: Duration) -> Result<u64, Error> {
    match u64::try_from(ttl.as_millis()) {
        Ok(ms @ 1..=TTL_MS_MAX) => Ok(ms),
        _ => Err(Error::refused(Code::InvalidTtl).context(format!("{ttl:?}"))),
    }
}

/// The part of a TTL that an owner does not rely on. It leaves the program time to stop, and allows for clock drift.
pub(crate) fn safety_margin(ttl: Duration) -> Duration {
    ttl / 10
}

impl Group {
    /// Creates a temporary value, or overwrites it and restarts its TTL. The value belongs to this client
    /// ([`Client::client_id`](crate::Client::client_id)) and expires unless the client renews it with
    /// [`Group::update_ttl`] or [`Group::keep_alive`]. The loss of a connection does not matter.
    ///
    /// # Errors
    /// Refused with `ParentDirNotExists`, `ParentNotDir`, `ParentIsLock`, `UnderTempDir`, `DirExists`, `NotTempNode`,
    /// `NotOwner` or `IsLockNode`. See also [`Group`](Group#errors).
    pub async fn put_temp(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Written, Error> {
        self.put_temp_with(key, value, ttl, PutOptions::default()).await
    }

    /// Like [`Group::put_temp`], with options.
    ///
    /// # Errors
    /// See [`Group::put_temp`]; also refused with `CasMismatch` if the expected index differs.
    pub async fn put_temp_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
        options: PutOptions,
    ) -> Result<Written, Error> {
        let ttl = Some(ttl_ms(ttl)?);
        self.write_value(Op { ttl_ms: ttl, ..options.op(key.as_ref(), value.as_ref()) }).await
    }

    /// Creates a temporary directory, or restarts its TTL. It expires together with everything below it, in one step.
    ///
    /// # Errors
    /// See [`Group::put_temp`], with `ValueExists` in place of `DirExists`.
    pub async fn make_temp_dir(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<Made, Error> {
        self.make_temp_dir_with(key, ttl, MkdirOptions::default()).await
    }

    /// Like [`Group::make_temp_dir`], with options.
    ///
    /// # Errors
    /// See [`Group::make_temp_dir`].
    pub async fn make_temp_dir_with(
        &self,
        key: impl AsRef<[u8]>,
        ttl: Duration,
        options: MkdirOptions,
    ) -> Result<Made, Error> {
        let ttl = Some(ttl_ms(ttl)?);
        let op = Op::new(Kind::Mkdir, key.as_ref(), b"");
        self.make_dir(Op { ttl_ms: ttl, create_parents: options.create_parents, ..op }).await
    }

    /// Renews a temporary node of this client with a new TTL.
    ///
    /// # Errors
    /// Refused with `NotFound`, `NotTempNode` or `NotOwner`. See also [`Group`](Group#errors).
    pub async fn update_ttl(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<Renewed, Error> {
        let ttl = Some(ttl_ms(ttl)?);
        let result = self.call(&Op { ttl_ms: ttl, ..Op::new(Kind::UpdateTtl, key.as_ref(), b"") }).await?;
        match result.code() {
            Code::Success => Ok(Renewed { index: result.index }),
            code => Err(Error::refused(code)),
        }
    }

    /// Renews everything that this client owns in the group: the TTL of its temporary nodes, and the hold of its locks.
    /// [`Group::keep_alive_every`] does this periodically. In a keyspace it is a write to every shard; see
    /// [`Group::in_partition`]. A lock from before a restore or revival is left out until it was renewed by name.
    ///
    /// # Errors
    /// Refused with `Forbidden` if the client may no longer write some of them, which then expire. See also
    /// [`Group`](Group#errors).
    pub async fn keep_alive(&self) -> Result<Owned, Error> {
        self.change_owned(Kind::KeepAlive).await
    }

    /// Removes all temporary nodes that this client owns in the group, releases its locks, and leaves their queues.
    ///
    /// # Errors
    /// See [`Group`](Group#errors).
    pub async fn drop_owner(&self) -> Result<Owned, Error> {
        self.change_owned(Kind::DropOwner).await
    }

    async fn change_owned(&self, kind: Kind) -> Result<Owned, Error> {
        let result = self.call(&Op::new(kind, b"", b"")).await?;
        match result.answer {
            OpAnswer::Count(Code::Success, count) => Ok(Owned { index: result.index, count }),
            OpAnswer::Count(Code::Forbidden, count) if kind == Kind::KeepAlive => Err(Error::refused_with(
                Code::Forbidden,
                &format!(
                    "{count} renewed, but no rule lets this caller write its other nodes, so they expire; see `dtkv whoami`"
                ),
            )),
            answer => Err(Error::refused(answer.code())),
        }
    }

    /// Reads one page of the nodes that a client owns in the group, sorted by key. Ignores
    /// [`ListOptions::recursive`]. [`Client::client_id`](crate::Client::client_id) returns the id of this client.
    ///
    /// # Errors
    /// See [`Group::get`].
    pub async fn owned(&self, client_id: [u8; 16], options: ListOptions) -> Result<Page, Error> {
        if let (Some(key), Some(shards)) = (&self.partition, self.shards(self.deadline())) {
            shards.shard_of(shards.map(Lookup::Cached).await?, key).await?;
        }
        let key = self.partition.as_deref().unwrap_or_default();
        self.call_at(key, |group| group.read_owned(client_id, options.clone())).await
    }

    async fn read_owned(self, client_id: [u8; 16], options: ListOptions) -> Result<Page, Error> {
        let request = v1::ListOwnedRequest {
            group_id: self.id(),
            client_id: Bytes::copy_from_slice(&client_id),
            consistency: self.consistency.into(),
            limit: options.limit,
            continuation: options.continuation.unwrap_or_default(),
            keys_only: options.keys_only,
        };
        let response = self
            .unary_read(move |mut kv, attempt| {
                let request = attempt.wrap(request.clone());
                async move { kv.list_owned(request).await }
            })
            .await?;
        list::to_page(response)
    }
}
