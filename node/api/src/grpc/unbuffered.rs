//! Encodes responses.
//!
//! tonic's encoder keeps its buffer as long as the stream, so one large value would stay in memory once for each watch and
//! each client. Here the messages have memory of their own.

use crate::admission::arriving::PREFIX_BYTES;
use crate::calls;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use bytes::{BufMut, Bytes};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::{Response, Status};

/// Messages that are ready together are sent together, until they have this size.
const BATCH_BYTES: usize = 32 << 10;

type Encoded = BoxStream<'static, Bytes>;

/// The messages, as an extension of the response.
#[derive(Clone)]
struct Messages(Arc<Mutex<Option<Encoded>>>);

/// The error with which the messages have ended.
type Failed = Arc<Mutex<Option<Status>>>;

/// The response of a unary call.
pub(super) fn single(message: &impl Message) -> hyper::Response<Body> {
    let mut encoded = Vec::new();
    append(message, &mut encoded);
    let end = calls::make_way(encoded.len()).map(|()| trailers(None));
    with_frames(stream::iter([Ok(Frame::data(encoded.into()))]).chain(stream::once(end)))
}

/// The response of a stream.
pub(super) fn streamed<M: Message>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> hyper::Response<Body> {
    let failed = Failed::default();
    let batches = encode(messages, failed.clone()).map(|batch| Ok(Frame::data(batch)));
    with_frames(batches.chain(stream::once(async move { trailers(failed.lock().take()) })))
}

fn with_frames(
    frames: impl Stream<Item = Result<Frame<Bytes>, Status>> + Send + 'static,
) -> hyper::Response<Body> {
    let mut response = hyper::Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

fn trailers(error: Option<Status>) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::with_capacity(1);
    error.unwrap_or_else(|| Status::ok("")).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

fn append(message: &impl Message, to: &mut Vec<u8>) {
    let length = message.encoded_len();
    to.reserve(PREFIX_BYTES + length);
    to.put_u8(0);
    to.put_u32(length as u32);
    message.encode(to).expect("a vector grows as needed");
}

/// For a service of tonic: a response that lacks its messages until it has passed [`complete`].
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
            append(&message, &mut batch);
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
