//! Snapshots between nodes: each on its own connection, rate limited, and protected by a CRC-32C.

use super::call::unreachable;
use super::dial::{Dialled, describe};
use super::features::{Feature, supports};
use super::server::Caller;
use super::wire::Meter;
use super::{Shared, SnapshotSink, Transport};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use dtkv_contract::records;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::memory::reclaim_buffers;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::snapshot_chunk::Part;
use futures::Stream;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc};
use tonic::{Code, Status, Streaming};

/// Records of one group's state (key and record bytes), in key order.
pub type Records = Box<dyn Iterator<Item = io::Result<(Box<[u8]>, Box<[u8]>)>> + Send>;

/// A chunk is sent when it has this size.
const CHUNK_BYTES: usize = 256 << 10;
/// Number of chunks that are read ahead.
const CHUNKS_AHEAD: usize = 1;
/// Records beyond this size wait until the receiver has accepted the snapshot. Otherwise refused snapshots would fill a
/// slow link.
const UNACCEPTED_BYTES_MAX: usize = 4 << 10;
/// The longest wait for that acceptance, because the receipt may have been lost.
const ACCEPTANCE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a peer that has refused snapshots is offered one of them.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(500);
/// Only a snapshot that was faster than this lets the next one start at once. Otherwise the next waits for
/// [`ATTEMPT_INTERVAL`], so that other senders get their share.
const QUICK_MAX: Duration = Duration::from_secs(2);
const RETRY_AFTER_MS: u32 = 1_000;

/// The count and CRC of records, as they appear in the end message of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamSum(pub pb::SnapshotEnd);

impl StreamSum {
    /// Adds the next record.
    pub fn add(&mut self, key: &[u8], record: &[u8]) {
        self.0.records += 1;
        self.0.crc32c =
            [&records::head(key, record), key, record].into_iter().fold(self.0.crc32c, crc32c::crc32c_append);
    }
}

impl fmt::Display for StreamSum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records with CRC {:08x}", self.0.records, self.0.crc32c)
    }
}

fn count_records(mut chunk: &[u8]) -> Option<u64> {
    let mut count = 0;
    while !chunk.is_empty() {
        let key = chunk.try_get_u32_le().ok()?;
        let value = chunk.try_get_u32_le().ok()?;
        chunk = chunk.get((key as usize).checked_add(value as usize)?..)?;
        count += 1;
    }
    Some(count)
}

/// A rate limiter in bytes per second, shared by all snapshots that this node sends.
#[derive(Debug)]
pub(super) struct RateLimit {
    bytes_per_second: u64,
    /// The time at which all bytes granted so far will have been sent at this rate.
    busy_until: Mutex<Instant>,
}

impl RateLimit {
    /// 0 = no limit.
    pub fn new(bytes_per_second: u64) -> RateLimit {
        RateLimit { bytes_per_second, busy_until: Mutex::new(clock::now()) }
    }

    /// Waits until `bytes` may be sent.
    async fn take(&self, bytes: usize) {
        if self.bytes_per_second == 0 {
            return;
        }
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let wait = {
            let mut busy_until = self.busy_until.lock();
            let now = clock::now();
            let start = (*busy_until).max(now);
            *busy_until = start + cost;
            start - now
        };
        if !wait.is_zero() {
            let mut reservation = RateReservation(self, cost);
            tokio::time::sleep(wait).await;
            reservation.1 = Duration::ZERO;
        }
    }
}

/// A reservation of sending time. It is refunded if its chunk is not sent, as when the snapshot is refused.
struct RateReservation<'a>(&'a RateLimit, Duration);

impl Drop for RateReservation<'_> {
    fn drop(&mut self) {
        *self.0.busy_until.lock() -= self.1;
    }
}

/// The retry queue of the snapshots for one peer that were refused because too many others are in flight.
#[derive(Debug, Default)]
pub(super) struct Refused {
    /// When the next periodic attempt is due. The first waiter in the queue holds the lock.
    line: tokio::sync::Mutex<Option<Instant>>,
    /// Notified when a snapshot from this node has been installed.
    snapshot_finished: Notify,
}

impl Refused {
    /// Waits until one refused snapshot may retry: when another one from this node has finished, or periodically,
    /// because snapshots from other nodes end unnoticed.
    pub async fn wait_for_retry(&self) {
        let mut due = self.line.lock().await;
        let now = clock::now();
        let at = due.filter(|at| *at > now).unwrap_or(now + ATTEMPT_INTERVAL);
        *due = Some(at);
        let _ = tokio::time::timeout_at(at.into(), self.snapshot_finished.notified()).await;
    }
}

/// Packs records into chunks, on a thread for blocking work. It ends when the receiver is gone.
fn pack(records: Records, chunks: &mpsc::Sender<io::Result<Chunk>>) {
    let send = |chunk| dtkv_host::thread::block_on(chunks.send(chunk));
    let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
    let mut count = 0;
    for record in records {
        let (key, value) = match record {
            Ok(record) => record,
            Err(error) => return drop(send(Err(error))),
        };
        let size = records::HEAD_BYTES + key.len() + value.len();
        if count > 0 && chunk.len() + size > CHUNK_BYTES {
            let full = std::mem::replace(&mut chunk, BytesMut::with_capacity(CHUNK_BYTES));
            if send(Ok(Chunk { bytes: full.freeze(), records: count })).is_err() {
                return;
            }
            count = 0;
            reclaim_buffers();
        }
        chunk.reserve(size);
        chunk.put_slice(&records::head(&key, &value));
        chunk.put_slice(&key);
        chunk.put_slice(&value);
        count += 1;
    }
    if count > 0 {
        // An error means that the receiver is gone and does not need the chunk.
        drop(send(Ok(Chunk { bytes: chunk.freeze(), records: count })));
    }
}

/// Packed records; see [`records`].
pub struct Chunk {
    pub bytes: Bytes,
    /// The number of records.
    pub records: u64,
}

/// The records of a state, at the rate that snapshots and backups share.
pub struct Chunks {
    shared: Arc<Shared>,
    packed: mpsc::Receiver<io::Result<Chunk>>,
    packing: Option<tokio::task::JoinHandle<()>>,
}

impl Chunks {
    fn new(shared: Arc<Shared>, records: Records) -> Chunks {
        let (sender, packed) = mpsc::channel(CHUNKS_AHEAD);
        let packing = Some(dtkv_host::thread::spawn_blocking(move || pack(records, &sender)));
        Chunks { shared, packed, packing }
    }

    /// The next chunk, once it may be sent.
    pub async fn next(&mut self) -> Option<io::Result<Chunk>> {
        let Some(chunk) = self.packed.recv().await else {
            // A thread that has panicked or was cancelled must not look like the end of the records.
            return self.packing.take()?.await.err().map(|error| Err(io::Error::other(error)));
        };
        if let Ok(chunk) = &chunk {
            self.shared.snapshot_rate.take(chunk.bytes.len()).await;
        }
        Some(chunk)
    }
}

impl Transport {
    /// Begins to pack these records.
    pub fn chunks(&self, records: Records) -> Chunks {
        Chunks::new(self.0.clone(), records)
    }
}

/// Shared by the sending stream and the task that watches its progress.
#[derive(Default)]
struct Progress {
    /// Whether the end has been sent.
    is_sent: AtomicBool,
    broken: Mutex<Option<io::Error>>,
}

/// The stream of a snapshot: header, records, end. If reading fails, the stream stops without an end, and the
/// receiver refuses the snapshot.
struct Outgoing {
    key: (NodeId, GroupId),
    shared: Arc<Shared>,
    progress: Arc<Progress>,
    header: Option<pb::SnapshotHeader>,
    /// Notified by the first receipt. None after that, or if the receiver sends none.
    accepted: Option<Arc<Notify>>,
    chunks: Chunks,
    record_bytes: usize,
    end: Option<pb::SnapshotEnd>,
}

impl Outgoing {
    fn into_stream(self) -> impl Stream<Item = pb::SnapshotChunk> + Send + 'static {
        futures::stream::unfold(self, async |mut this| {
            let part = this.next().await?;
            this.record_progress();
            this.progress.is_sent.store(matches!(part, Part::End(_)), Ordering::Relaxed);
            Some((pb::SnapshotChunk { part: Some(part) }, this))
        })
    }

    fn record_progress(&self) {
        if let Some(snapshot) = self.shared.snapshots_outgoing.lock().get_mut(&self.key) {
            snapshot.moved_at = clock::now();
            snapshot.sent_bytes = self.record_bytes as u64;
        }
    }

    async fn next(&mut self) -> Option<Part> {
        if let Some(header) = self.header.take() {
            return Some(Part::Header(header));
        }
        let Some(chunk) = self.chunks.next().await else {
            return self.end.take().map(Part::End);
        };
        match chunk {
            Ok(Chunk { bytes, records }) => {
                self.record_bytes += bytes.len();
                if let Some(accepted) = self.accepted.take_if(|_| self.record_bytes > UNACCEPTED_BYTES_MAX) {
                    let _ = tokio::time::timeout(ACCEPTANCE_TIMEOUT, accepted.notified()).await;
                }
                self.shared.metrics.snapshot_sent_bytes.inc_by(bytes.len() as u64);
                if let Some(end) = &mut self.end {
                    end.records += records;
                    end.crc32c = crc32c::crc32c_append(end.crc32c, &bytes);
                }
                Some(Part::Records(bytes))
            }
            Err(error) => {
                *self.progress.broken.lock() = Some(error);
                None
            }
        }
    }
}

/// The progress of a group's snapshot that is being sent to one peer.
pub(super) struct OutgoingSnapshot {
    /// The number of concurrent attempts, normally one.
    count: usize,
    /// When a part was last sent, or a receipt last arrived.
    pub moved_at: Instant,
    /// The bytes of records that one attempt has sent. Attempts do not add up, or a snapshot that is always refused
    /// would seem to progress.
    pub sent_bytes: u64,
    /// The meter of the newest connection.
    meter: Arc<Meter>,
    accepted: Arc<Notify>,
}

impl Shared {
    /// Records a receipt for a snapshot. Receipts arrive on the control lane, because nothing comes back on the
    /// snapshot's own connection before its end.
    pub(super) fn record_snapshot_receipt(&self, from: NodeId, group: GroupId) {
        if let Some(snapshot) = self.snapshots_outgoing.lock().get_mut(&(from, group)) {
            snapshot.moved_at = clock::now();
            snapshot.meter.add(1);
            snapshot.accepted.notify_one();
        }
    }
}

/// Registers a snapshot as being sent, until it is dropped.
struct SendGuard {
    shared: Arc<Shared>,
    key: (NodeId, GroupId),
}

impl SendGuard {
    fn new(
        shared: &Arc<Shared>,
        key: (NodeId, GroupId),
        meter: Arc<Meter>,
        accepted: Arc<Notify>,
    ) -> SendGuard {
        let mut outgoing = shared.snapshots_outgoing.lock();
        let count = outgoing.get(&key).map_or(0, |earlier| earlier.count) + 1;
        outgoing
            .insert(key, OutgoingSnapshot { count, moved_at: clock::now(), sent_bytes: 0, meter, accepted });
        SendGuard { shared: shared.clone(), key }
    }

    /// Completes when the snapshot has made no progress for `idle_max`. The installation after the last chunk has no
    /// timeout, because its time grows with the group; if the receiver is gone, the connection ends.
    async fn stuck(&self, progress: &Progress, idle_max: Duration) {
        let mut seen = None;
        loop {
            let moved_at = self.shared.snapshots_outgoing.lock().get(&self.key).map(|it| it.moved_at);
            if moved_at == seen && !progress.is_sent.load(Ordering::Relaxed) {
                return;
            }
            seen = moved_at;
            tokio::time::sleep(idle_max).await;
        }
    }
}

impl Drop for SendGuard {
    fn drop(&mut self) {
        let mut outgoing = self.shared.snapshots_outgoing.lock();
        if let Some(OutgoingSnapshot { count, .. }) = outgoing.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                outgoing.remove(&self.key);
            }
        }
    }
}

/// Sends a snapshot; dropping the future cancels the transfer.
pub(super) async fn send(
    shared: Arc<Shared>,
    to: NodeId,
    mut header: pb::SnapshotHeader,
    records: Records,
) -> Result<pb::SnapshotReply, Failure> {
    let address = shared.book.peer_address(to).ok_or_else(|| unreachable(to, "its address is not known"))?;
    let identity = shared.identity();
    header.hello = Some(shared.introduction(&identity, to, pb::Lane::Control));
    header.format = disk_format::named_format(shared.own_format.load(Ordering::Relaxed));
    // The receiver of a snapshot sends no hello, so only its other streams show that it knows the format.
    if header.format > 0 && !shared.watch(to).append.is_connected() {
        return Err(unreachable(to, "it is not connected"));
    }
    let group = GroupId(header.group_id);
    let peer = shared.watch(to);
    let own = peer.first_snapshot.clone().try_acquire_owned();
    let Ok(permit) = own.or_else(|_| shared.extra_snapshots.clone().try_acquire_owned()) else {
        let text = "this node is already sending as many snapshots as its memory allows; try again later";
        let mut refusal = Failure::overloaded(Limit::SnapshotsOutgoing, text, RETRY_AFTER_MS);
        // Counted here, because the sender retries by itself and the failure need not leave this node.
        shared.metrics.count_refusal(refusal.limit.take());
        return Err(refusal);
    };
    let dialled = shared.dial_or_tunnel(&peer, &address).await;
    let Dialled { mut client, meter, .. } = dialled.map_err(|why| unreachable(to, why.text))?;
    let accepted = Arc::new(Notify::new());
    let guard = SendGuard::new(&shared, (to, group), meter, accepted.clone());
    let chunks = Chunks::new(shared.clone(), records);
    let progress = Arc::new(Progress::default());
    let idle_max = shared.options.snapshot_idle_timeout;
    let stop = shared.stop.clone();
    let began = clock::now();
    let outgoing = Outgoing {
        key: (to, group),
        shared,
        progress: progress.clone(),
        header: Some(header),
        accepted: peer.supports(Feature::SnapshotReceipts).then_some(accepted),
        chunks,
        record_bytes: 0,
        end: Some(pb::SnapshotEnd::default()),
    };
    let reply = tokio::select! {
        reply = client.snapshot(outgoing.into_stream()) => reply,
        () = stop.cancelled() => return Err(Failure::stopping("this node").unknown()),
        () = guard.stuck(&progress, idle_max) => {
            let text = format!("the snapshot of {group} to {to} made no progress for {idle_max:?}");
            return Err(Failure::new(Reason::Timeout, text).unknown());
        }
    };
    if let Some(error) = progress.broken.lock().take() {
        return Err(Failure::internal(format!("reading the snapshot of {group} failed: {error}")));
    }
    let reply = reply.map_err(|status| failure(to, group, &status))?;
    drop(permit);
    if began.elapsed() < QUICK_MAX {
        peer.refused_snapshots.snapshot_finished.notify_one();
    }
    Ok(reply.into_inner())
}

fn failure(to: NodeId, group: GroupId, status: &Status) -> Failure {
    let text = format!("{to} did not accept the snapshot of {group}: {}", describe(status));
    match status.code() {
        Code::ResourceExhausted => Failure::peer_overloaded(text, RETRY_AFTER_MS),
        Code::FailedPrecondition => Failure::precondition(text),
        _ => Failure { retry_after_ms: Some(100), ..Failure::new(Reason::GroupNotReady, text).unknown() },
    }
}

/// Receives one snapshot.
pub(super) async fn receive(
    shared: &Arc<Shared>,
    caller: &Caller,
    mut stream: Streaming<pb::SnapshotChunk>,
) -> Result<pb::SnapshotReply, Status> {
    let Some(pb::SnapshotChunk { part: Some(Part::Header(mut header)) }) = stream.message().await? else {
        return Err(Status::invalid_argument("a snapshot must begin with its header"));
    };
    let theirs = header.hello.take().unwrap_or_default();
    shared.admit(caller, &theirs).await?;
    let Ok(_permit) = shared.snapshots_incoming.try_acquire() else {
        shared.metrics.snapshots_refused.inc();
        let max = shared.options.snapshots_incoming_max;
        let text =
            format!("this node is already receiving {max} snapshots, which is the limit; try again later");
        return Err(status(shared, &Failure::overloaded(Limit::SnapshotsIncoming, text, RETRY_AFTER_MS)));
    };
    let Some(inbound) = shared.inbound() else {
        return Err(Status::unavailable("the node is starting"));
    };
    let group = GroupId(header.group_id);
    let sink = inbound.snapshot(NodeId(theirs.node_id), header).await.map_err(|f| status(shared, &f))?;
    let outdated = sink.outdated();
    let takes_receipts = supports(Some(&theirs), Feature::SnapshotReceipts);
    let taken = tokio::select! {
        () = shared.stop.cancelled() => Err(Status::unavailable("the node is stopping")),
        reply = outdated => Ok(reply),
        taken = fill(shared, stream, sink) => taken,
        never = send_receipts(shared, &caller.meter, NodeId(theirs.node_id), group), if takes_receipts => match never {},
    };
    taken.inspect_err(|status| {
        shared.metrics.snapshots_refused.inc();
        tracing::warn!(%group, from = theirs.node_id, "did not receive the snapshot: {}", status.message());
    })
}

/// Sends receipts while bytes of a snapshot arrive. The first receipt accepts the snapshot.
async fn send_receipts(shared: &Arc<Shared>, meter: &Meter, to: NodeId, group: GroupId) -> Infallible {
    let receipt =
        pb::Message { group_id: group.0, body: Some(Body::SnapshotReceipt(true)), ..Default::default() };
    // If the lane is down, the sender still sees its buffer drain.
    let send = || drop(shared.watch(to).control.send(receipt.clone()));
    send();
    loop {
        tokio::time::sleep(shared.options.ping_interval).await;
        if meter.has_moved() {
            send();
        }
    }
}

/// Passes the records to the sink. Calls `finish` only if everything that was sent has arrived undamaged.
async fn fill(
    shared: &Shared,
    mut stream: Streaming<pb::SnapshotChunk>,
    mut sink: Box<dyn SnapshotSink>,
) -> Result<pb::SnapshotReply, Status> {
    let mut seen = pb::SnapshotEnd::default();
    let time_limit = shared.options.snapshot_idle_timeout;
    loop {
        let chunk = tokio::time::timeout(time_limit, stream.message()).await.map_err(|_| {
            Status::deadline_exceeded(format!("no part of the snapshot arrived for {time_limit:?}"))
        })??;
        match chunk.and_then(|chunk| chunk.part) {
            Some(Part::Records(bytes)) => {
                seen.records += count_records(&bytes).ok_or_else(|| damaged("records cut off"))?;
                seen.crc32c = crc32c::crc32c_append(seen.crc32c, &bytes);
                shared.metrics.snapshot_received_bytes.inc_by(bytes.len() as u64);
                sink.records(bytes).await.map_err(|f| status(shared, &f))?;
            }
            Some(Part::End(end)) if end == seen => {
                return sink.finish(end).await.map_err(|f| status(shared, &f));
            }
            Some(Part::End(end)) => {
                return Err(damaged(&format!("expected {}, received {}", StreamSum(end), StreamSum(seen))));
            }
            Some(Part::Header(_)) => return Err(damaged("a second header")),
            None => return Err(damaged("it ended early")),
        }
    }
}

fn damaged(what: &str) -> Status {
    Status::data_loss(format!("the snapshot was damaged in transit ({what}); send it again"))
}

/// Converts a failure that leaves for the sender, and counts it if a limit of this node has caused it.
fn status(shared: &Shared, failure: &Failure) -> Status {
    shared.metrics.count_refusal(failure.limit);
    let code = match failure.reason {
        Reason::Overloaded => Code::ResourceExhausted,
        Reason::Stopping | Reason::GroupNotReady | Reason::NotLeader => Code::Unavailable,
        Reason::Internal => Code::Internal,
        _ => Code::FailedPrecondition,
    };
    Status::new(code, failure.message.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_chunk_that_is_not_sent_does_not_count_against_the_rate() {
        let limit = RateLimit::new(1);
        limit.take(3_600).await;
        let busy_until = *limit.busy_until.lock();
        assert_eq!(limit.take(100).now_or_never(), None);
        assert_eq!(*limit.busy_until.lock(), busy_until);
    }

    #[tokio::test]
    async fn room_lets_one_refused_snapshot_go_at_once_and_the_next_later() {
        let refused = Refused::default();
        refused.snapshot_finished.notify_one();
        assert_eq!(
            [refused.wait_for_retry().now_or_never(), refused.wait_for_retry().now_or_never()],
            [Some(()), None]
        );
        refused.wait_for_retry().await;
    }

    fn packed(records: Vec<(usize, usize)>) -> Vec<Chunk> {
        let records = records
            .into_iter()
            .map(|(key, value)| Ok((vec![1; key].into_boxed_slice(), vec![2; value].into_boxed_slice())));
        let (sender, mut chunks) = mpsc::channel(100);
        pack(Box::new(records), &sender);
        drop(sender);
        std::iter::from_fn(|| chunks.blocking_recv()).map(Result::unwrap).collect()
    }

    #[test]
    fn chunks_hold_whole_records_and_close_at_their_size() {
        let chunks = packed(vec![(10, 100_000), (10, 100_000), (10, 100_000), (10, 1_000_000), (0, 0)]);
        let counts: Vec<u64> = chunks.iter().map(|chunk| chunk.records).collect();
        assert_eq!(counts, [2, 1, 1, 1]);
        for chunk in chunks {
            assert_eq!(count_records(&chunk.bytes), Some(chunk.records));
            let records = records::unpack(chunk.bytes).unwrap();
            assert!(
                records
                    .iter()
                    .all(|(key, value)| { key.iter().all(|b| *b == 1) && value.iter().all(|b| *b == 2) })
            );
        }
    }

    #[test]
    fn cut_off_records_are_noticed() {
        let chunk = packed(vec![(10, 20)]).remove(0).bytes;
        for end in 1..chunk.len() {
            assert_eq!(count_records(&chunk[..end]), None, "{end}");
            assert!(records::unpack(chunk.slice(..end)).is_err(), "{end}");
        }
    }

    #[tokio::test]
    async fn the_rate_limit_is_shared() {
        let limit = RateLimit::new(1_000_000);
        let since = clock::now();
        tokio::join!(limit.take(50_000), limit.take(50_000), limit.take(1));
        assert!(since.elapsed() >= Duration::from_millis(100), "{:?}", since.elapsed());
    }
}
