//! Serves one HTTP/2 connection.
//!
//! Light calls run inline in the task of the connection, because waking another task costs more than their work. One
//! poll of that task reads the requests that have arrived, advances the calls, and sends their answers together. All
//! other calls have a task of their own, so that they use all cores and do not delay the light ones.

use super::cork::Corked;
use super::gate::Gate;
use super::intake::Intake;
use crate::admission::arriving::window_bytes;
use dtkv_host::wire::{KeepAlive, PING_WAIT_MAX, Wire};
use dtkv_node_net::accept::Connection;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWrite;
use tokio::task::unconstrained;

/// The flow-control window of a connection. It must not shrink on a small node: h2 derives from it how many small
/// frames may wait, and closes the connection beyond that.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;
const KEEP_ALIVE: KeepAlive =
    KeepAlive { interval: Duration::from_secs(20), timeout: Duration::from_secs(10) };
/// The lowest limit against rapid-reset attacks. A client may cancel all its calls at once, and at least this many. If
/// it resets more streams before the node has accepted them, its connection is closed.
const RESET_STREAMS_MIN: usize = 256;

/// The executor on which hyper starts the calls of a connection.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Started>>);

#[derive(Default)]
struct Started {
    /// Whether the last request is light. hyper starts each call before it takes the next request.
    is_light: bool,
    light: Vec<BoxFuture<'static, ()>>,
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Calls {
    fn execute(&self, call: F) {
        let mut started = self.0.lock();
        if started.is_light {
            return started.light.push(Box::pin(call));
        }
        drop(started);
        tokio::spawn(call);
    }
}

/// Serves the connection until it ends. After `closing`, it takes no more calls, and ends with the last one.
pub(super) async fn serve(gate: Gate, connection: Connection, closing: impl Future) {
    let options = &gate.service.0.options;
    let wire = Wire::of_node(connection, KEEP_ALIVE);
    let calls = Calls::default();
    let stream = cork(wire, options.streams_per_connection_max);
    let answer = service_fn(|request: hyper::Request<Incoming>| {
        let (is_light, response) = gate.answer(request);
        calls.0.lock().is_light = is_light;
        response.map(Ok::<_, Infallible>)
    });
    let served = builder(calls.clone(), options.inflight_bytes_max, options.streams_per_connection_max)
        .serve_connection(TokioIo::new(stream.clone()), answer);
    let mut served = pin!(served);
    let mut closing = pin!(closing.fuse());
    let mut running = FuturesUnordered::new();
    // An error means that the client has gone, or has sent something other than HTTP/2.
    poll_fn(|context| {
        if closing.poll_unpin(context).is_ready() {
            served.as_mut().graceful_shutdown();
        }
        // The second pass writes the answers of calls that did not have to wait.
        for is_last in [false, true] {
            advance(&mut running, context);
            if served.poll_unpin(context).is_ready() {
                let _ = stream.poll_send(context);
                return Poll::Ready(());
            }
            let started = &mut calls.0.lock().light;
            if started.is_empty() {
                break;
            }
            running.extend(started.drain(..));
            if is_last {
                context.waker().wake_by_ref();
            }
        }
        match stream.poll_send(context) {
            Poll::Ready(Err(_)) => Poll::Ready(()),
            _ => Poll::Pending,
        }
    })
    .await;
    // Break a reference cycle: a call that was never started refers to the list that it is in.
    let _unstarted = std::mem::take(&mut *calls.0.lock());
}

/// Polls the calls that were woken, outside tokio's cooperative budget, which the task needs for its socket.
fn advance(running: &mut FuturesUnordered<BoxFuture<'static, ()>>, context: &mut Context<'_>) {
    while unconstrained(running.next()).poll_unpin(context) == Poll::Ready(Some(())) {}
}

fn resets_max(streams_max: u32) -> usize {
    RESET_STREAMS_MIN.max(streams_max as usize)
}

/// Wraps a stream, with a limit that lets a client that is behind with reading still begin and cancel all its calls.
fn cork<S: AsyncWrite + Unpin>(stream: S, streams_max: u32) -> Corked<S> {
    Corked::new(stream, Intake::new(2 * resets_max(streams_max)))
}

fn builder(calls: Calls, inflight_bytes_max: usize, streams_max: u32) -> Builder<Calls> {
    let window = window_bytes(inflight_bytes_max) as u32;
    let mut builder = Builder::new(calls);
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(window)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(window / 16)
        .max_concurrent_streams(streams_max)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .max_pending_accept_reset_streams(resets_max(streams_max))
        // `intake` bounds the memory of these resets.
        .max_local_error_reset_streams(None)
        .keep_alive_interval(KEEP_ALIVE.interval)
        .keep_alive_timeout(PING_WAIT_MAX);
    builder
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    const END_HEADERS: u8 = 4;
    /// `POST http /` in HPACK.
    const REQUEST: [u8; 3] = [0x83, 0x86, 0x84];
    const CANCEL: [u8; 4] = [0, 0, 0, 8];

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, flags][..], &stream.to_be_bytes(), payload].concat()
    }

    /// Whether a connection answers a ping after this many calls, which were cancelled before it has read anything.
    async fn survives(streams_max: u32, cancelled: u32) -> bool {
        let mut sent = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
        for stream in (0..cancelled).map(|number| 2 * number + 1) {
            sent.extend(frame(HEADERS, END_HEADERS, stream, &REQUEST));
            sent.extend(frame(RST_STREAM, 0, stream, &CANCEL));
        }
        sent.extend(frame(PING, 0, 0, &[0; 8]));
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(&sent).await.expect("there is room");
        let answer = service_fn(|_: hyper::Request<Incoming>| {
            std::future::pending::<Result<hyper::Response<String>, Infallible>>()
        });
        let served = builder(Calls::default(), 0, streams_max).serve_connection(TokioIo::new(server), answer);
        tokio::spawn(unconstrained(served));
        loop {
            let mut head = [0; 9];
            client.read_exact(&mut head).await.expect("a frame");
            let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
            client.read_exact(&mut payload).await.expect("its payload");
            if matches!(head[3], PING | GOAWAY) {
                return head[3] == PING;
            }
        }
    }

    #[tokio::test]
    async fn a_client_may_cancel_as_many_calls_at_once_as_it_may_have_and_no_more() {
        assert!(survives(1_000, 1_000).await);
        assert!(!survives(1_000, 1_001).await);
        assert!(survives(10, 256).await);
    }

    #[tokio::test(start_paused = true)]
    async fn late_data_never_closes_a_connection_but_waits_until_its_resets_are_read() {
        const LATE: u32 = 10_000;
        let mut sent = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
        // For h2, all streams before this one have ended.
        sent.extend(frame(HEADERS, END_HEADERS, 2 * LATE + 1, &REQUEST));
        sent.extend((0..LATE).flat_map(|number| frame(DATA, 0, 2 * number + 1, b"late")));
        let (client, server) = tokio::io::duplex(10_000);
        let answer = service_fn(|_: hyper::Request<Incoming>| {
            std::future::pending::<Result<hyper::Response<String>, Infallible>>()
        });
        let stream = cork(server, 10);
        let mut served =
            builder(Calls::default(), 0, 10).serve_connection(TokioIo::new(stream.clone()), answer);
        tokio::spawn(poll_fn(move |context| {
            let polled = served.poll_unpin(context);
            let _ = stream.poll_send(context);
            polled
        }));
        let (mut from_node, mut to_node) = tokio::io::split(client);
        let mut sending = pin!(to_node.write_all(&sent));
        let waited = tokio::time::timeout(Duration::from_secs(1), &mut sending).await;
        assert!(waited.is_err(), "the node has read all, although the client reads nothing");
        let resets = async {
            let mut resets = 0;
            while resets < LATE {
                let mut head = [0; 9];
                from_node.read_exact(&mut head).await?;
                from_node.read_exact(&mut vec![0; head[2].into()]).await?;
                assert_ne!(head[3], GOAWAY, "after {resets} resets");
                resets += u32::from(head[3] == RST_STREAM);
            }
            Ok(())
        };
        tokio::try_join!(sending, resets).expect("the connection stays open");
    }
}
