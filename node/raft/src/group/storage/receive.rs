//! Receives a snapshot: stages its records on disk, verifies them, and installs them.

use crate::group::Group;
use crate::group::consensus::types::{
    SnapshotMeta, log_id_from_pb, stored_membership_from_pb, vote_from_pb, vote_to_pb,
};
use crate::group::parking::InUse;
use crate::group::storage::oversized::Attempt;
use crate::group::storage::replica::read_back;
use crate::group::storage::snapshot::{Received, SnapshotHandle};
use crate::group::storage::stored_state::{Database, loaded_bytes};
use bytes::Bytes;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::tally::Tally;
use dtkv_node_engine::{Engine, Mark, WriteOp};
use dtkv_node_net::transport::{SnapshotSink, StreamSum, unpack_records};
use futures::future::{BoxFuture, OptionFuture};
use openraft::async_runtime::WatchReceiver;
use std::io;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;

/// When a leader should try again if the replica is busy with another snapshot.
const BUSY_RETRY_AFTER_MS: u32 = 1_000;
/// How often a receiver checks whether the sender has been replaced as the leader.
const TERM_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Stores the records of one snapshot under an epoch of their own and installs them at the end. If it is
/// dropped before that, it deletes them.
pub struct SnapshotReceiver {
    group: Group,
    /// Keeps the replica from being parked, which would stop openraft in the middle of the installation.
    _use: InUse,
    /// Allows one receiver for each replica, until the installation has ended. So epochs become valid in order.
    _guard: Option<OwnedMutexGuard<()>>,
    /// Whether openraft may install the records, now or even after it has stopped. The next start or snapshot deletes
    /// them if it does not.
    is_offered: bool,
    engine: Engine,
    header: pb::SnapshotHeader,
    epoch: u64,
    database: Database,
    /// The running write, which continues even if its caller is cancelled.
    writing: Option<JoinHandle<io::Result<Mark>>>,
    /// When the records are durable.
    mark: Mark,
    /// About how much memory the records would take.
    loaded_bytes: u64,
    received_bytes: u64,
    attempt: Attempt,
}

impl Group {
    /// Whether the replica stays behind, because a snapshot did not fit on the disk.
    pub fn is_oversized(&self) -> bool {
        self.0.oversized.lock().is_some_and(|snapshot| self.applied_index() < snapshot.index)
    }

    /// The size of the entries that a damaged replica has skipped and this snapshot covers. Zero for a sound replica,
    /// which may still write their checkpoint.
    fn bytes_replaced_by(&self, header: &pb::SnapshotHeader) -> u64 {
        let Some(last) = header.last_log_id else { return 0 };
        if !self.is_damaged() {
            return 0;
        }
        self.unsaved_log_bytes().saturating_sub(self.0.log.bytes_after(last.index))
    }

    fn lacks_disk_for_snapshot(&self) -> Failure {
        self.lacks_disk_for(Limit::GroupDisk, &format!("a snapshot of {}", self.id()))
    }

    /// Begins to receive a snapshot.
    ///
    /// # Errors
    /// OVERLOADED while the replica receives or installs another one, PRECONDITION for a copy that it does not need,
    /// and for a state that is known not to fit.
    pub async fn receive_snapshot(
        &self,
        engine: Engine,
        header: pb::SnapshotHeader,
    ) -> Result<Box<dyn SnapshotSink>, Failure> {
        let guard = self.0.receiving.clone().try_lock_owned().ok();
        if guard.is_none() && !planted::has(Mistake::SecondSnapshotDeleted) {
            let message = format!("this node is still busy with an earlier snapshot of {}", self.id());
            return Err(Failure::overloaded(Limit::SnapshotInProgress, message, BUSY_RETRY_AFTER_MS));
        }
        if self.0.replica.is_closed() {
            return Err(Failure::stopping(self.id()));
        }
        if header.is_copy && !self.is_damaged() {
            return Err(Failure::precondition(format!(
                "the replica of {} needs no copy any more",
                self.id()
            )));
        }
        let headroom_bytes = engine.headroom_for_snapshot(self.bytes_replaced_by(&header));
        let is_retry = self.is_oversized();
        let attempt = Attempt { state_bytes: header.state_bytes, headroom_bytes, is_retry, at: clock::now() };
        if self.0.oversized.lock().is_some_and(|last| !last.allows(attempt)) {
            // Not OVERLOADED, after which the sender would not back off.
            return Err(Failure::precondition(self.lacks_disk_for_snapshot().message));
        }
        let epoch = self.0.replica.allocate_epoch();
        let database = Database::of_new(&engine);
        tracing::info!(group = %self.id(), epoch, "receiving a snapshot");
        let mut receiver = Box::new(SnapshotReceiver {
            group: self.clone(),
            _use: self.keep_awake(),
            _guard: guard,
            is_offered: false,
            engine,
            header,
            epoch,
            database,
            writing: None,
            mark: Mark::default(),
            loaded_bytes: 0,
            received_bytes: 0,
            attempt,
        });
        // Clear the epoch first. Numbering resumes from the valid epoch at every start, so this one may have been used
        // before.
        if !planted::has(Mistake::EpochUsedTwice) {
            receiver.write(vec![database.delete_op(self.id(), epoch)]).await?;
        }
        Ok(receiver)
    }
}

impl SnapshotReceiver {
    async fn write(&mut self, ops: Vec<WriteOp>) -> Result<(), Failure> {
        let database = self.database;
        let engine = self.engine.clone();
        let written =
            self.writing.insert(tokio::spawn(async move { database.write(&engine, ops).await })).await;
        self.writing = None;
        self.mark = written.map_err(|_| Failure::stopping(self.group.id()))?.map_err(internal)?;
        Ok(())
    }

    /// Aborts a copy that turns out not to fit into memory. A source of release 0.10.0 sends a copy of any size, and
    /// the checkpoint of any source may predate a removal.
    fn check_copy_fits(&self) -> Result<(), Failure> {
        let is_needless =
            |bytes_max: u64| self.header.is_copy && self.loaded_bytes > bytes_max + bytes_max / 8;
        match self.group.copy_bytes_max().filter(|bytes_max| is_needless(*bytes_max)) {
            Some(bytes_max) => Err(Failure::precondition(format!(
                "the state of {} takes more than the {bytes_max} bytes that fit into the memory of this node",
                self.group.id()
            ))),
            None => Ok(()),
        }
    }

    fn check_disk_headroom(&self, bytes: usize) -> Result<(), Failure> {
        let replaced_bytes = self.group.bytes_replaced_by(&self.header);
        // The sender's checkpoint may predate a removal, and be larger than it has said.
        let total_bytes = self.header.state_bytes.max(self.received_bytes);
        if self.engine.has_headroom_for_small_snapshot(total_bytes, bytes, replaced_bytes)
            || self.engine.has_headroom_for_snapshot(bytes, replaced_bytes)
        {
            return Ok(());
        }
        let index = self.header.last_log_id.map_or(0, |id| id.index);
        *self.group.0.oversized.lock() = Some(self.attempt.failed(index, self.received_bytes, clock::now()));
        Err(self.group.lacks_disk_for_snapshot())
    }

    /// Makes the records durable, and then reads them from the disk.
    async fn read_back(&self) -> io::Result<(StreamSum, Tally)> {
        self.engine.flush_state(self.mark).await?;
        let engine = self.engine.clone();
        let database = self.database;
        let id = self.group.id();
        let epoch = self.epoch;
        let read = self.group.0.replica.tasks.run_blocking("snapshot-read-back", move || {
            let mut sum = StreamSum::default();
            let mut tally = Tally::default();
            for item in database.records(&engine, id, epoch) {
                let (key, record) = item?;
                sum.add(&key, &record);
                tally.add(&key, &record);
            }
            Ok((sum, tally))
        });
        read.await?
    }

    async fn check_and_install(mut self, end: pb::SnapshotEnd) -> Result<pb::SnapshotReply, Failure> {
        let (found, tally) = self.read_back().await.map_err(internal)?;
        // The records of a replica that has stopped may have been deleted on purpose.
        if self.group.0.replica.is_closed() {
            return Err(Failure::stopping(self.group.id()));
        }
        read_back::check(&self.group.0.metrics, found, StreamSum(end))
            .map_err(|error| Failure::internal(format!("{error}; the replica keeps its old state")))?;
        if let Err(failure) = self.group.set_aside_if_doubted().await {
            return Err(self.group.record_repair_failure(failure));
        }
        self.install(tally).await
    }

    async fn install(&mut self, tally: Tally) -> Result<pb::SnapshotReply, Failure> {
        let header = std::mem::take(&mut self.header);
        let membership = header.last_membership.as_ref().map(stored_membership_from_pb).transpose();
        let membership = membership.map_err(|e| Failure::invalid(e.to_string()))?.unwrap_or_default();
        let meta = SnapshotMeta {
            last_log_id: header.last_log_id.as_ref().map(log_id_from_pb),
            last_membership: membership,
        };
        let received = Received { epoch: self.epoch, database: self.database, tally };
        *self.group.0.oversized.lock() = None;
        if header.is_copy {
            let replaced = self.group.replace_state(&meta, received).await;
            // A copy that cannot be loaded still lets the replica purge its log.
            let is_stored =
                self.group.unloaded_bytes().is_some() && self.group.0.replica.epoch() == self.epoch;
            return match replaced {
                Err(failure) if !is_stored => Err(failure),
                _ => Ok(pb::SnapshotReply::default()),
            };
        }
        let vote = header.vote.as_ref().map(vote_from_pb);
        let vote = vote.ok_or_else(|| Failure::invalid("the snapshot header has no vote"))?;
        let snapshot = openraft::storage::Snapshot { meta, snapshot: SnapshotHandle::Received(received) };
        self.is_offered = true;
        let reply = self.group.raft().install_full_snapshot(vote, snapshot).await;
        let reply = reply.map_err(|_| Failure::stopping(self.group.id()))?;
        self.is_offered = false;
        if self.group.0.replica.epoch() == self.epoch {
            self.group.0.metrics.snapshots_installed.inc();
            tracing::info!(group = %self.group.id(), epoch = self.epoch, %tally, "installed a snapshot");
        }
        Ok(pb::SnapshotReply { vote: Some(vote_to_pb(&reply.vote)) })
    }
}

fn internal(error: io::Error) -> Failure {
    Failure::internal(error.to_string())
}

impl SnapshotSink for SnapshotReceiver {
    fn records(&mut self, chunk: Bytes) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let bytes = chunk.len();
            let records = unpack_records(chunk).map_err(|error| Failure::invalid(error.to_string()))?;
            self.loaded_bytes += records.iter().map(|(key, record)| loaded_bytes(key, record)).sum::<u64>();
            self.received_bytes += bytes as u64;
            self.check_copy_fits()?;
            self.check_disk_headroom(bytes)?;
            let family = self.database.family();
            let id = self.group.id();
            let epoch = self.epoch;
            let put = |(key, record): (Bytes, Bytes)| {
                WriteOp::put(family, disk_format::state_key(id, epoch, &key), record)
            };
            self.write(records.into_iter().map(put).collect()).await?;
            if planted::has(Mistake::SnapshotSwitchedEarly) {
                let (_, tally) = self.read_back().await.map_err(internal)?;
                self.install(tally).await?;
            }
            Ok(())
        })
    }

    fn finish(
        self: Box<Self>,
        end: pb::SnapshotEnd,
    ) -> BoxFuture<'static, Result<pb::SnapshotReply, Failure>> {
        // Runs as a task of its own. If the caller went away during the installation, the records must not be
        // deleted.
        let group = self.group.id();
        let tasks = self.group.0.replica.tasks.clone();
        let install = tasks.run("installation", self.check_and_install(end));
        Box::pin(async move { install.await.unwrap_or_else(|_| Err(Failure::stopping(group))) })
    }

    /// Completes when the sender has been replaced as the leader, which aborts the transfer. The next leader cannot
    /// send its own snapshot before that, and the link to the previous one may be narrow or dead.
    fn outdated(&self) -> BoxFuture<'static, pb::SnapshotReply> {
        let group = self.group.clone();
        let sender = if self.header.is_copy { None } else { self.header.vote };
        Box::pin(async move {
            loop {
                let own = vote_to_pb(&group.0.raft.server_metrics().borrow_watched().vote);
                if sender.is_some_and(|sender| sender.term < own.term)
                    && !planted::has(Mistake::OutdatedSnapshotReceived)
                {
                    tracing::info!(group = %group.id(), "giving up the snapshot of a replaced leader");
                    return pb::SnapshotReply { vote: Some(own) };
                }
                tokio::time::sleep(TERM_CHECK_INTERVAL).await;
            }
        })
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        let is_offered = self.is_offered && !planted::has(Mistake::OfferedSnapshotDeleted);
        if !is_offered && self.group.0.replica.epoch() != self.epoch {
            // Without a runtime, the node is stopping, and the next start deletes the records.
            let Ok(runtime) = Handle::try_current() else { return };
            let database = self.database;
            let engine = self.engine.clone();
            let ops = vec![database.delete_op(self.group.id(), self.epoch)];
            let mut writing = self.writing.take();
            if writing.is_some() && planted::has(Mistake::LastChunkKept) {
                writing = None;
            }
            runtime.spawn(async move {
                OptionFuture::from(writing).await;
                database.write(&engine, ops).await
            });
        }
    }
}
