//! The lane for forwarded calls.

use super::*;

/// Two nodes, and the calls that the second one has received.
async fn forwarding() -> (Node, Node, mpsc::UnboundedReceiver<(pb::Message, ReplySender)>) {
    let options = |_: &mut Identity, options: &mut TransportOptions| {
        (options.queue_bytes_max, options.silent_pings_max, options.connect_timeout) =
            (64 << 10, 10_000, PATIENCE);
    };
    let (a, b) = (Node::start(1, options).await, Node::start(2, options).await);
    let peer_address = b.address.clone();
    a.transport.book().put(NodeAddress { node: NodeId(2), peer_address, ..NodeAddress::default() }).unwrap();
    let (calls, received) = mpsc::unbounded_channel();
    b.transport.set_forward_handler(Arc::new(move |message, reply| drop(calls.send((message, reply)))));
    (a, b, received)
}

async fn forward(from: &Node) -> Result<pb::Message, Failure> {
    from.transport.forward(NodeId(2), pb::Message::default(), clock::now() + PATIENCE).await
}

#[tokio::test]
async fn forwarded_answers_beyond_the_queue_wait_and_stay_off_the_other_lanes() {
    const CALLS: usize = 8;
    let (a, b, mut received) = forwarding().await;
    let body = Some(Body::ForwardedResponse(vec![7; 1 << 20].into()));
    let answer_all = async {
        let mut calls = Vec::new();
        while calls.len() < CALLS {
            calls.push(received.recv().await.unwrap());
        }
        for (call, reply) in calls {
            reply.send_when_room(pb::Message { body: body.clone(), ..call }).await;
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
        a.transport.0.lose(NodeId(2));
        forward(&a).await
    };
    let (sent, later) = tokio::join!(forward(&a), lose);
    let (sent, later) = (sent.unwrap_err(), later.unwrap_err());
    assert_eq!(
        (sent.reason, sent.outcome_unknown, later.outcome_unknown),
        (Reason::GroupNotReady, true, false)
    );
}
