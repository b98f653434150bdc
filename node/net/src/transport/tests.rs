//! Transports over real sockets on loopback.

mod clones;
mod earlier_release;
mod forward;
mod links;
mod narrow;
mod tls;
mod tunnel;

use super::dial::dial;
use super::*;
use dtkv_checker::ports::free_address;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::snapshot_chunk::Part;
use futures::FutureExt;
use std::future::{poll_fn, ready};
use std::task::Poll;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

#[derive(Debug, PartialEq)]
enum Event {
    Lost(NodeId),
    Address(NodeId),
    SinkDropped,
}

/// Answers votes and appends, and keeps all other messages.
struct Recorder {
    messages: mpsc::UnboundedSender<(NodeId, pb::Message)>,
    events: mpsc::UnboundedSender<Event>,
    received: Mutex<Vec<(Bytes, Bytes)>>,
    /// Answers to append requests wait for a permit.
    gate: Arc<Semaphore>,
    /// Snapshots wait for a permit before their first record.
    snapshot_gate: Arc<Semaphore>,
    itself: std::sync::Weak<Recorder>,
}

impl Recorder {
    fn answer_append(&self, append: &pb::AppendRequest, message: &pb::Message, reply: &ReplySender) {
        let accepted = pb::AppendReply { log_id: append.prev_log_id, ..Default::default() };
        let answer = pb::Message { body: Some(Body::AppendReply(accepted)), ..message.clone() };
        if let Ok(permit) = self.gate.try_acquire() {
            permit.forget();
            return reply.send(answer);
        }
        let gate = self.gate.clone();
        let reply = reply.clone();
        tokio::spawn(async move {
            gate.acquire().await.unwrap().forget();
            reply.send(answer);
        });
    }
}

impl Inbound for Recorder {
    fn message(&self, from: NodeId, message: pb::Message, reply: ReplySender) {
        let respond = |body| reply.send(pb::Message { body: Some(body), ..message.clone() });
        match &message.body {
            Some(Body::Append(append)) => self.answer_append(append, &message, &reply),
            Some(Body::Vote(vote)) => {
                respond(Body::VoteReply(pb::VoteReply { vote: vote.vote, ..Default::default() }));
            }
            Some(Body::Transfer(_)) => respond(Body::Refused("not today".into())),
            _ => {}
        }
        let _ = self.messages.send((from, message));
    }

    fn snapshot(
        &self,
        _from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        let recorder = self.itself.upgrade().unwrap();
        let gate = self.snapshot_gate.clone();
        async move {
            if header.group_id == 404 {
                return Err(Failure::group_not_found(GroupId(404)));
            }
            gate.acquire().await.unwrap().forget();
            Ok(Box::new(Sink { recorder, vote: header.vote, finished: false }) as Box<dyn SnapshotSink>)
        }
        .boxed()
    }

    fn peer_lost(&self, peer: NodeId) {
        let _ = self.events.send(Event::Lost(peer));
    }

    fn address_changed(&self, node: NodeAddress) {
        let _ = self.events.send(Event::Address(node.node));
    }
}

struct Sink {
    recorder: Arc<Recorder>,
    vote: Option<pb::Vote>,
    finished: bool,
}

impl SnapshotSink for Sink {
    fn records(&mut self, chunk: Bytes) -> BoxFuture<'_, Result<(), Failure>> {
        self.recorder.received.lock().extend(unpack_records(chunk).unwrap());
        async { Ok(()) }.boxed()
    }

    fn finish(
        mut self: Box<Self>,
        _end: pb::SnapshotEnd,
    ) -> BoxFuture<'static, Result<pb::SnapshotReply, Failure>> {
        self.finished = true;
        let vote = self.vote.take();
        async move { Ok(pb::SnapshotReply { vote }) }.boxed()
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        if !self.finished {
            let _ = self.recorder.events.send(Event::SinkDropped);
        }
    }
}

struct Node {
    transport: Transport,
    address: String,
    recorder: Arc<Recorder>,
    messages: mpsc::UnboundedReceiver<(NodeId, pb::Message)>,
    events: mpsc::UnboundedReceiver<Event>,
    serving: JoinHandle<()>,
}

impl Node {
    async fn start(id: u64, change: impl FnOnce(&mut Identity, &mut TransportOptions)) -> Node {
        Node::start_at(id, &free_address().to_string(), change).await
    }

    async fn start_at(
        id: u64,
        address: &str,
        change: impl FnOnce(&mut Identity, &mut TransportOptions),
    ) -> Node {
        let listener = bind(address).await;
        let address = listener.local_addr().unwrap().to_string();
        let mut identity = Identity {
            cluster_id: "c".into(),
            node: NodeId(id),
            incarnation: format!("i{id}"),
            peer_address: address.clone(),
            client_address: String::new(),
        };
        let mut options = TransportOptions { ping_interval: Duration::from_millis(50), ..Default::default() };
        change(&mut identity, &mut options);
        let metrics = TransportMetrics::register(&prometheus::Registry::new());
        let transport = Transport::new(identity, options, AddressBook::default(), metrics);
        let (to_messages, messages) = mpsc::unbounded_channel();
        let (to_events, events) = mpsc::unbounded_channel();
        let recorder = Arc::new_cyclic(|itself| Recorder {
            messages: to_messages,
            events: to_events,
            received: Mutex::default(),
            gate: Arc::new(Semaphore::new(1_000_000)),
            snapshot_gate: Arc::new(Semaphore::new(1000)),
            itself: itself.clone(),
        });
        transport.set_inbound(recorder.clone());
        let server = transport.clone();
        let serving = tokio::spawn(async move { server.serve(listener).await.unwrap() });
        Node { transport, address, recorder, messages, events, serving }
    }

    fn id(&self) -> NodeId {
        self.transport.identity().node
    }

    fn knows(&self, other: &Node) {
        let entry =
            NodeAddress { node: other.id(), peer_address: other.address.clone(), ..NodeAddress::default() };
        self.transport.book().put(entry).unwrap();
    }

    async fn stop(self) -> String {
        self.transport.shutdown().await;
        self.serving.await.unwrap();
        self.address
    }

    async fn next_message(&mut self) -> pb::Message {
        tokio::time::timeout(WAIT_TIMEOUT, self.messages.recv()).await.unwrap().unwrap().1
    }

    async fn expect_event(&mut self, event: Event) {
        let seen = async { while self.events.recv().await.unwrap() != event {} };
        tokio::time::timeout(WAIT_TIMEOUT, seen).await.unwrap_or_else(|_| panic!("no {event:?}"));
    }

    /// Sends requests until one is answered.
    async fn reach(&self, to: NodeId) {
        eventually("an answer", || self.ask(to)).await;
    }

    /// The other lane must reconnect as soon as the peer is heard on this one, so this does not wait long. It counts
    /// attempts rather than time, because the machine may pause the test.
    async fn open_session(&self, to: NodeId) -> Session {
        for _ in 0..100 {
            if let Ok(session) = self.transport.session(to, GroupId(1), 0) {
                return session;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self.transport.session(to, GroupId(1), 0).unwrap()
    }

    async fn ask(&self, to: NodeId) -> Result<pb::Message, Failure> {
        self.transport.call_within(WAIT_TIMEOUT, to, pb::Lane::Control, vote(7)).await
    }
}

async fn bind(address: &str) -> TcpListener {
    eventually(address, || TcpListener::bind(address)).await
}

/// Two nodes that know each other.
async fn pair() -> (Node, Node) {
    let a = Node::start(1, |_, _| {}).await;
    let b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    (a, b)
}

fn vote(term: u64) -> pb::Message {
    let vote = Some(pb::Vote { term, ..Default::default() });
    let body = Some(Body::Vote(pb::VoteRequest { vote, ..Default::default() }));
    pb::Message { group_id: 1, body, ..Default::default() }
}

fn append(index: u64, bytes: usize) -> pb::AppendRequest {
    let ops = Bytes::from(vec![0; bytes]);
    let commands = pb::Commands { ops, ..Default::default() };
    let payload = Some(pb::entry::Payload::Commands(commands));
    pb::AppendRequest {
        prev_log_id: Some(pb::LogId { term: 1, index }),
        entries: vec![pb::Entry { log_id: None, payload }],
        ..Default::default()
    }
}

fn park(group: u32, index: u64) -> pb::Message {
    let log_id = Some(pb::LogId { term: 1, index });
    let body = Some(Body::Park(pb::Park { vote: None, log_id }));
    pb::Message { group_id: group, body, ..Default::default() }
}

async fn next_reply(session: &mut Session) -> Result<pb::AppendReply, Failure> {
    tokio::time::timeout(WAIT_TIMEOUT, poll_fn(|cx| session.poll_reply(cx))).await.unwrap()
}

type Record = (Box<[u8]>, Box<[u8]>);

fn records(count: usize) -> Vec<Record> {
    let record = |i: usize| (format!("key{i:06}").into_bytes().into(), vec![i as u8; 100].into());
    (0..count).map(record).collect()
}

fn iterate(records: Vec<Record>) -> Records {
    Box::new(records.into_iter().map(Ok))
}

fn header(group: u32) -> pb::SnapshotHeader {
    let vote = Some(pb::Vote { term: 3, ..Default::default() });
    pb::SnapshotHeader { group_id: group, vote, ..Default::default() }
}

#[tokio::test]
async fn messages_of_many_groups_keep_their_order_and_share_batches() {
    let no_pings = |_: &mut Identity, options: &mut TransportOptions| options.ping_interval = WAIT_TIMEOUT;
    let a = Node::start(1, no_pings).await;
    let mut b = Node::start(2, no_pings).await;
    a.knows(&b);
    a.reach(NodeId(2)).await;
    b.next_message().await;
    let before = a.transport.0.metrics.sent(pb::Lane::Append);
    for index in 0..20_000 {
        a.transport.send(NodeId(2), pb::Lane::Append, park(index % 256, index.into())).unwrap();
    }
    for index in 0..20_000 {
        let Some(Body::Park(park)) = b.next_message().await.body else { panic!() };
        assert_eq!(park.log_id.unwrap().index, index);
    }
    let after = a.transport.0.metrics.sent(pb::Lane::Append);
    assert_eq!(after.0 - before.0, 20_000);
    // With a single thread, everything is queued before the stream's task runs.
    assert_eq!(after.1 - before.1, 20_000_u64.div_ceil(1024));
}

#[tokio::test]
async fn calls_are_answered_refused_or_time_out() {
    let (a, b) = pair().await;
    let answer = a.ask(NodeId(2)).await.unwrap();
    assert!(matches!(answer.body, Some(Body::VoteReply(reply)) if reply.vote.unwrap().term == 7));
    let transfer = pb::Message { body: Some(Body::Transfer(Default::default())), ..Default::default() };
    let refused = a.transport.call(NodeId(2), pb::Lane::Control, transfer).await.unwrap_err();
    assert!(refused.message.contains("not today") && !refused.outcome_unknown, "{refused}");
    let short = Duration::from_millis(50);
    let silent = a.transport.call_within(short, NodeId(2), pb::Lane::Control, park(1, 1)).await.unwrap_err();
    assert!(silent.reason == Reason::Timeout && silent.outcome_unknown, "{silent}");
    let stranger = a.transport.call(NodeId(9), pb::Lane::Control, vote(1)).await.unwrap_err();
    assert!(stranger.message.contains("address book") && !stranger.outcome_unknown, "{stranger}");
    assert!(a.transport.is_connected(NodeId(2)) && a.transport.last_contact(NodeId(2)).is_some());
    a.transport.probe(NodeId(2), WAIT_TIMEOUT).await.unwrap();
    b.stop().await;
    a.transport.probe(NodeId(2), WAIT_TIMEOUT).await.unwrap_err();
    a.stop().await;
}

#[tokio::test]
async fn a_session_pipelines_up_to_its_bound_and_answers_in_order() {
    let a = Node::start(1, |_, options| options.session_requests_max = 4).await;
    let b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    let gate = b.recorder.gate.clone();
    gate.forget_permits(usize::MAX);
    let mut session = a.transport.session(NodeId(2), GroupId(1), 0).unwrap();
    for index in 0..4 {
        assert!(poll_fn(|cx| Poll::Ready(session.poll_capacity(cx))).await.is_ready());
        session.send(append(index, 10)).unwrap();
    }
    assert!(poll_fn(|cx| Poll::Ready(session.poll_capacity(cx))).await.is_pending());
    gate.add_permits(4);
    for index in 0..4 {
        assert_eq!(next_reply(&mut session).await.unwrap().log_id.unwrap().index, index);
    }
    assert_eq!(session.in_flight(), 0);
}

#[tokio::test]
async fn the_budget_of_a_peer_bounds_all_its_sessions() {
    let a = Node::start(1, |_, options| options.append_bytes_max = 10_000).await;
    let mut b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    b.recorder.gate.forget_permits(usize::MAX);
    let mut first = a.transport.session(NodeId(2), GroupId(1), 0).unwrap();
    let mut second = a.transport.session(NodeId(2), GroupId(2), 0).unwrap();
    first.send(append(1, 20_000)).unwrap();
    assert!(poll_fn(|cx| second.poll_capacity(cx)).now_or_never().is_none());
    let waiting = tokio::spawn(async move {
        poll_fn(|cx| second.poll_capacity(cx)).await;
        second.send(append(1, 10)).unwrap();
        next_reply(&mut second).await.unwrap()
    });
    // Only the answer returns the bytes, not their arrival.
    b.next_message().await;
    let third = a.transport.session(NodeId(2), GroupId(3), 0).unwrap();
    assert!(poll_fn(|cx| third.poll_capacity(cx)).now_or_never().is_none());
    b.recorder.gate.add_permits(10);
    next_reply(&mut first).await.unwrap();
    waiting.await.unwrap();
}

#[tokio::test]
async fn a_stopped_peer_fails_everything_at_once_and_is_found_again() {
    let (mut a, mut b) = pair().await;
    a.reach(NodeId(2)).await;
    b.recorder.gate.forget_permits(usize::MAX);
    let mut session = a.transport.session(NodeId(2), GroupId(1), 0).unwrap();
    session.send(append(1, 10)).unwrap();
    let asking = a.transport.call_within(WAIT_TIMEOUT, NodeId(2), pb::Lane::Control, park(1, 1));
    let asking = tokio::spawn(asking);
    while !matches!(b.next_message().await.body, Some(Body::Park(_))) {}
    let address = b.stop().await;
    assert!(next_reply(&mut session).await.unwrap_err().outcome_unknown);
    assert!(asking.await.unwrap().unwrap_err().outcome_unknown);
    a.expect_event(Event::Lost(NodeId(2))).await;
    assert!(!a.transport.can_forward(NodeId(2)));
    let asking = a.transport.call_within(10 * WAIT_TIMEOUT, NodeId(2), pb::Lane::Control, vote(7));
    let down =
        tokio::time::timeout(WAIT_TIMEOUT, asking).await.expect("it fails before its timeout").unwrap_err();
    assert!(!down.outcome_unknown && down.reason != Reason::Timeout, "{down}");
    let _b = Node::start_at(2, &address, |_, _| {}).await;
    a.reach(NodeId(2)).await;
    assert!(a.transport.can_forward(NodeId(2)));
    let mut session = a.open_session(NodeId(2)).await;
    session.send(append(5, 10)).unwrap();
    assert_eq!(next_reply(&mut session).await.unwrap().log_id.unwrap().index, 5);
}

#[tokio::test]
async fn a_new_address_is_followed_and_a_tombstone_cuts() {
    let (a, b) = pair().await;
    a.reach(NodeId(2)).await;
    b.stop().await;
    let moved = Node::start(2, |_, _| {}).await;
    a.knows(&moved);
    a.reach(NodeId(2)).await;
    a.transport.book().tombstone(NodeId(2));
    let is_removed = |failure: Failure| failure.message.contains("removed");
    eventually("a refusal", || async { a.ask(NodeId(2)).await.is_err_and(is_removed) }).await;
}

#[tokio::test]
async fn a_peer_learns_who_knocks_and_can_answer_its_calls() {
    let (a, mut b) = pair().await;
    a.reach(NodeId(2)).await;
    b.expect_event(Event::Address(NodeId(1))).await;
    let learned = b.transport.book().get(NodeId(1)).unwrap();
    assert_eq!((learned.peer_address, learned.incarnation.as_str()), (a.address.clone(), "i1"));
    b.reach(NodeId(1)).await;
}

async fn refusal(change: impl FnOnce(&mut Identity), prepare: impl FnOnce(&Node)) -> (String, Node) {
    let a = Node::start(1, |identity, _| change(identity)).await;
    let b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    prepare(&b);
    let message = eventually("a refusal that names the address", || async {
        let message = a.ask(NodeId(2)).await.unwrap_err().message;
        if message.contains("127.0.0.1") { Ok(message) } else { Err(message) }
    })
    .await;
    (message, b)
}

#[tokio::test]
async fn strangers_are_refused_with_advice() {
    let (message, b) = refusal(|me| me.cluster_id = "other".into(), |_| {}).await;
    assert!(message.contains("belongs to cluster \"other\""), "{message}");
    assert!(b.transport.0.metrics.refused_hello_count("cluster") > 0);
    let reborn = |b: &Node| {
        let known = NodeAddress { node: NodeId(1), incarnation: "old".into(), ..NodeAddress::default() };
        b.transport.book().put(known).unwrap();
    };
    let (message, _b) = refusal(|_| {}, reborn).await;
    assert!(message.contains("under a new id"), "{message}");
    let (message, _b) = refusal(|_| {}, |b| drop(b.transport.book().tombstone(NodeId(1)))).await;
    assert!(message.contains("permanently removed from the cluster"), "{message}");
}

#[tokio::test]
async fn a_node_that_answers_for_another_is_refused() {
    let (a, b) = pair().await;
    let wrong = NodeAddress { node: NodeId(3), peer_address: b.address.clone(), ..NodeAddress::default() };
    a.transport.book().put(wrong).unwrap();
    let failure = a.ask(NodeId(3)).await.unwrap_err();
    assert!(failure.message.contains("this is n2, not n3"), "{failure}");
}

#[tokio::test]
async fn a_node_without_a_cluster_speaks_only_after_joining() {
    let a = Node::start(1, |me, _| me.cluster_id.clear()).await;
    let b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    let failure = a.ask(NodeId(2)).await.unwrap_err();
    assert!(failure.message.contains("not joined a cluster"), "{failure}");
    a.transport.set_cluster_id("c");
    a.reach(NodeId(2)).await;
}

#[tokio::test]
async fn a_full_queue_refuses_and_says_so() {
    let deaf = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let a = Node::start(1, |_, options| {
        options.queue_bytes_max = 10_000;
        options.connect_timeout = WAIT_TIMEOUT;
    })
    .await;
    let address = deaf.local_addr().unwrap().to_string();
    let entry = NodeAddress { node: NodeId(2), peer_address: address, ..NodeAddress::default() };
    a.transport.book().put(entry).unwrap();
    let failure = (0..10_000)
        .find_map(|index| a.transport.send(NodeId(2), pb::Lane::Control, park(1, index)).err())
        .unwrap();
    assert_eq!(failure.reason, Reason::Overloaded);
    a.transport.shutdown().await;
    assert_eq!(a.transport.0.metrics.lane(pb::Lane::Control).queue_bytes.get(), 0);
}

#[tokio::test]
async fn a_snapshot_arrives_whole() {
    let (a, b) = pair().await;
    let sent = records(20_000);
    let reply = a.transport.send_snapshot(NodeId(2), header(1), iterate(sent.clone())).await.unwrap();
    assert_eq!(reply.vote.unwrap().term, 3);
    let received = b.recorder.received.lock();
    assert_eq!(received.len(), sent.len());
    assert!(received.iter().zip(&sent).all(|(got, sent)| got.0[..] == *sent.0 && got.1[..] == *sent.1));
    assert!(!a.transport.is_sending_snapshot(NodeId(2), GroupId(1)));
}

#[tokio::test]
async fn a_snapshot_that_cannot_be_read_or_is_refused_fails_and_leaves_nothing() {
    let (a, mut b) = pair().await;
    let broken = records(10_000).into_iter().map(Ok).chain([Err(std::io::Error::other("disk"))]);
    let failure = a.transport.send_snapshot(NodeId(2), header(1), Box::new(broken)).await.unwrap_err();
    assert!(failure.message.contains("disk"), "{failure}");
    b.expect_event(Event::SinkDropped).await;
    let failure = a.transport.send_snapshot(NodeId(2), header(404), iterate(records(1))).await.unwrap_err();
    assert!(failure.message.contains("no replica"), "{failure}");
}

#[tokio::test]
async fn a_cancelled_snapshot_leaves_nothing() {
    let a = Node::start(1, |_, options| options.snapshot_bytes_per_second = 1_000_000).await;
    let mut b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    let sending = a.transport.send_snapshot(NodeId(2), header(1), iterate(records(100_000)));
    tokio::select! {
        sent = sending => panic!("the snapshot has ended: {sent:?}"),
        () = eventually("the first records", || ready(!b.recorder.received.lock().is_empty())) => {}
    }
    b.expect_event(Event::SinkDropped).await;
    assert!(!a.transport.is_sending_snapshot(NodeId(2), GroupId(1)));
}

#[tokio::test]
async fn each_attempt_of_a_snapshot_counts_its_bytes_from_zero() {
    let a = Node::start(1, |_, options| options.snapshot_bytes_per_second = 1_000_000).await;
    let mut b = Node::start(2, |_, _| {}).await;
    a.knows(&b);
    let sent_bytes = || a.transport.snapshot_sent_bytes(NodeId(2), GroupId(1));
    for _ in 0..2 {
        assert_eq!(sent_bytes(), None);
        // No record is read until the test has seen the empty count.
        let (release, held) = std::sync::mpsc::channel::<()>();
        let gate = std::iter::from_fn(move || held.recv().ok().and(None));
        let gated = Box::new(gate.chain(iterate(records(100_000))));
        let observe = async {
            eventually("the header", || ready(sent_bytes() == Some(0))).await;
            drop(release);
            eventually("records", || ready(sent_bytes() > Some(0) && !b.recorder.received.lock().is_empty()))
                .await;
        };
        tokio::select! {
            sent = a.transport.send_snapshot(NodeId(2), header(1), gated) => panic!("the snapshot has ended: {sent:?}"),
            () = observe => {}
        }
        b.expect_event(Event::SinkDropped).await;
        b.recorder.received.lock().clear();
    }
}

#[tokio::test]
async fn too_many_incoming_snapshots_are_refused_for_now() {
    second_snapshot_is_refused_for_now(1, 1, Limit::SnapshotsIncoming, [0, 1]).await;
}

#[tokio::test]
async fn too_many_outgoing_snapshots_are_refused_for_now() {
    second_snapshot_is_refused_for_now(0, 2, Limit::SnapshotsOutgoing, [1, 0]).await;
}

/// `counts` has the refusals that the sender and the receiver should count.
async fn second_snapshot_is_refused_for_now(
    extra_max: usize,
    incoming_max: usize,
    limit: Limit,
    counts: [u64; 2],
) {
    let a = Node::start(1, |_, options| options.extra_snapshots_max = extra_max).await;
    let b = Node::start(2, |_, options| options.snapshots_incoming_max = incoming_max).await;
    a.knows(&b);
    b.recorder.snapshot_gate.forget_permits(usize::MAX);
    let first = tokio::spawn(a.transport.send_snapshot(NodeId(2), header(1), iterate(records(10))));
    eventually("the first snapshot", || ready(b.transport.is_receiving_snapshots())).await;
    let failure = a.transport.send_snapshot(NodeId(2), header(2), iterate(records(10))).await.unwrap_err();
    assert!(failure.reason == Reason::Overloaded && failure.retry_after_ms.is_some(), "{failure}");
    assert!(failure.message.contains(limit.name()) && failure.limit.is_none(), "{failure:?}");
    let count = |node: &Node| node.transport.0.metrics.overloaded.with_label_values(&[limit.name()]).get();
    assert_eq!([count(&a), count(&b)], counts);
    b.recorder.snapshot_gate.add_permits(2);
    a.transport.snapshot_backoff(NodeId(2)).await;
    first.await.unwrap().unwrap();
    a.transport.send_snapshot(NodeId(2), header(2), iterate(records(10))).await.unwrap();
}

#[tokio::test]
async fn a_damaged_snapshot_is_never_finished() {
    let (a, mut b) = pair().await;
    let records = Bytes::from_static(&[1, 0, 0, 0, 1, 0, 0, 0, b'k', b'v']);
    let good = pb::SnapshotEnd { records: 1, crc32c: crc32c::crc32c(&records) };
    let flipped = pb::SnapshotEnd { crc32c: good.crc32c ^ 1, ..good };
    let missing = pb::SnapshotEnd { records: 2, ..good };
    let mut client = dial(a.transport.options(), b.id(), &b.address, WAIT_TIMEOUT).await.unwrap().client;
    for end in [Some(flipped), Some(missing), None] {
        let hello = Some(hello::hello(&a.transport.identity(), NodeId(2), pb::Lane::Control));
        let head = pb::SnapshotHeader { hello, ..header(1) };
        let parts = [Some(Part::Header(head)), Some(Part::Records(records.clone())), end.map(Part::End)];
        let chunks = parts.into_iter().flatten().map(|part| pb::SnapshotChunk { part: Some(part) });
        let status = client.snapshot(futures::stream::iter(chunks.collect::<Vec<_>>())).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::DataLoss, "{status}");
        b.expect_event(Event::SinkDropped).await;
    }
}
