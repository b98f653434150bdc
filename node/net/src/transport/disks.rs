//! Detects that this node's disk is stale: that it was rolled back, for example because an old copy was restored. Only
//! its peers can know that.
//!
//! Every batch carries a *stamp* with the position of the sender's last acknowledged write, so a peer that gets a vote
//! or an acknowledgement also gets a stamp that covers it. The peer returns the last stamp in its next hello, before
//! any other message. If the disk's history does not contain that stamp, the disk was rolled back, and a new *era*
//! begins.

use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::DiskStamp;
use dtkv_node_base::storage_v1::{DiskHistory, DiskRun, PeerDisks};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;

/// The history covers this many starts. Older stamps are accepted without a check.
const RUNS_MAX: usize = 256;

/// The history of this node's disk, and the last stamps of its peers. The store loads and saves both.
#[derive(Debug, Default)]
pub struct Disks {
    own: RwLock<Option<Own>>,
    /// A copy of the era in the history, for readers that take no lock.
    era: AtomicU64,
    new_era: Notify,
    peers: Mutex<PeerDisks>,
    has_peer_changes: AtomicBool,
    rolled_back_peers: Mutex<BTreeSet<NodeId>>,
    /// The groups whose lost replicas could not be created again.
    not_created: Mutex<BTreeSet<GroupId>>,
}

#[derive(Debug)]
struct Own {
    history: DiskHistory,
    acknowledged: Arc<AtomicU64>,
}

/// Adds a run (one start of the node), whose writes come after number `began`. Its random id distinguishes these writes
/// from lost ones with the same numbers.
pub fn begin_run(history: &mut DiskHistory, began: u64) {
    history.runs.drain(..history.runs.len().saturating_sub(RUNS_MAX - 1));
    history.runs.push(DiskRun { id: rand::random(), began });
}

impl Own {
    fn stamp(&self) -> Option<DiskStamp> {
        let era = self.history.era;
        let run = self.history.runs.last()?.id;
        Some(DiskStamp { era, run, sequence: self.acknowledged.load(Ordering::Acquire) })
    }

    /// Whether the stamp shows a loss of writes that is not known yet.
    fn lacks(&self, stamp: &DiskStamp) -> bool {
        let DiskHistory { era, runs } = &self.history;
        if stamp.era != *era {
            return stamp.era > *era;
        }
        match runs.iter().rfind(|run| run.began < stamp.sequence) {
            Some(run) => run.id != stamp.run || stamp.sequence > self.acknowledged.load(Ordering::Acquire),
            None => runs.len() < RUNS_MAX,
        }
    }
}

impl Disks {
    /// Begins to send and check stamps. The last run of the history is the current one, and must be on disk.
    /// `acknowledged` is the number of the last acknowledged write.
    pub fn open(&self, history: DiskHistory, peers: PeerDisks, acknowledged: Arc<AtomicU64>) {
        self.era.store(history.era, Ordering::SeqCst);
        *self.peers.lock() = peers;
        *self.own.write() = Some(Own { history, acknowledged });
    }

    /// For tests: sends no more stamps, like a node without power.
    pub fn close(&self) {
        *self.own.write() = None;
    }

    /// The current era. It grows whenever the disk turns out to have been rolled back; 0 if it never was.
    pub fn era(&self) -> u64 {
        self.era.load(Ordering::SeqCst)
    }

    /// Waits until the era has changed since the last call. For a single caller.
    pub async fn new_era(&self) {
        self.new_era.notified().await;
    }

    /// The history of this node's disk.
    pub fn history(&self) -> Option<DiskHistory> {
        self.own.read().as_ref().map(|own| own.history.clone())
    }

    /// The stamps of all peers, if one has changed since the last call.
    pub fn take_peer_changes(&self) -> Option<PeerDisks> {
        self.has_peer_changes.swap(false, Ordering::SeqCst).then(|| self.peers.lock().clone())
    }

    /// The peers that have begun a new era since the last call.
    pub fn take_rolled_back_peers(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.rolled_back_peers.lock())
    }

    /// Records that a lost replica cannot be created again. Returns true the first time.
    pub fn record_not_created(&self, group: GroupId) -> bool {
        self.not_created.lock().insert(group)
    }

    /// The current stamp of this node's disk.
    pub(super) fn stamp(&self) -> Option<DiskStamp> {
        self.own.read().as_ref()?.stamp()
    }

    /// The last stamp of a peer.
    pub(super) fn remembered(&self, peer: NodeId) -> Option<DiskStamp> {
        self.peers.lock().stamps.get(&peer.0).copied()
    }

    /// Stores the stamp of a peer's batch. It may replace a later stamp of another run, because the peer has checked
    /// that one in the hello.
    pub(super) fn remember(&self, peer: NodeId, stamp: Option<DiskStamp>) {
        let Some(stamp) = stamp else { return };
        let mut peers = self.peers.lock();
        let known = peers.stamps.entry(peer.0).or_default();
        if stamp.era > known.era {
            self.rolled_back_peers.lock().insert(peer);
        }
        // Within a run, keep the highest stamp: batches of different streams overtake each other.
        if known.run != stamp.run || (known.era, known.sequence) < (stamp.era, stamp.sequence) {
            *known = stamp;
            self.has_peer_changes.store(true, Ordering::SeqCst);
        }
    }

    /// Checks the stamp that a peer remembers of this node's disk, and begins a new era if the disk lacks it.
    pub(super) fn check(&self, peer: NodeId, remembered: &DiskStamp) {
        let mut own = self.own.write();
        let Some(own) = own.as_mut().filter(|own| own.lacks(remembered)) else { return };
        own.history.era = remembered.era.saturating_add(1);
        self.era.store(own.history.era, Ordering::SeqCst);
        self.new_era.notify_one();
        tracing::error!(
            %peer,
            "the disk of this node went back in time: the peer has seen writes that it lacks. Its replicas do not vote \
             until they have caught up; dtkv status shows whether they can"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(1);

    /// Starts on a disk that ends at write `found`, and writes up to `upto`.
    fn run(mut history: DiskHistory, found: u64, upto: u64) -> Disks {
        begin_run(&mut history, found);
        let disks = Disks::default();
        disks.open(history, PeerDisks::default(), Arc::new(upto.into()));
        disks
    }

    fn era_after(disks: &Disks, seen: &Disks) -> u64 {
        disks.check(PEER, &seen.stamp().unwrap());
        disks.era()
    }

    #[test]
    fn restarts_are_no_loss_however_long_a_peer_was_away() {
        let first = run(DiskHistory::default(), 0, 10);
        let mut history = first.history().unwrap();
        for start in 1..2 * RUNS_MAX as u64 {
            let next = run(history, start * 10, start * 10 + 5);
            assert_eq!(era_after(&next, &first), 0, "start {start}");
            history = next.history().unwrap();
        }
        assert_eq!(history.runs.len(), RUNS_MAX);
    }

    #[test]
    fn a_copy_is_noticed_although_it_has_written_more_than_it_lost() {
        let first = run(DiskHistory::default(), 0, 10);
        let second = run(first.history().unwrap(), 10, 20);
        // Copied in the middle of a run, between two runs, and before the first one with a history.
        for (copy, found, seen) in [
            (first.history(), 5, &first),
            (first.history(), 10, &second),
            (None, 3, &first),
            (None, 50, &first),
        ] {
            let restored = run(copy.unwrap_or_default(), found, 100);
            assert_eq!(era_after(&run(restored.history().unwrap(), 100, 200), seen), 1, "from {found}");
        }
    }

    #[test]
    fn each_loss_begins_one_era_and_a_crash_cannot_undo_it() {
        let first = run(DiskHistory::default(), 0, 10);
        let restored = run(first.history().unwrap(), 5, 6);
        let unsaved = restored.history().unwrap();
        assert_eq!(era_after(&restored, &first), 1);
        assert_eq!(era_after(&restored, &first), 1, "another peer reports the same loss");
        assert_eq!(era_after(&run(unsaved, 6, 7), &restored), 2, "the peer has the stamp of the new era");
    }
}
