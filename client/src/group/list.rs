//! Listings, page by page or as a stream.

use crate::answer::{ListOptions, Node, Page};
use crate::error::Error;
use crate::group::Group;
use crate::limits::check_key_or_root;
use crate::v1::{self, Code};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};

impl Group {
    /// Reads one page of a directory, sorted by segment. The empty key names the root. Above the partitions of a
    /// keyspace, a node merges the pages of all shards, and the index is 0.
    ///
    /// # Errors
    /// Refused with `NotFound`, or with `ParentNotDir` if the key names a value. See also [`Group`](Group#errors).
    pub async fn list(&self, key: impl AsRef<[u8]>, options: ListOptions) -> Result<Page, Error> {
        list_page(self, Bytes::copy_from_slice(key.as_ref()), options).await
    }

    /// Reads a whole directory as a stream, which ends after the first error. Pages are read one after the other, so
    /// the result can contain part of a concurrent change.
    ///
    /// Do not list with stale reads if a watch is to continue from the listing: a later page may come from a replica that
    /// is behind the first, and the changes in between would be missed.
    pub fn list_all(
        &self,
        key: impl AsRef<[u8]>,
        options: ListOptions,
    ) -> BoxStream<'static, Result<Node, Error>> {
        all(self.clone(), Bytes::copy_from_slice(key.as_ref()), options)
    }
}

async fn list_page(group: &Group, key: Bytes, options: ListOptions) -> Result<Page, Error> {
    to_page(response(group, key, options).await?)
}

/// One page as the node has sent it. Its code may say that the key is no directory.
pub(crate) async fn response(
    group: &Group,
    key: Bytes,
    options: ListOptions,
) -> Result<v1::ListResponse, Error> {
    check_key_or_root(&key).map_err(Error::refused)?;
    group.call_at(&key, |group| read_page(group, key.clone(), options.clone())).await
}

/// The cursor after every change that is committed now, for a key above the partitions.
pub(crate) async fn watch_cursor(group: &Group, key: Bytes) -> Result<Bytes, Error> {
    let options = ListOptions { limit: 1, keys_only: true, ..ListOptions::default() };
    Ok(call(group, key, options).await?.watch_cursor)
}

async fn read_page(group: Group, key: Bytes, options: ListOptions) -> Result<v1::ListResponse, Error> {
    let response = call(&group, key, options).await?;
    match response.code() {
        Code::Success | Code::NotFound | Code::ParentNotDir => Ok(response),
        code => Err(Error::refused(code)),
    }
}

async fn call(group: &Group, key: Bytes, options: ListOptions) -> Result<v1::ListResponse, Error> {
    let request = v1::ListRequest {
        group_id: group.id(),
        key,
        consistency: group.consistency.into(),
        limit: options.limit,
        continuation: options.continuation.unwrap_or_default(),
        keys_only: options.keys_only,
        recursive: options.recursive,
    };
    group
        .unary_read(move |mut kv, attempt| {
            let request = attempt.wrap(request.clone());
            async move { kv.list(request).await }
        })
        .await
}

pub(crate) fn to_page(response: v1::ListResponse) -> Result<Page, Error> {
    match response.code() {
        Code::Success => Ok(Page {
            index: response.index,
            lag_ms: response.lag_ms,
            nodes: response.nodes.into_iter().map(Node::from).collect(),
            continuation: (!response.continuation.is_empty()).then_some(response.continuation),
        }),
        code => Err(Error::refused(code)),
    }
}

fn all(group: Group, key: Bytes, options: ListOptions) -> BoxStream<'static, Result<Node, Error>> {
    let pages = stream::try_unfold(Some(options), move |next| {
        let group = group.clone();
        let key = key.clone();
        async move {
            let Some(options) = next else { return Ok(None) };
            let page = list_page(&group, key, options.clone()).await?;
            let next = page.continuation.map(|token| ListOptions { continuation: Some(token), ..options });
            Ok::<_, Error>(Some((stream::iter(page.nodes.into_iter().map(Ok)), next)))
        }
    });
    pages.try_flatten().boxed()
}
