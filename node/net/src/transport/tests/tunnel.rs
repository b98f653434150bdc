//! A node that cannot dial its peer.

use super::tls::{Certified, authority};
use super::*;
use dtkv_credentials::issue::Authority;
use dtkv_node_base::config::TlsMode;

/// With a CA, the node requires TLS.
async fn start(id: u64, ca: Option<&Authority>, address: Option<String>) -> Node {
    let change = |identity: &mut Identity, options: &mut TransportOptions| {
        options.silent_pings_max = 200;
        if let Some(address) = address {
            identity.peer_address = address;
        }
    };
    match ca {
        Some(ca) => Certified::start_with(id, TlsMode::Required, ca, (id, "c"), change).await.0,
        None => Node::start(id, change).await,
    }
}

/// The second node advertises `address`, and dials the first.
async fn one_way_pair(address: String, ca: Option<&Authority>) -> (Node, Node) {
    let a = start(1, ca, None).await;
    let b = start(2, ca, Some(address)).await;
    b.knows(&a);
    b.reach(a.id()).await;
    (a, b)
}

#[tokio::test]
async fn all_lanes_and_snapshots_reach_a_peer_that_cannot_be_dialled() {
    reach_through_tunnels(None).await;
}

#[tokio::test]
async fn tunnels_work_between_nodes_that_require_tls() {
    reach_through_tunnels(Some(&authority())).await;
}

async fn reach_through_tunnels(ca: Option<&Authority>) {
    let deaf = bind("127.0.0.1:0").await;
    for address in [free_address(), deaf.local_addr().unwrap()] {
        let (a, b) = one_way_pair(address.to_string(), ca).await;
        a.reach(b.id()).await;
        let mut session = eventually("a session", || ready(a.transport.session(b.id(), GroupId(1), 0))).await;
        session.send(append(5, 2 << 20)).unwrap();
        assert_eq!(next_reply(&mut session).await.unwrap().log_id.unwrap().index, 5);
        b.transport.set_forward_handler(Arc::new(|calls, reply| {
            calls.into_iter().for_each(|call| reply.send(call))
        }));
        let forward = || a.transport.forward(b.id(), pb::Message::default(), clock::now() + WAIT_TIMEOUT);
        eventually("a forwarded call", forward).await;
        a.transport.send_snapshot(b.id(), header(1), iterate(records(5_000))).await.unwrap();
        assert_eq!(b.recorder.received.lock().len(), 5_000);

        let link = a.transport.links().remove(0);
        assert!(!link.connected && link.failure.contains(&address.to_string()), "{link:?}");
        b.stop().await;
        eventually("the end of the tunnel", || ready(!a.transport.is_connected(NodeId(2)))).await;
        a.stop().await;
    }
}

#[tokio::test]
async fn a_tunnel_speaks_only_for_the_node_that_was_dialled() {
    let (a, b) = one_way_pair(free_address().to_string(), None).await;
    let peer = a.transport.0.watch(b.id());
    let tunnel_requester = a.transport.0.tunnel_requester(b.id()).unwrap();
    let mut client = a.transport.0.dial_through(&peer, &tunnel_requester).await.unwrap().client;
    let other = Identity { node: NodeId(3), ..a.transport.identity() };
    let hello = Some(hello::hello(&other, b.id(), pb::Lane::Control));
    let said = futures::stream::iter([pb::Batch { hello, ..pb::Batch::default() }]);
    let refusal = client.exchange(said).await.unwrap_err();
    assert!(refusal.message().contains("n3 uses the tunnel of n1"), "{refusal}");
    assert!(b.transport.book().get(NodeId(3)).is_none());
}

#[tokio::test]
async fn a_tunnel_that_was_not_requested_is_refused() {
    let (a, b) = pair().await;
    a.reach(b.id()).await;
    let refusal = a.transport.0.clone().open_tunnel(b.id()).await.unwrap_err();
    assert!(refusal.text.contains("not waiting for a tunnel"), "{refusal:?}");
}

#[tokio::test]
async fn a_snapshot_takes_a_tunnel_while_the_lanes_keep_their_connections() {
    let firewall = bind("127.0.0.1:0").await;
    let (a, b) = one_way_pair(firewall.local_addr().unwrap().to_string(), None).await;
    let target = b.address.clone();
    let admitting = tokio::spawn(async move {
        while let Ok((mut near, _)) = firewall.accept().await {
            let mut far = tokio::net::TcpStream::connect(&target).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    a.reach(b.id()).await;
    eventually("direct lanes", || ready(a.transport.links()[0].connected)).await;
    admitting.abort();
    admitting.await.unwrap_err();
    a.transport.send_snapshot(b.id(), header(1), iterate(records(50))).await.unwrap();
    assert_eq!(b.recorder.received.lock().len(), 50);
}
