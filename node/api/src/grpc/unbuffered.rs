//! Sends the messages of a stream past tonic's encoder.
//!
//! That encoder keeps its buffer as long as the stream, so one large value would stay in memory once for each watch. Here
//! each message has memory of its own, and tonic sends only the final status.

use bytes::{BufMut, Bytes};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::{Response, Status};

/// Before each message: a flag for compression, and the length.
const PREFIX_BYTES: usize = 5;

type Encoded = BoxStream<'static, Result<Bytes, Status>>;

/// The messages, as an extension of the response.
#[derive(Clone)]
struct Messages(Arc<Mutex<Option<(Encoded, Failed)>>>);

/// The error with which the messages have ended.
type Failed = Arc<Mutex<Option<Status>>>;

/// A response that lacks its messages until it has passed [`complete`].
pub(super) fn respond<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response<BoxStream<'static, Result<M, Status>>> {
    let failed = Failed::default();
    let encoded = messages.map(|message| message.map(|message| encode(&message))).boxed();
    let extension = Messages(Arc::new(Mutex::new(Some((encoded, failed.clone())))));
    let mut response =
        Response::new(stream::poll_fn(move |_| Poll::Ready(failed.lock().take().map(Err))).boxed());
    response.extensions_mut().insert(extension);
    response
}

fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    message.encode(&mut bytes).expect("a vector grows as needed");
    bytes.into()
}

/// Puts the messages before the body that tonic has made of [`respond`]. Other responses stay as they are.
pub(crate) fn complete(mut response: hyper::Response<Body>) -> hyper::Response<Body> {
    let taken = response.extensions_mut().remove::<Messages>().and_then(|messages| messages.0.lock().take());
    let Some((messages, failed)) = taken else { return response };
    response.map(|status| Body::new(Completed { messages: Some(messages), failed, status }))
}

struct Completed {
    messages: Option<Encoded>,
    failed: Failed,
    status: Body,
}

impl hyper::body::Body for Completed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(messages) = &mut self.messages {
            match ready!(messages.poll_next_unpin(context)) {
                Some(Ok(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
                end => *self.failed.lock() = end.and_then(Result::err),
            }
            self.messages = None;
        }
        Pin::new(&mut self.status).poll_frame(context)
    }
}
