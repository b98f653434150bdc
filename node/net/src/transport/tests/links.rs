//! Tests the health report of links.

use super::*;
use dtkv_node_base::planted::Mistake;

#[tokio::test]
async fn a_quiet_link_has_no_answer_overdue_and_a_broken_one_says_why() {
    let (a, b) = pair().await;
    a.reach(b.id()).await;
    let link = || a.transport.links().remove(0);
    let append = a.transport.0.watch(b.id()).append.clone();
    eventually("a lane for entries", || ready(append.is_connected())).await;
    // Without pings, the silence of the append lane would only grow.
    let mut before = Duration::ZERO;
    eventually("a pong", || {
        let has_shrunk = append.silence() + Duration::from_millis(25) < before;
        before = append.silence();
        ready(has_shrunk && link().connected)
    })
    .await;

    eventually("a clock offset", || ready(link().clock_offset_ms == Some(0))).await;
    assert_eq!(link().lookup_problem, "");

    let address = b.stop().await;
    eventually("a broken link", || ready(link().failure.contains(&address) && !link().connected)).await;
    eventually("the expiry of the offset", || ready(link().clock_offset_ms.is_none())).await;
    a.stop().await;
}

/// Passes connections on to `target`, until the returned token freezes those that are open.
pub(super) async fn proxy(target: String) -> (String, CancellationToken) {
    let listener = bind("127.0.0.1:0").await;
    let address = listener.local_addr().unwrap().to_string();
    let freeze = CancellationToken::new();
    let frozen = freeze.clone();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let Ok(mut far) = tokio::net::TcpStream::connect(&target).await else { continue };
            let frozen = if frozen.is_cancelled() { CancellationToken::new() } else { frozen.clone() };
            tokio::spawn(async move {
                if frozen
                    .run_until_cancelled(tokio::io::copy_bidirectional(&mut near, &mut far))
                    .await
                    .is_none()
                {
                    std::future::pending::<()>().await;
                }
            });
        }
    });
    (address, freeze)
}

/// Whether entries pass again within this time after the connections have gone silent. The control lane is replaced at
/// once, so the peer is heard all the time.
async fn recovers_within(time_limit: Duration) -> bool {
    let no_keep_alive = |_: &mut Identity, options: &mut TransportOptions| {
        options.keep_alive_interval = 2 * WAIT_TIMEOUT;
        options.silent_pings_max = 20;
    };
    let a = Node::start(1, no_keep_alive).await;
    let mut b = Node::start(2, no_keep_alive).await;
    let freeze;
    (b.address, freeze) = proxy(b.address.clone()).await;
    a.knows(&b);
    a.reach(b.id()).await;
    let peer = a.transport.0.watch(b.id());
    eventually("a lane for entries", || ready(peer.append.is_connected())).await;
    freeze.cancel();
    peer.control.cut();
    let ping =
        || a.transport.call_within(Duration::from_millis(200), b.id(), pb::Lane::Append, peer_stream::ping());
    tokio::time::timeout(time_limit, eventually("a pong", ping)).await.is_ok()
}

#[tokio::test]
async fn a_silent_connection_for_entries_is_replaced() {
    assert!(recovers_within(WAIT_TIMEOUT).await);
    let _planted = Mistake::SilentAppendLaneKept.plant();
    assert!(!recovers_within(Duration::from_secs(4)).await);
}

/// Only roll calls may depose a silent leader, because they wait for the shortest election timeout.
#[tokio::test]
async fn a_silent_peer_gets_no_calls_but_is_not_reported_as_ended() {
    let mut a = Node::start(1, |_, _| {}).await;
    let deaf = bind("127.0.0.1:0").await;
    let peer_address = deaf.local_addr().unwrap().to_string();
    a.transport.book().put(NodeAddress { node: NodeId(2), peer_address, ..NodeAddress::default() }).unwrap();
    a.transport.0.watch(NodeId(2));
    eventually("the peer is lost", || ready(!a.transport.can_forward(NodeId(2)))).await;
    assert!(a.events.is_empty());
    drop(deaf);
    a.expect_event(Event::Lost(NodeId(2))).await;
}

#[tokio::test]
async fn a_lane_gets_a_ping_only_after_an_interval_without_an_answer() {
    let no_looks = |_: &mut Identity, options: &mut TransportOptions| options.ping_interval = WAIT_TIMEOUT;
    let a = Node::start(1, no_looks).await;
    let b = Node::start(2, no_looks).await;
    a.knows(&b);
    let control = a.transport.0.watch(b.id()).control.clone();
    // Each end asks for the other's clock when its lane opens.
    let has_offset = |node: &Node| node.transport.links().iter().any(|link| link.clock_offset_ms.is_some());
    eventually("both clock offsets", || ready(has_offset(&a) && has_offset(&b))).await;
    let sent = || a.transport.0.metrics.sent(pb::Lane::Control).0;
    for (quiet_looks, messages) in [(0, 1), (0, 1), (2, 3)] {
        a.reach(b.id()).await;
        let before = sent();
        (0..=quiet_looks).for_each(|_| assert!(!control.check_for_stall(2)));
        a.reach(b.id()).await;
        assert_eq!(sent() - before, messages);
    }
    assert_eq!([(); 4].map(|()| control.check_for_stall(2)), [false, false, false, true]);
}
