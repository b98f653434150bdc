//! Takes the messages of a stream past tonic's encoder and decoder.
//!
//! These keep their buffers as long as the stream, so one large value would stay in memory once for each watch and each
//! client. Here the messages have memory of their own, and tonic handles only the headers and the final status.

use crate::admission::arriving::{Arriving, PREFIX_BYTES};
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
use tonic::{Request, Response, Status};

/// Messages that are ready together are sent together, until they have this size.
const BATCH_BYTES: usize = 32 << 10;

type Encoded = BoxStream<'static, Bytes>;

/// The messages, as an extension of the response.
#[derive(Clone)]
struct Messages(Arc<Mutex<Option<Encoded>>>);

/// The error with which the messages have ended.
type Failed = Arc<Mutex<Option<Status>>>;

/// A response that lacks its messages until it has passed [`complete`].
pub(super) fn respond<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response<BoxStream<'static, Result<M, Status>>> {
    let failed = Failed::default();
    let encoded = encode(messages, failed.clone());
    let extension = Messages(Arc::new(Mutex::new(Some(encoded))));
    let mut response =
        Response::new(stream::poll_fn(move |_| Poll::Ready(failed.lock().take().map(Err))).boxed());
    response.extensions_mut().insert(extension);
    response
}

fn encode<M: Message>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    failed: Failed,
) -> Encoded {
    let mut messages = Some(Box::pin(messages));
    let batches = stream::poll_fn(move |context| {
        let mut batch = Vec::new();
        while batch.len() < BATCH_BYTES
            && let Some(Poll::Ready(next)) =
                messages.as_mut().map(|messages| messages.poll_next_unpin(context))
        {
            let Some(Ok(message)) = next else {
                (*failed.lock(), messages) = (next.and_then(Result::err), None);
                break;
            };
            let length = message.encoded_len();
            batch.reserve(PREFIX_BYTES + length);
            batch.put_u8(0);
            batch.put_u32(length as u32);
            message.encode(&mut batch).expect("a vector grows as needed");
        }
        match batch.is_empty() {
            true if messages.is_some() => Poll::Pending,
            is_empty => Poll::Ready((!is_empty).then(|| batch.into())),
        }
    });
    batches.boxed()
}

/// Puts the messages before the body that tonic has made of [`respond`]. Other responses stay as they are.
pub(crate) fn complete(mut response: hyper::Response<Body>) -> hyper::Response<Body> {
    let taken = response.extensions_mut().remove::<Messages>().and_then(|messages| messages.0.lock().take());
    let Some(messages) = taken else { return response };
    response.map(|status| Body::new(Completed { messages: Some(messages), status }))
}

struct Completed {
    messages: Option<Encoded>,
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
            if let Some(batch) = ready!(messages.poll_next_unpin(context)) {
                return Poll::Ready(Some(Ok(Frame::data(batch))));
            }
            self.messages = None;
        }
        Pin::new(&mut self.status).poll_frame(context)
    }
}

/// The messages of a request, as its extension.
#[derive(Clone)]
pub(crate) struct Diverted(Arc<Mutex<Option<Arriving>>>);

impl Diverted {
    pub fn new(messages: Arriving) -> Diverted {
        Diverted(Arc::new(Mutex::new(Some(messages))))
    }

    /// Takes the messages that the gate has put beside a request.
    pub fn take<T>(request: &Request<T>) -> Option<Arriving> {
        request.extensions().get::<Diverted>()?.0.lock().take()
    }
}
