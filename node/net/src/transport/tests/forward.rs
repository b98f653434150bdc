//! The lane for forwarded calls.

use super::*;
use dtkv_node_base::planted::Mistake;
use prost::Message;

type Received = mpsc::UnboundedReceiver<(pb::Message, ReplySender)>;

/// Two nodes, and the calls that the second one has received.
async fn forwarding() -> (Node, Node, Received) {
    let options = |_: &mut Identity, options: &mut TransportOptions| {
        options.queue_bytes_max = 64 << 10;
        options.silent_pings_max = 10_000;
        options.connect_timeout = WAIT_TIMEOUT;
    };
    let a = Node::start(1, options).await;
    let b = Node::start(2, options).await;
    let peer_address = b.address.clone();
    a.transport.book().put(NodeAddress { node: NodeId(2), peer_address, ..NodeAddress::default() }).unwrap();
    let (calls, received) = mpsc::unbounded_channel();
    b.transport.set_forward_handler(Arc::new(move |messages, reply| {
        messages.into_iter().for_each(|message| drop(calls.send((message, reply.clone()))))
    }));
    (a, b, received)
}

fn answer_all(calls: Vec<pb::Message>, reply: ReplySender) {
    calls.into_iter().for_each(|call| reply.send(pb::Message { body: None, ..call }));
}

/// Lets a ping interval pass for the lane, which stalls after three pings.
fn check_for_stall(from: &Node) {
    from.transport.0.check_forwarding(&from.transport.0.watch(NodeId(2)), 3);
}

fn link(from: &Node) -> Arc<Link> {
    from.transport.0.link(NodeId(2), pb::Lane::Forward).unwrap()
}

fn is_jammed(from: &Node) -> bool {
    from.transport.0.watch(NodeId(2)).forward.is_jammed(3)
}

async fn forward(from: &Node) -> Result<pb::Message, Failure> {
    from.transport.forward(NodeId(2), pb::Message::default(), clock::now() + WAIT_TIMEOUT).await
}

#[tokio::test]
async fn forwarded_answers_beyond_the_queue_wait_and_stay_off_the_other_lanes() {
    const CALLS: usize = 8;
    let (a, b, mut received) = forwarding().await;
    let body = Some(Body::ForwardedResponse(vec![7; 1 << 20].into()));
    let answer_all = async {
        let mut calls = Vec::new();
        while calls.len() < CALLS {
            // Probes have no call id.
            calls.extend(received.recv().await.filter(|(message, _)| message.call != 0));
        }
        for (call, reply) in calls {
            reply.send_with_backpressure(pb::Message { body: body.clone(), ..call }).await;
        }
    };
    let (answers, ()) = tokio::join!(futures::future::join_all((0..CALLS).map(|_| forward(&a))), answer_all);
    assert!(answers.into_iter().all(|answer| answer.unwrap().body == body));
    let was_full = |lane| b.transport.0.metrics.lane(lane).dropped.get() > 0;
    assert_eq!([pb::Lane::Forward, pb::Lane::Append, pb::Lane::Control].map(was_full), [true, false, false]);
}

#[tokio::test]
async fn a_forwarded_call_to_a_lost_peer_is_unknown_only_if_it_was_sent() {
    let (a, _b, mut received) = forwarding().await;
    let lose = async {
        received.recv().await.unwrap();
        a.transport.0.watch(NodeId(2)).lose();
        forward(&a).await
    };
    let (sent, later) = tokio::join!(forward(&a), lose);
    let sent = sent.unwrap_err();
    let later = later.unwrap_err();
    assert_eq!(
        (sent.reason, sent.outcome_unknown, later.outcome_unknown),
        (Reason::GroupNotReady, true, false)
    );
}

/// Two nodes that hear each other. The second one answers on the lane until it gets a large message, as if the network
/// dropped that and held up everything behind it. Returns whether a large write finds this out before it is sent.
async fn notices_black_hole() -> bool {
    const INTERVAL: Duration = Duration::from_millis(10);
    let (a, b, mut received) = forwarding().await;
    let answer = async {
        while let Some((call, reply)) = received.recv().await.filter(|(call, _)| !is_large(call)) {
            reply.send(pb::Message { body: None, ..call });
        }
        // Far more intervals than the lane may be silent for.
        for _ in 0..20 {
            check_for_stall(&a);
            tokio::time::sleep(INTERVAL).await;
        }
    };
    let write = async {
        let check = |bytes| a.transport.check_lane(NodeId(2), bytes, clock::now() + WAIT_TIMEOUT);
        check(100).await.unwrap();
        assert!(a.transport.can_forward(NodeId(2)));
        check(2_000).await
    };
    let checked = tokio::select! {
        biased;
        checked = write => checked,
        () = answer => Ok(()),
    };
    drop(b);
    checked.is_err_and(|failure| !failure.outcome_unknown) && !a.transport.can_forward(NodeId(2))
}

#[tokio::test]
async fn a_write_is_not_sent_into_a_lane_that_drops_large_packets() {
    assert!(notices_black_hole().await);
    for mistake in [Mistake::StalledLaneKept, Mistake::LaneNotProbed] {
        let _planted = mistake.plant();
        assert!(!notices_black_hole().await, "{mistake:?}");
    }
}

#[tokio::test]
async fn bulk_data_that_is_lost_asks_for_another_way_and_leaves_the_lane_open() {
    let (a, _b, mut received) = forwarding().await;
    let bulk = a.transport.bulk_forwarder(NodeId(2));
    let stall = async {
        received.recv().await.unwrap();
        // Far more intervals than any of the connections may be silent for.
        (0..20).for_each(|_| check_for_stall(&a));
    };
    let (sent, ()) = tokio::join!(bulk.send(pb::Message::default(), clock::now() + WAIT_TIMEOUT), stall);
    assert_eq!(sent.unwrap_err().reason, Reason::GroupNotReady);
    assert!(!a.transport.can_forward(NodeId(2)));
    assert_eq!(link(&a).stalls(), 0);
}

/// Like [`forwarding`], right after a large call has stalled the lane. It has no new connection yet.
async fn stalled() -> (Node, Node, Received) {
    let (a, b, mut received) = forwarding().await;
    let stall = async {
        received.recv().await.unwrap();
        // The transport's own task also checks the lane, so the number of checks varies.
        while a.transport.can_forward(NodeId(2)) {
            check_for_stall(&a);
        }
    };
    let (checked, ()) =
        tokio::join!(a.transport.check_lane(NodeId(2), 2_000, clock::now() + WAIT_TIMEOUT), stall);
    assert!(checked.is_err() && !a.transport.is_forwarding_jammed(NodeId(2)));
    (a, b, received)
}

#[tokio::test]
async fn a_stall_is_forgiven_once_and_only_after_a_large_call_has_passed() {
    let (a, b, _received) = stalled().await;
    let is_forgiven = || {
        a.transport.forgive_stall(NodeId(2));
        a.transport.can_forward(NodeId(2))
    };
    let check_large = || a.transport.check_lane(NodeId(2), 2_000, clock::now() + WAIT_TIMEOUT);
    b.transport.set_forward_handler(Arc::new(|mut calls: Vec<pb::Message>, reply| {
        calls.retain(|call| !is_large(call));
        answer_all(calls, reply);
    }));
    eventually("a small call passes", || forward(&a)).await;
    assert!(!is_forgiven());

    b.transport.set_forward_handler(Arc::new(answer_all));
    eventually("a large call passes", check_large).await;
    eventually("the stall is forgiven", || ready(is_forgiven())).await;

    b.transport.set_forward_handler(Arc::new(|_, _| {}));
    let stall = async {
        while a.transport.can_forward(NodeId(2)) {
            check_for_stall(&a);
            tokio::task::yield_now().await;
        }
    };
    assert!(!a.transport.has_relapsed(NodeId(2)));
    let (answer, ()) = tokio::join!(forward(&a), stall);
    assert!(answer.is_err() && a.transport.has_relapsed(NodeId(2)));
    b.transport.set_forward_handler(Arc::new(answer_all));
    eventually("a large call passes", check_large).await;
    assert!(!is_forgiven());
}

/// Skips the small probes, which have no call id.
async fn next_call(received: &mut Received) -> (pb::Message, ReplySender) {
    loop {
        let next = tokio::time::timeout(WAIT_TIMEOUT, received.recv()).await.unwrap().unwrap();
        if next.0.call != 0 || is_large(&next.0) {
            return next;
        }
    }
}

fn is_large(message: &pb::Message) -> bool {
    message.encoded_len() >= 1_400
}

/// Checks the lane once. Returns whether that has sent the large probe.
async fn sends_large_probe(from: &Node, received: &mut Received) -> bool {
    from.transport.0.check_forwarding(&from.transport.0.watch(NodeId(2)), 10_000);
    // The probe has a task of its own.
    tokio::task::yield_now().await;
    link(from).send(pb::Message { call: u64::MAX, ..pb::Message::default() }).unwrap();
    is_large(&next_call(received).await.0)
}

#[tokio::test]
async fn the_large_probe_waits_for_calls_but_not_beyond_the_stall() {
    for is_remembered in [true, false] {
        let (a, _b, mut received) = stalled().await;
        let answer_late = async {
            let (call, reply) = next_call(&mut received).await;
            assert!(!sends_large_probe(&a, &mut received).await);
            if !is_remembered {
                link(&a).forget_stalls();
            }
            reply.send(call);
        };
        tokio::join!(forward(&a), answer_late).0.unwrap();
        assert_eq!(sends_large_probe(&a, &mut received).await, is_remembered);
    }
}

#[tokio::test]
async fn a_large_call_ahead_of_the_probe_does_not_keep_the_lane_blocked() {
    let (a, _b, mut received) = stalled().await;
    let large = pb::Message { body: Some(Body::Refused("x".repeat(2_000))), ..pb::Message::default() };
    let stay_silent = async {
        next_call(&mut received).await;
        (0..5).for_each(|_| check_for_stall(&a));
        assert!(a.transport.is_forwarding_jammed(NodeId(2)));
    };
    let (answer, ()) =
        tokio::join!(a.transport.forward(NodeId(2), large, clock::now() + WAIT_TIMEOUT), stay_silent);
    assert_eq!(answer.unwrap_err().reason, Reason::GroupNotReady);
}

#[tokio::test]
async fn only_its_own_answer_shows_that_the_large_probe_has_passed() {
    for is_own in [true, false] {
        let (a, _b, mut received) = stalled().await;
        let link = link(&a);
        let (probe, reply) = next_call(&mut received).await;
        let arrived = clock::now();
        reply
            .send(pb::Message { call: if is_own { probe.call } else { u64::MAX }, ..pb::Message::default() });
        eventually("the answer arrives", || ready(arrived.elapsed() > link.silence())).await;
        (0..5).for_each(|_| check_for_stall(&a));
        assert_eq!(a.transport.is_forwarding_jammed(NodeId(2)), !is_own);
    }
}

/// One large call stalls the lane, and no other one follows. Returns whether the lane then counts as jammed.
async fn is_jammed_after_one_stall() -> bool {
    let (a, b, mut received) = stalled().await;
    eventually("a new connection", || ready(link(&a).is_connected())).await;
    sends_large_probe(&a, &mut received).await;
    (0..5).for_each(|_| check_for_stall(&a));
    // Small calls pass again, which does not end the jam.
    b.transport.set_forward_handler(Arc::new(answer_all));
    eventually("a small call passes", || forward(&a)).await;
    check_for_stall(&a);
    a.transport.is_forwarding_jammed(NodeId(2))
}

#[tokio::test]
async fn a_jam_is_noticed_although_calls_avoid_the_stalled_lane() {
    assert!(is_jammed_after_one_stall().await);
    let _planted = Mistake::StalledLaneNotTried.plant();
    assert!(!is_jammed_after_one_stall().await);
}

#[tokio::test]
async fn the_lane_is_opened_on_a_link_that_has_become_slower_than_the_timeout_for_connections() {
    const TIMEOUT: Duration = Duration::from_millis(300);
    let options = |_: &mut Identity, options: &mut TransportOptions| {
        options.silent_pings_max = 10_000;
        options.connect_timeout = TIMEOUT;
    };
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer_address = link.local_addr().unwrap().to_string();
    // Its hello must not lead around the link.
    let behind_link = |identity: &mut Identity, transport: &mut TransportOptions| {
        options(identity, transport);
        identity.peer_address.clone_from(&peer_address);
    };
    let a = Node::start(1, options).await;
    let b = Node::start(2, behind_link).await;
    b.transport.set_forward_handler(Arc::new(answer_all));
    a.transport.book().put(NodeAddress { node: NodeId(2), peer_address, ..NodeAddress::default() }).unwrap();
    let delay = std::cell::Cell::new(Duration::ZERO);
    let relay = async {
        while let Ok((mut from, _)) = link.accept().await {
            let delay = delay.get();
            let address = b.address.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                tokio::io::copy_bidirectional(&mut from, &mut tokio::net::TcpStream::connect(address).await?)
                    .await
            });
        }
    };
    let calls = async {
        eventually("the peer answers", || a.transport.probe(NodeId(2), WAIT_TIMEOUT)).await;
        delay.set(TIMEOUT * 3 / 2);
        assert!(forward(&a).await.is_err() && a.transport.is_forwarding_jammed(NodeId(2)));
        eventually("a forwarded call arrives", || forward(&a)).await;
        assert!(!a.transport.is_forwarding_jammed(NodeId(2)));
    };
    tokio::select! {
        () = relay => panic!("the link has failed"),
        () = calls => {}
    }
}

#[tokio::test]
async fn a_jam_ends_with_the_answer_to_a_probe() {
    let (a, _b, mut received) = forwarding().await;
    let looks_jammed = || {
        check_for_stall(&a);
        is_jammed(&a)
    };
    let calls = async {
        loop {
            let _ = forward(&a).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let jam = async {
        eventually("the lane is jammed", || ready(looks_jammed())).await;
        let link = link(&a);
        let jammed_at = clock::now();
        let is_answered = || {
            while let Ok((probe, reply)) = received.try_recv() {
                if probe.call == 0 {
                    reply.send(pb::Message { body: None, ..probe });
                }
            }
            ready(jammed_at.elapsed() > link.silence())
        };
        eventually("a probe is answered", is_answered).await;
        assert!(!looks_jammed());
    };
    tokio::select! {
        () = jam => {}
        _ = calls => {}
    }
}

#[tokio::test]
async fn a_lane_on_which_a_call_waits_for_long_is_kept_while_it_answers_probes() {
    let (a, _b, mut received) = forwarding().await;
    let answer_late = async {
        let (call, reply) = received.recv().await.unwrap();
        for _ in 0..10 {
            check_for_stall(&a);
            check_for_stall(&a);
            let (probe, _) = received.recv().await.unwrap();
            reply.send(pb::Message { body: None, ..probe });
            // Its answer follows that to the probe.
            let (_, ()) = tokio::join!(forward(&a), async {
                loop {
                    let (next, _) = received.recv().await.unwrap();
                    if next.call != 0 {
                        return reply.send(next);
                    }
                }
            });
        }
        reply.send(call);
    };
    let (answer, ()) = tokio::join!(forward(&a), answer_late);
    assert!(answer.is_ok() && a.transport.can_forward(NodeId(2)));
}
