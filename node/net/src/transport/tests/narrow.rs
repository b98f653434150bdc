//! Tests slow links, on which one message takes longer than a lane may be silent.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// Takes more than 3 s on the link, and fits into the buffers of the kernel.
const LARGE_BYTES: usize = 1_300_000;

/// Carries 400 kB/s.
async fn trickle(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
    let mut buffer = vec![0; 8_000];
    while let bytes @ 1.. = from.read(&mut buffer).await? {
        to.write_all(&buffer[..bytes]).await?;
        tokio::time::sleep(Duration::from_micros(bytes as u64 * 5 / 2)).await;
    }
    Ok(())
}

/// Two nodes whose connections end after 2 s of silence. The first one reaches the second over a narrow link.
async fn narrow_pair() -> (Node, Node) {
    let link = bind("127.0.0.1:0").await;
    let peer_address = link.local_addr().unwrap().to_string();
    let impatient = |options: &mut TransportOptions| {
        options.silent_pings_max = 20;
        options.keep_alive_interval = Duration::from_secs(1);
    };
    let a = Node::start(1, |_, options| impatient(options)).await;
    let b = Node::start(2, |identity, options| {
        impatient(options);
        identity.peer_address.clone_from(&peer_address);
    })
    .await;
    let target = b.address.clone();
    tokio::spawn(async move {
        while let Ok((near, _)) = link.accept().await {
            let Ok(far) = TcpStream::connect(&target).await else { return };
            let (near_read, near_write) = near.into_split();
            let (far_read, far_write) = far.into_split();
            tokio::spawn(trickle(near_read, far_write));
            tokio::spawn(trickle(far_read, near_write));
        }
    });
    a.transport.book().put(NodeAddress { node: b.id(), peer_address, ..NodeAddress::default() }).unwrap();
    a.reach(b.id()).await;
    (a, b)
}

#[tokio::test]
async fn no_connection_is_cut_while_it_moves() {
    let (a, b) = narrow_pair().await;
    b.transport.set_forward_handler(Arc::new(|calls, reply| {
        for call in calls {
            let bytes = if call.group_id == 1 { LARGE_BYTES } else { 0 };
            reply.send(pb::Message { body: Some(Body::ForwardedResponse(vec![7; bytes].into())), ..call });
        }
    }));
    let entry = async {
        let mut session = a.open_session(b.id()).await;
        session.send(append(1, LARGE_BYTES)).unwrap();
        next_reply(&mut session).await.unwrap();
        assert!(session.moved_at().is_some() && !a.transport.is_append_stalled(b.id(), WAIT_TIMEOUT));
    };
    let question = pb::Message { group_id: 1, ..pb::Message::default() };
    let answer = a.transport.forward(b.id(), question, clock::now() + WAIT_TIMEOUT);
    let snapshot = a.transport.send_snapshot(b.id(), header(1), iterate(records(LARGE_BYTES / 100)));
    let ((), answer, snapshot) = tokio::join!(entry, answer, snapshot);
    answer.unwrap();
    snapshot.unwrap();
    assert!(a.transport.can_forward(b.id()));
}

#[tokio::test]
async fn a_refused_snapshot_sends_no_records() {
    let (a, b) = narrow_pair().await;
    let sent_bytes = || a.transport.0.metrics.snapshot_sent_bytes.get();
    for _ in 0..10 {
        a.transport.send_snapshot(b.id(), header(404), iterate(records(500))).await.unwrap_err();
    }
    assert_eq!(sent_bytes(), 0);
    a.transport.send_snapshot(b.id(), header(1), iterate(records(500))).await.unwrap();
    assert!(sent_bytes() > 0);
}

#[tokio::test]
async fn a_renewal_overtakes_an_upload() {
    let (a, b) = narrow_pair().await;
    b.transport.set_forward_handler(Arc::new(|calls, reply| {
        calls.into_iter().for_each(|call| reply.send(pb::Message { body: None, ..call }));
    }));
    let deadline = clock::now() + WAIT_TIMEOUT;
    a.transport.check_lane(b.id(), 0, deadline).await.unwrap();
    let body = Some(Body::ForwardedResponse(vec![7; 3 * LARGE_BYTES].into()));
    let upload = a.transport.forward(b.id(), pb::Message { body, ..pb::Message::default() }, deadline);
    let renewal = async { a.transport.urgent_forwarder(b.id()).send(pb::Message::default(), deadline).await };
    tokio::select! {
        biased;
        uploaded = upload => panic!("the upload has ended first: {:?}", uploaded.map(drop)),
        renewed = renewal => drop(renewed.unwrap()),
    }
}

#[tokio::test]
async fn a_small_write_overtakes_the_uploads_of_another_group_and_a_late_upload_is_not_sent() {
    let (a, b) = narrow_pair().await;
    b.transport.set_forward_handler(Arc::new(|calls, reply| {
        calls.into_iter().for_each(|call| reply.send(pb::Message { body: None, ..call }));
    }));
    a.transport.check_lane(b.id(), 0, clock::now() + WAIT_TIMEOUT).await.unwrap();
    let write = |group_id: u32, bytes: usize, timeout: Duration| {
        let kind = crate::transport::WriteKind::Other;
        let forwarded =
            ForwardedWrite { group: GroupId(group_id), bytes, may_renew: false, may_read: false, kind };
        let forwarder = a.transport.write_forwarder(b.id(), forwarded);
        let body = Some(Body::ForwardedResponse(vec![7; bytes].into()));
        let message = pb::Message { group_id, body, ..pb::Message::default() };
        async move { forwarder.send(message, clock::now() + timeout).await.map(drop) }
    };
    // More than the buffers of HTTP/2 and TCP can take.
    let uploads =
        futures::future::select_all([1; 8].map(|id| Box::pin(write(id, 3 * LARGE_BYTES, WAIT_TIMEOUT))));
    let others = async {
        write(2, 100, WAIT_TIMEOUT).await.unwrap();
        write(1, 100, Duration::from_millis(50)).await.unwrap_err()
    };
    tokio::select! {
        biased;
        (uploaded, ..) = uploads => panic!("an upload has ended first: {uploaded:?}"),
        late = others => {
            assert_eq!((late.reason, late.outcome_unknown), (Reason::Timeout, false));
            assert!(!late.message.contains("cannot be reached"), "{late}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_on_which_nothing_moves_ends_although_writes_succeed() {
    let (near, _far) = tokio::io::duplex(1 << 20);
    let mut wire = Wire::new(Box::new(near), Arc::default(), Duration::from_millis(50), ());
    let read = async {
        loop {
            wire.write_all(b"into the buffer").await.unwrap();
            if let Ok(read) = tokio::time::timeout(Duration::from_millis(5), wire.read_u8()).await {
                return read;
            }
        }
    };
    let error = tokio::time::timeout(WAIT_TIMEOUT, read).await.unwrap().unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}
