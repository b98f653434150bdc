//! Exports the state of a replica: for a backup, or to revive its group after a permanent loss of quorum.

use crate::group::Group;
use crate::group::consensus::types::log_id_to_pb;
use crate::group::integrity::set_aside::SetAside;
use crate::group::storage::replica::read_back::Viewed;
use crate::group::storage::snapshot::{Records, SnapshotHandle};
use crate::group::storage::stored_state::{self, Database};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::LogId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::tally::Tally;
use dtkv_node_machine::machine::Inheritance;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a backup waits for a replica that lags. Another one is probably quicker then.
const LAG_MAX: Duration = Duration::from_secs(5);
const LAG_CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Group {
    /// The records of a checkpoint at `min_index` or later, and its last entry. The iterator ends with an error if the
    /// records do not match their tally.
    ///
    /// # Errors
    /// GROUP_NOT_READY when the replica lags or its state is in doubt.
    pub async fn records_from(&self, min_index: u64) -> Result<(LogId, Records), Failure> {
        let replica = &self.0.replica;
        let _use = self.keep_awake();
        let began = clock::now();
        let not_ready = |why: &str| {
            let message = format!("the replica of {} on {} {why}", self.id(), self.node_id());
            Failure::new(Reason::GroupNotReady, message)
        };
        while replica.applied_index() < min_index && began.elapsed() < LAG_MAX {
            tokio::time::sleep(LAG_CHECK_INTERVAL).await;
        }
        let is_skipped = planted::has(Mistake::BackupOfOldCheckpoint);
        if !is_skipped && !replica.checkpoint_if_space().await.map_err(internal)? {
            return Err(not_ready("has no room for a checkpoint yet; if that lasts, enlarge its disk"));
        }
        let snapshot = replica.current_snapshot().await.map_err(internal)?;
        replica.check_sound()?;
        if replica.is_disputed() || self.is_rolled_back() || self.is_contradicted() {
            return Err(not_ready("may differ from the others; see dtkv status"));
        }
        match snapshot.map(|(meta, handle)| (meta.last_log_id, handle)) {
            Some((Some(last), SnapshotHandle::Outgoing(records, _)))
                if last.index() >= min_index || is_skipped =>
            {
                Ok((log_id_to_pb(&last), records))
            }
            _ => Err(not_ready(&format!("has not reached index {min_index}"))),
        }
    }

    /// Checks that the log ends with this entry.
    ///
    /// # Errors
    /// PRECONDITION.
    pub fn check_log_end(&self, expected: LogId) -> Result<(), Failure> {
        if self.0.log.last_id().as_ref().map(log_id_to_pb) == Some(expected) {
            return Ok(());
        }
        Err(Failure::precondition(format!(
            "the log of {} on {} does not end at index {} of term {}; make a new proposal",
            self.id(),
            self.node_id(),
            expected.index,
            expected.term
        )))
    }

    /// Stops the replica, and writes the state at the end of its log for the next generation, under an epoch of its own.
    /// What the replica has stored stays as it is, so it can be started again.
    ///
    /// # Errors
    /// When the log ends elsewhere, the replica is damaged, or memory or the engine fails.
    pub async fn store_final_state(
        &self,
        end: LogId,
        epoch: u64,
        open_shards: u64,
    ) -> Result<Tally, Failure> {
        self.stop_for_revival().await?;
        self.check_log_end(end)?;
        let replica = self.0.replica.clone();
        let log = self.0.log.clone();
        let stored = dtkv_host::thread::spawn_blocking(move || {
            let mut machine = replica.final_machine(&log)?;
            machine.yield_to(open_shards);
            let mut inheritance = Inheritance::new(log.engine().format(), machine.tree.counters().clock_ms);
            let records = machine.records().map(|(key, record)| {
                let record = inheritance.convert(&key, &record).unwrap_or(record);
                Ok((key, record))
            });
            stored_state::store(log.engine(), (replica.id(), Database::State, epoch), records)
        });
        stored.await.map_err(io::Error::other).flatten().map_err(internal)
    }

    /// Stops the replica, and quarantines the state at the end of its log. The applied state would not do: after a restart
    /// without a quorum, it lacks the last acknowledged writes. The replica can be started again.
    ///
    /// # Errors
    /// When the replica is damaged, the group has too many such files, or memory or the disk fails.
    pub async fn set_final_state_aside(
        &self,
        files: Arc<SetAside>,
        reason: &'static str,
    ) -> Result<(), Failure> {
        self.stop_for_revival().await?;
        let replica = self.0.replica.clone();
        let log = self.0.log.clone();
        let written = dtkv_host::thread::spawn_blocking(move || {
            let viewed = Viewed { epoch: replica.epoch(), index: log.last_index(), tally: Tally::default() };
            let machine = replica.final_machine(&log)?;
            let records = machine.records().map(|(key, record)| Ok((key.into(), record.into())));
            files.write(replica.id(), viewed, reason, records)
        });
        let written = written.await.map_err(io::Error::other).flatten();
        written.map_err(|error| {
            Failure::internal(format!("cannot set the state of {} aside: {error}", self.id()))
        })
    }

    async fn stop_for_revival(&self) -> Result<(), Failure> {
        self.0.is_reviving.store(true, Ordering::SeqCst);
        self.shutdown().await;
        // Flush both, because a restart assumes that everything it finds is durable.
        self.0.replica.flush_checkpoints().await.and(self.0.log.flush().await).map_err(internal)
    }
}

fn internal(error: io::Error) -> Failure {
    Failure::internal(format!("cannot read the state of the replica: {error}"))
}
