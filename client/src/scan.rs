//! Runs the consistent scans of `dtkv-scan` through a [`Group`].

use crate::answer::{ListOptions, Node};
use crate::error::Error;
use crate::group::{Group, list};
use crate::keyspace::cursor::Cursor;
use crate::v1::{self, Code, Consistency};
use crate::watch::WatchCursor;
use crate::watch::feed::{Arrived, Marked};
use bytes::Bytes;
use dtkv_scan::{Source, Torn, Writes};
use futures::StreamExt;
use futures::stream::{self, BoxStream};

pub use dtkv_scan::{Overlay, Scan};

/// The error of a [`Scan`].
pub type ScanError = dtkv_scan::Error<Error>;

/// A keyspace or group as the source of a [`Scan`].
pub struct Scanned {
    group: Group,
    partition_depth: u32,
}

/// Converts the error of a scan whose result is the basis of a write.
pub fn to_error(error: ScanError) -> Error {
    let message = match error {
        ScanError::Source(error) => return error,
        ScanError::Torn(torn @ Torn::Contended(_)) => {
            format!("{torn}; stop their writers, or leave them out with --except")
        }
        ScanError::Torn(torn) => format!("{torn}; stop their writers, or choose fewer keys"),
    };
    Error::refused_with(Code::CasMismatch, &message)
}

impl Scanned {
    /// The reads are linearizable, whatever the consistency of the group.
    ///
    /// # Errors
    /// The keyspace cannot be looked up.
    pub async fn new(group: &Group) -> Result<Scanned, Error> {
        let group = group.clone().with_consistency(Consistency::Linearizable);
        let partition_depth = group.keyspace().await?.map_or(0, |keyspace| keyspace.partition_depth);
        Ok(Scanned { group, partition_depth })
    }

    /// The node at a key, followed by everything below it.
    pub(crate) async fn tree(&self, key: &[u8]) -> Result<Vec<Node>, Error> {
        let mut scan = Scan::new(self, key);
        let mut nodes = Vec::new();
        while let Some(page) = scan.next_page().await.map_err(to_error)? {
            nodes.extend(page);
        }
        Ok(scan.finish().await.map_err(to_error)?.apply(nodes))
    }
}

impl Source for Scanned {
    type Error = Error;
    const OVERLAY_BYTES_MAX: usize = 256 << 20;

    fn partition_depth(&self) -> u32 {
        self.partition_depth
    }

    async fn get(&self, key: &Bytes) -> Result<(u64, Option<Node>), Error> {
        let answer = self.group.read(key).await?;
        Ok((answer.index, answer.node))
    }

    async fn list(&self, request: v1::ListRequest) -> Result<Option<v1::ListResponse>, Error> {
        let v1::ListRequest { key, limit, keys_only, recursive, continuation, .. } = request;
        let options = ListOptions { limit, keys_only, recursive, continuation: Some(continuation) };
        let page = list::response(&self.group, key, options).await?;
        Ok((page.code() == Code::Success).then_some(page))
    }

    async fn diff(&self, request: v1::DiffRequest) -> Result<v1::DiffResponse, Error> {
        self.group.diff_page(&request.key, [request.from, request.to], request.continuation).await
    }

    fn watch(&self, key: Bytes, from: Cursor) -> BoxStream<'_, Result<Writes, ScanError>> {
        let cursor = WatchCursor::from_positions(&from, self.spans_partitions(&key));
        let batches = stream::unfold(self.group.feed(&key, &cursor, false), |mut feed| async move {
            feed.ready().await;
            let writes = match feed.take() {
                Ok(arrived) => Ok(to_writes(arrived)),
                Err(error) if error.code() == Some(Code::Compacted) => Err(Torn::Gap.into()),
                Err(error) => Err(ScanError::Source(error)),
            };
            Some((writes, feed))
        });
        batches.boxed()
    }
}

fn to_writes(Arrived { writes, cursor }: Arrived) -> Writes {
    let to_event = |Marked { event, is_temp }: Marked| v1::WatchedEvent {
        kind: v1::EventKind::from(event.kind).into(),
        key: event.key,
        value: event.value.unwrap_or_default(),
        index: event.index,
        temp: is_temp,
        ..Default::default()
    };
    let events = writes.into_iter().flatten().map(to_event).collect();
    Writes { events, cursor: Cursor { positions: cursor.positions() } }
}
