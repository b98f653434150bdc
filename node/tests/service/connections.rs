//! Clients that burst or freeze get their share of the memory, keep their connections, and hinder no others.

use crate::harness::{GROUP, Running, frame};
use bytes::Bytes;
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{GetRequest, PutRequest};
use dtkv_node_base::config::ByteSize;
use futures::FutureExt;
use futures::future::join_all;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message;
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::codegen::http::{Request, Response};

const MIB: usize = 1 << 20;
const SMALL: usize = 15_000;
const HELD: &str = "dtkv_service_connection_bytes";

/// A node that keeps 32 MiB of responses, with a value of this size.
async fn node_with_value(bytes: usize) -> Running {
    let node = Running::start_with(|config| config.limits.inflight_bytes_max = ByteSize::mib(8)).await;
    node.group().await.put("k", vec![b'v'; bytes]).await.expect("a value");
    node
}

/// A connection on which each response gets this many bytes ahead of its reader.
async fn connect(node: &Running, window: u32) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(node.config.listen.client).await.expect("a connection");
    socket.set_nodelay(true).expect("it is open");
    let mut builder = h2::client::Builder::new();
    builder.initial_window_size(window).initial_connection_window_size(1 << 30);
    let (calls, mut connection) = builder.handshake(socket).await.expect("HTTP/2");
    let mut pings = connection.ping_pong().expect("nobody else has them");
    tokio::spawn(connection);
    // Otherwise the node would close it if the test is slow.
    tokio::spawn(async move {
        while pings.ping(h2::Ping::opaque()).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    });
    calls
}

async fn begin(
    calls: &mut SendRequest<Bytes>,
    method: &str,
    path: &str,
) -> (ResponseFuture, SendStream<Bytes>) {
    let head = Request::builder().method(method).uri(format!("http://localhost{path}"));
    std::future::poll_fn(|context| calls.poll_ready(context)).await.expect("it is open");
    calls.send_request(head.body(()).expect("a request"), method == "GET").expect("it is open")
}

async fn call(calls: &mut SendRequest<Bytes>, name: &str, message: &impl Message) -> ResponseFuture {
    let (response, mut request) = begin(calls, "POST", &format!("/dtkv.v1.Kv/{name}")).await;
    request.send_data(framed(message), true).expect("it is open");
    response
}

fn framed(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into()
}

fn put(bytes: usize) -> PutRequest {
    PutRequest { group_id: GROUP, key: "other".into(), value: vec![b'v'; bytes].into(), ..Default::default() }
}

fn is_refused(response: &Response<RecvStream>) -> bool {
    response.status() == 429 || response.headers().get("grpc-status").is_some_and(|code| code == "8")
}

/// The responses to many reads at once that are not refused. Their data has not been read.
async fn burst(calls: &mut SendRequest<Bytes>, count: usize, is_http: bool) -> Vec<Response<RecvStream>> {
    let get = GetRequest { group_id: GROUP, key: "k".into(), ..Default::default() };
    let mut responses = vec![];
    for _ in 0..count {
        responses.push(if is_http {
            begin(calls, "GET", "/v1/groups/1/keys/k").await.0
        } else {
            call(calls, "Get", &get).await
        });
    }
    let responses = join_all(responses).await.into_iter().map(|it| it.expect("the connection stays open"));
    responses.filter(|response| !is_refused(response)).collect()
}

async fn read(response: Response<RecvStream>) -> usize {
    let mut body = response.into_body();
    let mut bytes = 0;
    while let Some(data) = body.data().await {
        let length = data.expect("the connection stays open").len();
        body.flow_control().release_capacity(length).expect("it was received");
        bytes += length;
    }
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_large_reads_is_answered_or_refused_and_keeps_its_connection() {
    let node = node_with_value(MIB).await;
    for is_http in [false, true] {
        let mut calls = connect(&node, 64 << 10).await;
        let answers = burst(&mut calls, 100, is_http).await;
        assert!((1..=24).contains(&answers.len()), "{} answers", answers.len());
        let small = call(&mut calls, "Put", &put(10)).await.await.expect("a response");
        assert!(!small.headers().contains_key("grpc-status"), "{small:?}");
        assert!(node.group().await.get("k").await.expect("others have their share").is_some());
        assert!(join_all(answers.into_iter().map(read)).await.iter().all(|bytes| *bytes >= MIB));
        node.metric_becomes(HELD, 0.0).await;
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_answers_for_frozen_clients_stay_within_the_limit() {
    let node = node_with_value(SMALL).await;
    let mut frozen = Vec::new();
    for is_http in [false, true, false] {
        let mut calls = connect(&node, 0).await;
        frozen.push((burst(&mut calls, 900, is_http).await, calls));
    }
    let answers: usize = frozen.iter().map(|(answers, _)| answers.len()).sum();
    assert!((16 * MIB..32 * MIB).contains(&(answers * SMALL)), "{answers} answers");
    node.kv().await.put(put(SMALL)).await.expect("others go on");
    drop(frozen);
    node.metric_becomes(HELD, 0.0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_requests_of_frozen_clients_are_refused_beyond_their_share() {
    let node = node_with_value(1).await;
    let message = framed(&put(SMALL));
    for (method, path) in [("POST", "/dtkv.v1.Kv/Put"), ("PUT", "/v1/groups/1/keys/other")] {
        let mut calls = connect(&node, 64 << 10).await;
        let mut frozen = Vec::new();
        for _ in 0..900 {
            let (response, mut request) = begin(&mut calls, method, path).await;
            // The node may have refused it already.
            let _ = request.send_data(message.slice(..message.len() - 1), false);
            frozen.push((response, request));
        }
        let first = futures::future::select_all(frozen.iter_mut().map(|(response, _)| response));
        let first = first.map(|(response, ..)| response.expect("a response")).await;
        assert!(is_refused(&first), "{first:?}");
        assert!(node.metric(HELD).await < (12 * MIB) as f64);
        node.kv().await.put(put(SMALL)).await.expect("others go on");
        drop((first, frozen, calls));
        node.metric_becomes(HELD, 0.0).await;
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_replies_of_a_pipe_leave_the_budget_to_others() {
    let node = node_with_value(MIB).await;
    let mut calls = connect(&node, 0).await;
    let (response, mut frames) = begin(&mut calls, "POST", "/dtkv.v1.Kv/Pipe").await;
    for id in 1..=100 {
        frames.send_data(framed(&frame(id, &[Op::new(Kind::Get, b"k", b"")])), false).expect("it is open");
    }
    eventually("a full share", || async { node.metric(HELD).await > (14 * MIB) as f64 }).await;
    node.metric_becomes("dtkv_service_inflight_bytes", 0.0).await;
    node.kv().await.put(put(MIB)).await.expect("others go on");
    assert!(node.metric(HELD).await < (18 * MIB) as f64);
    drop((response, frames, calls));
    node.metric_becomes(HELD, 0.0).await;
    node.stop().await;
}
