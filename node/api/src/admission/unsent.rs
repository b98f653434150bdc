//! Counts each part of a response in the account of its connection, until the connection has written or dropped it.

use crate::admission::account::{Account, BufferReservation};
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Sleep;

/// The memory overhead of a part: its HTTP/2 frames, and the state of its stream.
const PART_BYTES: usize = 1 << 10;
/// How often a blocked watch polls for headroom.
const WAIT: Duration = Duration::from_millis(10);

/// The body of a response.
pub(crate) struct Unsent<B> {
    body: B,
    account: Arc<Account>,
    is_watch: bool,
    pause: Option<Pin<Box<Sleep>>>,
    /// See [`Account::long_lived_streams`].
    _stream: Option<Arc<()>>,
}

impl<B> Unsent<B> {
    /// Wraps a body. If it is a watch, it gets backpressure while its connection is beyond its share.
    pub fn new(body: B, account: Arc<Account>, is_watch: bool) -> Unsent<B> {
        let _stream = is_watch.then(|| account.long_lived_streams.clone());
        Unsent { body, account, is_watch, pause: None, _stream }
    }

    fn count(&self, data: Bytes) -> Bytes {
        let _charge = self.account.count_unsent(data.len() + PART_BYTES);
        if self.is_watch {
            self.account.record_events(data.len());
        }
        Bytes::from_owner(Part { data, _charge })
    }
}

struct Part {
    data: Bytes,
    _charge: BufferReservation,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Unsent<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        while self.is_watch && !self.account.has_headroom_for_events() {
            ready!(
                self.pause.get_or_insert_with(|| Box::pin(tokio::time::sleep(WAIT))).as_mut().poll(context)
            );
            self.pause = None;
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(|data| self.count(data)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::account::tests::{connect, full_node};
    use http_body_util::{BodyExt, Full};

    /// An event of this size, unless its watch waits longer than this many ms.
    async fn event(account: &Arc<Account>, bytes: usize, timeout_ms: u64) -> Option<Bytes> {
        let mut body = Unsent::new(Full::new(Bytes::from(vec![0; bytes])), account.clone(), true);
        let frame = tokio::time::timeout(Duration::from_millis(timeout_ms), body.frame()).await.ok()?;
        frame?.ok()?.into_data().ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_waits_until_its_connection_has_taken_earlier_events() {
        let ledger = full_node(0);
        let slow = connect(&ledger);
        let other = connect(&ledger);
        let unread = event(&slow, 16 << 20, 0).await.expect("there is room");
        assert!(event(&slow, 1, 2_000).await.is_none());
        assert!(event(&other, 1 << 20, 0).await.is_some());
        drop(unread);
        assert!(event(&slow, 1, 0).await.is_some());
        assert_eq!(ledger.held(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn small_events_pass_a_full_node_and_large_ones_take_turns() {
        let ledger = full_node(0);
        let _unread = connect(&ledger).count_unsent(32 << 20);
        let other = connect(&ledger);
        for bytes in [100, 100, 1 << 20] {
            assert!(event(&other, bytes, 0).await.is_some());
        }
        assert!(event(&other, 1 << 20, 900).await.is_none());
        assert!(event(&other, 1 << 20, 200).await.is_some());
        let _more = connect(&ledger).count_unsent(16 << 20);
        assert!(event(&other, 100, 2_000).await.is_none());
    }
}
