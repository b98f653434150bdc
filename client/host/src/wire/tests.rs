use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::{sleep, timeout};

const KEEP_ALIVE: KeepAlive = KeepAlive { interval: Duration::from_secs(2), timeout: Duration::from_secs(3) };
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;

fn frame(kind: u8, flags: u8, bytes: usize) -> Vec<u8> {
    [&(bytes as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 0], &vec![PING; bytes]].concat()
}

/// Both ends of a connection, after the exchange of settings. The link buffers `buffered` bytes.
async fn connect(buffered: usize) -> (Wire<DuplexStream>, Wire<DuplexStream>) {
    let (near, far) = duplex(buffered);
    let mut client = Wire::of_client(near, KEEP_ALIVE, Transfers::default());
    let mut node = Wire::of_node(far, KEEP_ALIVE);
    client.write_all(&[PREFACE, &frame(SETTINGS, 0, 0)].concat()).await.unwrap();
    node.write_all(&frame(SETTINGS, 0, 0)).await.unwrap();
    node.read_exact(&mut [0; 33]).await.unwrap();
    client.read_exact(&mut [0; 9]).await.unwrap();
    (client, node)
}

/// Reads at 1 Mbit/s.
async fn read_slowly(reader: &mut (impl AsyncRead + Unpin), bytes: usize) {
    for part in vec![0; bytes].chunks_mut(1_250) {
        sleep(Duration::from_millis(10)).await;
        reader.read_exact(part).await.unwrap();
    }
}

/// Reads until the wire fails. Returns the seconds until then.
async fn seconds_until_cut(wire: &mut Wire<DuplexStream>) -> u64 {
    let began = Instant::now();
    let error = wire.read_to_end(&mut Vec::new()).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    began.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_ping_may_wait_behind_a_buffered_message_while_the_peer_reads() {
    let sent = [frame(DATA, 0, 4 << 20), frame(PING, 0, 8)].concat();
    for is_upload in [true, false] {
        let (client, node) = connect(8 << 20).await;
        let transfers = client.transfers.clone();
        let (mut sender, mut reader) = if is_upload { (client, node) } else { (node, client) };
        sender.write_all(&sent).await.unwrap();
        let read = async {
            read_slowly(&mut reader, sent.len()).await;
            assert!(transfers.are_moving());
        };
        let (seconds, ()) = tokio::join!(seconds_until_cut(&mut sender), read);
        assert_eq!(seconds, 33 + 5, "only the silence after the message counts");
        assert!(!transfers.are_moving());
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_receipts_stays_while_it_takes_bytes() {
    let (mut client, mut node) = connect(64 << 10).await;
    let began = Instant::now();
    let sent = frame(DATA, 0, 4 << 20);
    let (written, ()) = tokio::join!(client.write_all(&sent), read_slowly(&mut node.stream, 1_250_000));
    assert_eq!((written.unwrap_err().kind(), began.elapsed().as_secs()), (io::ErrorKind::TimedOut, 10 + 5));
}

#[tokio::test(start_paused = true)]
async fn only_an_unanswered_ping_ends_a_quiet_connection() {
    let (mut client, mut node) = connect(1 << 10).await;
    client.write_all(&frame(PING, 0, 8)).await.unwrap();
    node.write_all(&frame(PING, 1, 8)).await.unwrap();
    assert!(timeout(Duration::from_secs(60), seconds_until_cut(&mut client)).await.is_err());
    client.write_all(&frame(PING, 0, 8)).await.unwrap();
    assert_eq!(seconds_until_cut(&mut client).await, 3);
}

#[tokio::test(start_paused = true)]
async fn no_receipt_interrupts_a_frame_or_a_block_of_headers() {
    let data = frame(DATA, 0, 100);
    for begun in [&data[..5], &data[..50], &frame(HEADERS, 0, 3)] {
        let (mut client, mut node) = connect(1 << 20).await;
        node.write_all(begun).await.unwrap();
        client.write_all(&frame(DATA, 0, 200_000)).await.unwrap();
        read_slowly(&mut node, 200_000).await;
        drop(node);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, begun);
    }
}

#[tokio::test(start_paused = true)]
async fn frames_that_arrive_at_once_are_no_slow_transfer() {
    let (mut client, mut node) = connect(1 << 20).await;
    let message = frame(DATA, 0, 100_000);
    for _ in 0..5 {
        client.write_all(&message).await.unwrap();
        node.write_all(&message).await.unwrap();
        for part in message.clone().chunks_mut(20_000) {
            node.read_exact(part).await.unwrap();
            client.read_exact(part).await.unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        assert!(!client.transfers.are_moving());
    }
}
