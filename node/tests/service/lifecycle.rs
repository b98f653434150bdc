//! Starting and stopping, and starts that must fail.

use crate::harness::{Running, config, frame, put};
use dtkv_contract::v1;
use dtkv_node::{Node, NodeError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_cluster_waits_and_says_who_it_is() {
    let node = Running::start_empty(|_| {}).await;
    let identity = node.admin().await.identity(v1::IdentityRequest {}).await.expect("an answer").into_inner();
    assert_eq!((identity.node_id, identity.cluster_id.as_str()), (1, ""));
    assert_eq!(identity.unoptimized, cfg!(debug_assertions));
    assert!(node.get("/").await.1.contains("not in a cluster yet"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_room_for_any_request_says_so() {
    let problems = async |node: &Running| {
        let identity = node.admin().await.identity(v1::IdentityRequest {}).await.expect("an answer");
        identity.into_inner().problems
    };
    let node = Running::start().await;
    assert_eq!(problems(&node).await, Vec::<String>::new());
    node.stop().await;
    let node = Running::start_with(|config| config.limits.inflight_bytes_max.0 = 200).await;
    let reported = problems(&node).await;
    assert!(
        reported.len() == 1
            && reported[0].contains("refuses requests")
            && reported[0].contains("limit is 200"),
        "{reported:?}"
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_written_is_there_after_a_restart() {
    let node = Running::start().await;
    let request =
        v1::PutRequest { group_id: 1, key: "k".into(), value: "v".into(), ..v1::PutRequest::default() };
    node.kv().await.put(request).await.expect("written");
    let directory = node.stop().await;
    let node = Running::start_with(|config| config.node.data_dir = directory).await;
    let request = v1::GetRequest { group_id: 1, key: "k".into(), consistency: 0 };
    let found = node.kv().await.get(request).await.expect("an answer").into_inner().node;
    assert_eq!(found.and_then(|node| node.value), Some("v".into()));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_although_a_stream_is_open() {
    let node = Running::start().await;
    let mut kv = node.kv().await;
    let (send, frames) = mpsc::channel(4);
    let mut replies = kv.pipe(ReceiverStream::new(frames)).await.expect("a stream").into_inner();
    send.send(frame(1, &[put(b"k", b"v")])).await.expect("sent");
    assert_eq!(replies.message().await.expect("a reply").map(|reply| reply.id), Some(1));
    node.stop().await;
    assert!(!matches!(replies.message().await, Ok(Some(_))), "the stream has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_another_node_is_refused() {
    let directory = Running::start().await.stop().await;
    let mut wrong = config(&directory);
    wrong.node.id = Some(2);
    let error = Node::build(wrong).await.err().expect("must be refused").to_string();
    assert!(error.contains("belongs to n1") && error.contains("node.id"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_in_use_is_refused() {
    let node = Running::start_empty(|_| {}).await;
    let error = Node::build(config(&node.directory)).await.err().expect("must be refused");
    assert!(matches!(error, NodeError::Engine(_)) && error.to_string().contains("in use"), "{error}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_in_use_is_named_with_its_setting() {
    let node = Running::start_empty(|_| {}).await;
    let directory = crate::harness::new_directory();
    let mut taken = config(&directory);
    taken.listen.client = node.config.listen.client;
    let error = Node::build(taken).await.err().expect("must be refused").to_string();
    assert!(error.contains("listen.client") && error.contains(&node.config.client_address()), "{error}");
    node.stop().await;
}

/// hyper ends a connection at a CONNECT with a body, right after it has accepted the call before it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_arrive_as_their_connection_ends_keep_nothing_alive() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let headers = |stream: u8, fields: &[(&str, &str)]| {
        let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        let block: Vec<u8> =
            fields.iter().flat_map(|(name, value)| [vec![0], text(name), text(value)].concat()).collect();
        [&[0, 0, block.len() as u8, 1, 4, 0, 0, 0, stream], &block[..]].concat()
    };
    let get = headers(1, &[(":method", "POST"), (":scheme", "http"), (":path", "/dtkv.v1.Kv/Get")]);
    let connect = headers(3, &[(":method", "CONNECT"), (":authority", "node:1"), ("content-length", "1")]);
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let node = Running::start().await;
    let mut stream = tokio::net::TcpStream::connect(node.config.listen.client).await.expect("a connection");
    stream.write_all(&[&preface[..], &get, &connect].concat()).await.expect("sent");
    let _ = stream.read_to_end(&mut Vec::new()).await;
    let directory = node.stop().await;
    // The directory stays locked while anything refers to the node.
    Running::again(directory.clone(), config(&directory)).await.stop().await;
}
