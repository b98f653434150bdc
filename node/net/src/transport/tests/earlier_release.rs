//! A node of the first release, whose hello has none of the later fields. Rolling upgrades require that both
//! sides understand each other.

use super::*;
use dtkv_node_base::peer_v1::peer_server::{Peer, PeerServer};
use futures::StreamExt;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status, Streaming};

/// Every field that release 0.1.0 sends. Later fields must not be added here.
fn hello(from: u64, to: u64) -> pb::Batch {
    let hello = pb::Hello {
        protocol_version: 1,
        cluster_id: "c".into(),
        node_id: from,
        incarnation: format!("i{from}"),
        to_node_id: to,
        lane: pb::Lane::Control.into(),
        peer_address: String::new(),
        client_address: String::new(),
        ..pb::Hello::default()
    };
    pb::Batch { hello: Some(hello), ..pb::Batch::default() }
}

/// Answers every vote request.
struct Earlier(u64);

#[tonic::async_trait]
impl Peer for Earlier {
    type ExchangeStream = BoxStream<'static, Result<pb::Batch, Status>>;

    type TunnelStream = BoxStream<'static, Result<pb::TunnelChunk, Status>>;

    async fn tunnel(
        &self,
        _: Request<Streaming<pb::TunnelChunk>>,
    ) -> Result<Response<Self::TunnelStream>, Status> {
        Err(Status::unimplemented("it has none"))
    }

    async fn exchange(
        &self,
        request: Request<Streaming<pb::Batch>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let mut stream = request.into_inner();
        let theirs = stream.message().await?.and_then(|batch| batch.hello).expect("a hello");
        let answer = |question: pb::Message| match question.body {
            Some(Body::Ping(nonce)) => pb::Message { body: Some(Body::Pong(nonce)), ..question },
            _ => pb::Message { body: Some(Body::VoteReply(pb::VoteReply::default())), ..question },
        };
        let answers = stream.map(move |batch| {
            batch.map(|batch| pb::Batch {
                disk: None,
                hello: None,
                messages: batch.messages.into_iter().map(answer).collect(),
            })
        });
        let first = futures::stream::iter([Ok(hello(self.0, theirs.node_id))]);
        Ok(Response::new(first.chain(answers).boxed()))
    }

    async fn snapshot(
        &self,
        _: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotReply>, Status> {
        Err(Status::unimplemented("not asked for here"))
    }
}

#[tokio::test]
async fn is_answered_when_it_asks() {
    let b = Node::start(2, |_, _| {}).await;
    let mut client = dial(b.transport.options(), b.id(), &b.address, WAIT_TIMEOUT).await.unwrap().client;
    let question = pb::Batch { messages: vec![vote(7)], ..pb::Batch::default() };
    let said = futures::stream::iter([hello(1, 2), question]).chain(futures::stream::pending());
    let mut answers = client.exchange(said).await.unwrap().into_inner();
    let first = answers.message().await.unwrap().unwrap().hello.expect("it introduces itself");
    assert_eq!((first.protocol_version, first.node_id), (1, 2), "the number stays: see peer.proto");
    let answer = answers.message().await.unwrap().unwrap().messages.remove(0);
    assert!(matches!(answer.body, Some(Body::VoteReply(_))), "{answer:?}");
}

/// Starts such a node as n2, and waits until `a` reaches it.
pub(super) async fn earlier_peer_of(a: &Node) -> JoinHandle<Result<(), tonic::transport::Error>> {
    let listener = bind("127.0.0.1:0").await;
    let peer_address = listener.local_addr().unwrap().to_string();
    let incoming = tonic::transport::server::TcpIncoming::from(listener);
    let server = tonic::transport::Server::builder().add_service(PeerServer::new(Earlier(2)));
    let serving = tokio::spawn(server.serve_with_incoming(incoming));
    a.transport.book().put(NodeAddress { node: NodeId(2), peer_address, ..NodeAddress::default() }).unwrap();
    a.reach(NodeId(2)).await;
    serving
}

#[tokio::test]
async fn is_understood_when_it_answers() {
    let a = Node::start(1, |_, _| {}).await;
    let serving = earlier_peer_of(&a).await;
    assert_eq!(a.transport.links()[0].clock_offset_ms, None);
    // It would answer this as well, if it got it.
    let failure = a.transport.forward(NodeId(2), vote(7), clock::now() + WAIT_TIMEOUT).await.unwrap_err();
    assert!(!failure.outcome_unknown && !a.transport.supports(NodeId(2), Feature::Forwarding), "{failure}");
    serving.abort();
}

#[tokio::test]
async fn loses_its_streams_and_gets_no_snapshot_once_the_format_is_too_new_for_it() {
    let a = Node::start(1, |_, _| {}).await;
    let serving = earlier_peer_of(&a).await;
    a.transport.set_own_format(dtkv_node_base::disk_format::FORMAT_RULES_IN_ENTRY);
    let is_refused = |failure: Failure| failure.message.contains("does not know data format 4");
    let call = || a.transport.call(NodeId(2), pb::Lane::Append, vote(7));
    eventually("a refusal", || async { call().await.is_err_and(is_refused) }).await;
    let failure = a.transport.send_snapshot(NodeId(2), header(1), iterate(Vec::new())).await.unwrap_err();
    assert!(failure.message.contains("not connected"), "{failure}");
    serving.abort();
}
