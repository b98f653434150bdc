//! Encodes gRPC responses without a buffer for each stream.
//!
//! tonic's encoder keeps its buffer as long as the stream, so one large value would stay in memory once for each watch
//! and each client. Here each batch of messages has its own allocation.

use crate::admission::arriving::PREFIX_BYTES;
use crate::calls;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use bytes::{BufMut, Bytes};
use dtkv_contract::v1::FrameReply;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::{Response, Status};

/// Messages that are ready together are sent together, until they have this size.
const BATCH_BYTES: usize = 32 << 10;
/// Results of this size are sent from where they are, without a copy. Larger ones are copied, so that a reply is one part
/// for `admission::unsent`.
pub(super) const UNCOPIED_BYTES: Range<usize> = 16 << 10..64 << 10;
/// The number of the field `FrameReply.results`.
const RESULTS_FIELD: u32 = 3;

/// Appends a message to a batch. May return the end of the message instead of appending it, which ends the batch.
type Append<M> = fn(M, &mut Vec<u8>) -> Option<Bytes>;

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
    let end = calls::yield_after_large_answer(encoded.len()).map(|()| trailers(None));
    with_frames(stream::iter([Ok(Frame::data(encoded.into()))]).chain(stream::once(end)))
}

/// The response of a stream.
pub(super) fn streamed<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> hyper::Response<Body> {
    streamed_with(messages, append_whole)
}

/// The response of a stream of frames.
pub(super) fn replies(
    replies: impl Stream<Item = Result<FrameReply, Status>> + Send + 'static,
) -> hyper::Response<Body> {
    streamed_with(replies, append_reply)
}

fn streamed_with<M: 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    append: Append<M>,
) -> hyper::Response<Body> {
    let failed = Failed::default();
    let batches = encode(messages, append, failed.clone()).map(|batch| Ok(Frame::data(batch)));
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

fn append_whole(message: impl Message, to: &mut Vec<u8>) -> Option<Bytes> {
    append(&message, to);
    None
}

/// Protobuf allows fields in any order, so the results can come last.
fn append_reply(mut reply: FrameReply, to: &mut Vec<u8>) -> Option<Bytes> {
    if !UNCOPIED_BYTES.contains(&reply.results.len()) {
        return append_whole(reply, to);
    }
    to.put_u8(0);
    to.put_u32(reply.encoded_len() as u32);
    let results = std::mem::take(&mut reply.results);
    reply.encode_raw(to);
    encode_key(RESULTS_FIELD, WireType::LengthDelimited, to);
    encode_varint(results.len() as u64, to);
    Some(results)
}

/// A streamed response for a service that tonic generates. Its messages bypass tonic's encoder in an extension, and
/// [`complete`] moves them into the body.
pub(super) fn respond<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response<BoxStream<'static, Result<M, Status>>> {
    let failed = Failed::default();
    let encoded = encode(messages, append_whole, failed.clone());
    let extension = Messages(Arc::new(Mutex::new(Some(encoded))));
    let mut response =
        Response::new(stream::poll_fn(move |_| Poll::Ready(failed.lock().take().map(Err))).boxed());
    response.extensions_mut().insert(extension);
    response
}

fn encode<M: 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    append: Append<M>,
    failed: Failed,
) -> Encoded {
    let mut messages = Some(Box::pin(messages));
    let mut end = None;
    let batches = stream::poll_fn(move |context| {
        if end.is_some() {
            return Poll::Ready(end.take());
        }
        let mut batch = Vec::new();
        while batch.len() < BATCH_BYTES
            && end.is_none()
            && let Some(Poll::Ready(next)) =
                messages.as_mut().map(|messages| messages.poll_next_unpin(context))
        {
            let Some(Ok(message)) = next else {
                (*failed.lock(), messages) = (next.and_then(Result::err), None);
                break;
            };
            end = append(message, &mut batch);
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

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Buf;

    #[tokio::test]
    async fn results_of_medium_size_are_not_copied_and_all_replies_arrive_in_order() {
        let reply = |bytes| FrameReply {
            id: 7,
            results: vec![1; bytes].into(),
            generation: 9,
            ..FrameReply::default()
        };
        let sent = [5, UNCOPIED_BYTES.start, 1 << 20, 0, UNCOPIED_BYTES.start - 1, 50_000].map(reply);
        let input = stream::iter(sent.clone()).map(Ok);
        let chunks: Vec<_> = encode(input, append_reply, Failed::default()).collect().await;
        assert_eq!(chunks[1].as_ptr(), sent[1].results.as_ptr());
        assert!(chunks[2].len() > 1 << 20, "a large reply is one part, which is counted at once");
        let mut body = Bytes::from(chunks.concat());
        for reply in sent {
            let flag = body.get_u8();
            let length = body.get_u32() as usize;
            assert_eq!((flag, FrameReply::decode(body.split_to(length))), (0, Ok(reply)));
        }
        assert!(body.is_empty());
    }
}
