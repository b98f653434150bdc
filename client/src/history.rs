//! The past of a keyspace that keeps a history: who has changed what, and what the keys were before.
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::history::{HistoryOptions, Moment};
//! use std::time::Duration;
//!
//! config.clone().with_reason("move to the new primary").put("app.db.url", "db-2:5432").await?;
//! for change in config.history("app", HistoryOptions::default().recursive(true).limit(20)).await?.changes {
//!     println!("{:?} by {:?}: {}", change.key, change.author, change.reason);
//! }
//! let earlier = config.get_at("app.db.url", Moment::ago(Duration::from_secs(3_600))).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The history has permanent values and directories, but no temporary nodes, nothing below those, and no locks. Every
//! call here fails with the reason `NoHistory` if the keyspace keeps no history, or if its history lacks the moment or
//! the value.

use crate::answer::{ListOptions, Node, Page};
use crate::error::Error;
use crate::group::Group;
use crate::group::list::to_page;
use crate::group::unary::{Attempt, Kv};
use crate::limits::check_key_or_root;
use crate::retry::{self, Next};
use crate::v1::moment::At;
use crate::v1::{self, Code};
use bytes::Bytes;
use dtkv_contract::history::continuation_until;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::{Request, Response, Status};

#[doc(inline)]
pub use dtkv_contract::history::{
    AGE_MS_MIN, CLOCK_TOLERANCE_MS, REASON_BYTES_MAX, REMOVED_NODES_MAX, SIZE_BYTES_DEFAULT, SIZE_BYTES_MAX,
    SIZE_BYTES_MIN, UNRECOVERABLE_DATA_FORMAT,
};

/// A moment in the life of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// The present.
    Now,
    /// After all writes up to this index. Only within one partition.
    Index(u64),
    /// After all writes up to this time, by the clocks of the leaders.
    Time(SystemTime),
}

impl Moment {
    /// This long before now, by the clock of this machine.
    pub fn ago(age: Duration) -> Moment {
        Moment::Time(UNIX_EPOCH + dtkv_host::wall_clock().saturating_sub(age))
    }

    pub(crate) fn to_message(self) -> Option<v1::Moment> {
        let at = match self {
            Moment::Now => None,
            Moment::Index(index) => Some(At::Index(index)),
            Moment::Time(time) => Some(At::TimeMs(unix_ms(time))),
        };
        Some(v1::Moment { at })
    }
}

fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
}

/// Which changes to read. By default: those of the key itself, with their values.
#[derive(Clone, Debug, Default)]
pub struct HistoryOptions(v1::ListChangesRequest);

impl HistoryOptions {
    /// Asks only for `is_removal_too_large` and `refuses_unrecoverable` of the page.
    pub fn check_removal() -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest {
            limit: 1,
            keys_only: true,
            check_removal: true,
            ..Default::default()
        })
    }

    /// Includes the changes of everything below the key.
    #[must_use]
    pub fn recursive(self, recursive: bool) -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest { recursive, ..self.0 })
    }

    /// Omits the values.
    #[must_use]
    pub fn keys_only(self, keys_only: bool) -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest { keys_only, ..self.0 })
    }

    /// Only the changes that have removed a key.
    #[must_use]
    pub fn removals_only(self, removals_only: bool) -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest { removals_only, ..self.0 })
    }

    /// Maximum number of changes in a page; 0 = as many as fit.
    #[must_use]
    pub fn limit(self, limit: u32) -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest { limit, ..self.0 })
    }

    /// Folds a write that has more than this many of the selected changes into one change, with its counts in `folded`;
    /// 0 = never. Nodes up to 0.25.0 ignore this option.
    #[must_use]
    pub fn fold_above(self, fold_above: u32) -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest { fold_above, ..self.0 })
    }

    /// Selects only the changes with these indexes. Selecting the index of a folded write unfolds it. Across
    /// partitions, each shard compares its own indexes. Nodes up to 0.25.0 ignore this option.
    #[must_use]
    pub fn indexes(self, indexes: RangeInclusive<u64>) -> HistoryOptions {
        // In the request, 0 means no bound. No change has the index 1, because the history is turned on before it.
        let index_min = *indexes.start();
        let index_max = (*indexes.end()).max(1);
        HistoryOptions(v1::ListChangesRequest { index_min, index_max, ..self.0 })
    }

    /// Begins with the last change up to this time. This sets the continuation, so it and [`HistoryOptions::after`]
    /// replace each other.
    #[must_use]
    pub fn until(self, time: SystemTime) -> HistoryOptions {
        self.after(continuation_until(unix_ms(time)))
    }

    /// Continues after the page that had this continuation.
    #[must_use]
    pub fn after(self, continuation: Bytes) -> HistoryOptions {
        HistoryOptions(v1::ListChangesRequest { continuation, ..self.0 })
    }
}

impl Group {
    /// Reads one page of the changes of a key, the newest first, and the horizon. A page may be short or empty although its
    /// continuation leads to more.
    ///
    /// # Errors
    /// See [the module](self) and [`Group`](Group#errors).
    pub async fn history(
        &self,
        key: impl AsRef<[u8]>,
        options: HistoryOptions,
    ) -> Result<v1::ListChangesResponse, Error> {
        let key = valid(key.as_ref())?;
        let request = |group_id, consistency| v1::ListChangesRequest {
            group_id,
            key: key.clone(),
            consistency,
            ..options.0.clone()
        };
        self.read_past(&key, request, |mut kv, request| async move { kv.list_changes(request).await }).await
    }

    /// Reads all changes of a key as a stream, the newest first. It ends after the first error.
    pub fn history_all(
        &self,
        key: impl AsRef<[u8]>,
        options: HistoryOptions,
    ) -> BoxStream<'static, Result<v1::KeyChange, Error>> {
        let group = self.clone();
        let key = Bytes::copy_from_slice(key.as_ref());
        all_pages(options.0.continuation.clone(), move |after| {
            let group = group.clone();
            let key = key.clone();
            let options = options.clone().after(after);
            async move { group.history(key, options).await.map(|page| (page.changes, page.continuation)) }
        })
    }

    /// Like [`Group::get`], at an earlier moment. The node has only its key, its value and whether it is a directory.
    ///
    /// # Errors
    /// See [the module](self) and [`Group`](Group#errors).
    pub async fn get_at(&self, key: impl AsRef<[u8]>, moment: Moment) -> Result<Option<Node>, Error> {
        let key = valid(key.as_ref())?;
        let moment = moment.to_message();
        let request =
            |group_id, consistency| v1::GetAtRequest { group_id, key: key.clone(), consistency, moment };
        let found =
            self.read_past(&key, request, |mut kv, request| async move { kv.get_at(request).await }).await?;
        match found.code() {
            Code::Success | Code::NotFound => Ok(found.node.map(Node::from)),
            code => Err(Error::refused(code)),
        }
    }

    /// Like [`Group::list`], at an earlier moment. The nodes are as for [`Group::get_at`], and a recursive listing leaves out
    /// the directories [above the partitions](crate#keys-above-the-partitions).
    /// A page may be short or empty although its continuation leads to more.
    ///
    /// # Errors
    /// Those of [`Group::list`], and see [the module](self).
    pub async fn list_at(
        &self,
        key: impl AsRef<[u8]>,
        moment: Moment,
        options: ListOptions,
    ) -> Result<Page, Error> {
        let key = valid(key.as_ref())?;
        let ListOptions { limit, keys_only, recursive, continuation } = options;
        let request = |group_id, consistency| v1::ListAtRequest {
            group_id,
            key: key.clone(),
            consistency,
            limit,
            continuation: continuation.clone().unwrap_or_default(),
            keys_only,
            recursive,
            moment: moment.to_message(),
        };
        to_page(
            self.read_past(&key, request, |mut kv, request| async move { kv.list_at(request).await }).await?,
        )
    }

    /// Reads a whole directory at an earlier moment as a stream, which ends after the first error. Unlike with
    /// [`Group::list_all`], all pages show the same moment.
    pub fn list_all_at(
        &self,
        key: impl AsRef<[u8]>,
        moment: Moment,
        options: ListOptions,
    ) -> BoxStream<'static, Result<Node, Error>> {
        let group = self.clone();
        let key = Bytes::copy_from_slice(key.as_ref());
        all_pages(options.continuation.clone().unwrap_or_default(), move |after| {
            let group = group.clone();
            let key = key.clone();
            let options = ListOptions { continuation: Some(after), ..options.clone() };
            async move {
                let page = group.list_at(key, moment, options).await?;
                Ok((page.nodes, page.continuation.unwrap_or_default()))
            }
        })
    }

    /// Reads the keys at or below a key that differ between two moments, sorted by segment. Either moment may be the earlier
    /// one. The stream ends after the first error.
    pub fn diff(
        &self,
        key: impl AsRef<[u8]>,
        from: Moment,
        to: Moment,
    ) -> BoxStream<'static, Result<v1::Edit, Error>> {
        let group = self.clone();
        let key = Bytes::copy_from_slice(key.as_ref());
        all_pages(Bytes::new(), move |after| {
            let group = group.clone();
            let key = key.clone();
            async move {
                let page = group.diff_page(&key, [from, to].map(Moment::to_message), after).await?;
                Ok((page.edits, page.continuation))
            }
        })
    }

    pub(crate) async fn diff_page(
        &self,
        key: &[u8],
        [from, to]: [Option<v1::Moment>; 2],
        after: Bytes,
    ) -> Result<v1::DiffResponse, Error> {
        let key = valid(key)?;
        let request = |group_id, consistency| v1::DiffRequest {
            group_id,
            key: key.clone(),
            consistency,
            continuation: after.clone(),
            from,
            to,
            ..Default::default()
        };
        self.read_past(&key, request, |mut kv, request| async move { kv.diff(request).await }).await
    }

    /// Whether the history could keep a key with all that is below it, if that were removed now. Otherwise the removal
    /// cannot be rolled back.
    ///
    /// # Errors
    /// See [the module](self) and [`Group`](Group#errors).
    pub async fn history_holds_removal(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        Ok(!self.history(key, HistoryOptions::check_removal()).await?.is_removal_too_large)
    }

    /// Erases the earlier values of a key from the history, with `recursive` also those of everything below it. Who has
    /// changed it, when and why stays, and so does its present value. Logs and backups may still have the values.
    ///
    /// Returns how many values the last attempt has erased. It needs the right to operate, and is safe to repeat.
    ///
    /// # Errors
    /// See [the module](self) and [`Group`](Group#errors).
    pub async fn forget_history(&self, key: impl AsRef<[u8]>, recursive: bool) -> Result<u64, Error> {
        let request = v1::ForgetHistoryRequest { group_id: self.id(), key: valid(key.as_ref())?, recursive };
        let call = |mut kv: Kv, attempt: Attempt| {
            let request = attempt.wrap(request.clone());
            async move { kv.forget_history(request).await }
        };
        // The call is retried like a read, so a failed attempt may have erased some values.
        match self.clone().with_consistency(v1::Consistency::Linearizable).unary_read(call).await {
            Ok(response) => Ok(response.count),
            Err(error) if retry::decide(&error, true, 1) == Next::Fail => Err(error),
            Err(error) => Err(Error::outcome_unknown(
                error.reason(),
                format!("some values may be left; repeat the call: {}", error.message()),
            )),
        }
    }

    /// Sends a read to the shard of a key or, above the partitions, to any node. `request` gets the group and the consistency.
    async fn read_past<Q: prost::Message, A, F: Future<Output = Result<Response<A>, Status>>>(
        &self,
        key: &[u8],
        request: impl Fn(u32, i32) -> Q,
        send: impl Fn(Kv, Request<Q>) -> F,
    ) -> Result<A, Error> {
        let request = &request;
        let send = &send;
        let read = |group: Group| async move {
            let id = group.id();
            let consistency = group.consistency.into();
            group.unary_read(|kv, attempt: Attempt| send(kv, attempt.wrap(request(id, consistency)))).await
        };
        self.call_at(key, read).await
    }
}

fn valid(key: &[u8]) -> Result<Bytes, Error> {
    check_key_or_root(key).map(|()| Bytes::copy_from_slice(key)).map_err(Error::refused)
}

/// The items of all pages. `page` gets a continuation, and returns the next one, which is empty at the end.
fn all_pages<T: Send + 'static, F: Future<Output = Result<(Vec<T>, Bytes), Error>> + Send + 'static>(
    first: Bytes,
    page: impl Fn(Bytes) -> F + Send + 'static,
) -> BoxStream<'static, Result<T, Error>> {
    let pages = stream::try_unfold(Some(first), move |after| {
        let reading = after.map(&page);
        async move {
            let Some(reading) = reading else { return Ok(None) };
            let (items, next) = reading.await?;
            Ok::<_, Error>(Some((
                stream::iter(items.into_iter().map(Ok)),
                (!next.is_empty()).then_some(next),
            )))
        }
    });
    pages.try_flatten().boxed()
}
