//! Repairs a damaged replica by replacing its state, from a peer or from its own memory. Its log and its vote stay as
//! they are.

use super::{ASK_TIMEOUT, internal};
use crate::group::Group;
use crate::group::consensus::network::snapshot_header;
use crate::group::consensus::types::SnapshotMeta;
use crate::group::leader::progress::COOLDOWN_STALLS;
use crate::group::storage::replica::{Remedy, Replica};
use crate::group::storage::snapshot::{Received, SnapshotHandle};
use dtkv_contract::v1::Integrity;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::storage_v1::Verdict;
use dtkv_node_base::storage_v1::verdict::Finding;
use openraft::async_runtime::WatchReceiver;
use std::io;
use std::time::Duration;

/// How long a damaged leader waits for its successor.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    pub(super) async fn hand_over_then_repair(&self) {
        self.hand_over(HANDOVER_TIMEOUT).await;
        self.resign_if_log_is_too_short();
        self.repair().await;
    }

    /// Resigns if this leader is damaged and a voter needs entries that it has purged. A damaged leader sends no
    /// snapshot, so that voter would stay behind, although it may have the only sound state. Another damaged voter may
    /// still have those entries. If none has, each resigns at most once per cooldown.
    pub(crate) fn resign_if_log_is_too_short(&self) {
        let Some(term) = self.leads() else { return };
        if !self.has_damaged_records() {
            return;
        }
        let purged = self.0.raft.metrics().borrow_watched().purged.map_or(0, |id| id.index());
        let stored: Vec<u64> = self.successors().into_iter().map(|node| self.stored_by(node)).collect();
        let is_one_behind = stored.iter().any(|index| *index < purged);
        let could_one_lead = stored.iter().any(|index| *index >= self.0.log.last_index());
        let cooldown = self.0.options.stall_max() * COOLDOWN_STALLS;
        let is_cooling_down = self.0.quorum.offered_at().is_some_and(|at| at.elapsed() < cooldown);
        if is_one_behind && could_one_lead && !is_cooling_down {
            self.resign(term, "its state is damaged, and a voter lacks entries that it has purged");
            self.find_leader();
        }
    }

    /// Begins a repair, unless a new state is already on its way.
    pub(super) async fn repair(&self) {
        let Some(damage) = self.0.replica.damage() else { return };
        if self.0.receiving.try_lock().is_err() {
            return;
        }
        let begun = async {
            if damage.remedy == Remedy::Memory {
                let replica = self.0.replica.clone();
                self.run_repair_step(move || replica.check_space_to_store(replica.loaded_bytes())).await?;
            }
            // Quarantine the old state first. If that fails, a copy would have been sent in vain.
            if !damage.is_only_unreadable() {
                self.set_aside_if_doubted().await?;
            }
            match damage.remedy {
                Remedy::Memory => self.repair_from(Replica::store_machine).await,
                Remedy::Chosen(node) => self.request_copy([node], true).await,
                // Refusals are normal until the group has shrunk.
                Remedy::Reload => self.request_copy(self.member_nodes(), false).await.or(Ok(())),
                Remedy::Peers(first) => {
                    let others = self.member_nodes().into_iter().filter(|node| !first.contains(node));
                    self.request_copy(first.iter().copied().chain(others), false).await
                }
            }
        };
        if let Err(failure) = begun.await {
            self.record_repair_failure(failure);
        }
    }

    /// Whether the only sound state of the replica is in memory, or a new one is being stored.
    pub fn is_repairing_from_memory(&self) -> bool {
        let Some(damage) = self.0.replica.damage() else { return false };
        if self.fatal_error().is_some() {
            return false;
        }
        damage.remedy == Remedy::Memory || self.0.receiving.try_lock().is_err()
    }

    /// Makes everything durable that the replica has applied, so that it needs none of these entries after a restart. Waits
    /// until the disk has space for that.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn store_applied(&self) -> io::Result<()> {
        while !self.0.replica.checkpoint_if_space().await? {
            tokio::time::sleep(self.0.options.checkpoint_interval).await;
        }
        self.0.replica.flush_checkpoints().await
    }

    /// Shows in the status why the replica is still damaged.
    pub fn record_repair_failure(&self, failure: Failure) -> Failure {
        let mut why = failure.message.clone();
        if let Some(folder) = self.0.integrity.engine.damaged_tables() {
            why += &format!(" ({} takes room; move it to another disk if that is short)", folder.display());
        }
        let earlier = self.0.integrity.known.lock().repair_failure.replace(why);
        if earlier.is_none() {
            tracing::warn!(group = %self.id(), %failure, "cannot replace the state of the replica yet");
        }
        failure
    }

    /// Quarantines the stored state in a file if it is damaged or disputed. To be called before it is replaced or
    /// deleted.
    ///
    /// # Errors
    /// When the group has too many such files, or the disk is nearly full or fails.
    pub async fn set_aside_if_doubted(&self) -> Result<(), Failure> {
        let (integrity, _, _) = self.integrity();
        if !matches!(integrity, Integrity::Damaged | Integrity::Disputed)
            || self.0.integrity.kept_epoch == Some(self.0.replica.epoch())
            || planted::has(Mistake::NothingSetAside)
        {
            return Ok(());
        }
        let reason =
            self.0.replica.damage().map(|damage| damage.detail).or_else(|| Some(self.verdict()?.detail));
        self.set_aside(reason.unwrap_or_default()).await
    }

    /// Quarantines the stored state in a file, which stays until an administrator removes it.
    ///
    /// # Errors
    /// When the group has too many such files, or the disk is nearly full or fails.
    pub async fn set_aside(&self, reason: String) -> Result<(), Failure> {
        let replica = self.0.replica.clone();
        let set_aside = self.0.integrity.set_aside.clone();
        replica.checkpoint_now().await.map_err(internal)?;
        self.run_repair_step(move || {
            let (viewed, records) = replica.view();
            // If the tree in memory is sound, it has everything after an unreadable block, so the file may end there.
            let is_in_memory = replica.damage().is_some_and(|damage| damage.remedy == Remedy::Memory);
            let is_lost = |error: &io::Error| is_in_memory && replica.is_unreadable(error);
            let records = records.take_while(|item| !item.as_ref().is_err_and(is_lost));
            set_aside.write(replica.id(), viewed, &reason, records)
        })
        .await
    }

    async fn request_copy(
        &self,
        sources: impl IntoIterator<Item = NodeId>,
        is_chosen: bool,
    ) -> Result<(), Failure> {
        let mut sources: Vec<NodeId> = sources.into_iter().filter(|node| *node != self.node_id()).collect();
        {
            // A source that agrees may still be unable to send, so rotate through the sources.
            let mut known = self.0.integrity.known.lock();
            if let Some(last) = known.source.take() {
                known
                    .repair_failure
                    .get_or_insert_with(|| format!("the copy from {last} has not arrived; see its log"));
                let offset = sources.iter().position(|node| *node == last).map_or(0, |at| at + 1);
                sources.rotate_left(offset);
            }
        }
        let epoch = self.0.replica.epoch();
        let mut refusals = Vec::new();
        for node in sources {
            let (index_min, index_max) = self.0.replica.repairable_indexes().into_inner();
            let bytes_max = self.copy_bytes_max();
            let refused_index = self.refused_index().unwrap_or(0);
            let request = pb::CopyRequest { index_min, index_max, is_chosen, bytes_max, refused_index };
            match self.ask(node, Body::CopyRequest(request), ASK_TIMEOUT).await {
                Ok(_) => {
                    let mut known = self.0.integrity.known.lock();
                    known.source = Some(node);
                    known.replaceable_epoch = Some(epoch);
                    return Ok(());
                }
                Err(failure) => refusals.push(failure.message),
            }
        }
        self.0.integrity.known.lock().replaceable_epoch = None;
        let why =
            if refusals.is_empty() { "the group has no other one".to_owned() } else { refusals.join("; ") };
        Err(Failure::precondition(format!("no replica sends its state ({why})")))
    }

    /// Begins to send the last checkpoint to a damaged replica.
    pub(super) async fn send_copy(&self, to: NodeId, request: pb::CopyRequest) -> Result<(), Failure> {
        let id = self.id();
        let replica = &self.0.replica;
        match self.integrity().0 {
            Integrity::Damaged => return Err(Failure::precondition("its own state is damaged")),
            Integrity::Disputed if !request.is_chosen => {
                return Err(Failure::precondition("its own state is disputed"));
            }
            // An unloaded replica's checkpoint is old, and the size of the state after replaying the log is unknown.
            _ if replica.unloaded_bytes().is_some() => {
                return Err(Failure::precondition("its own state does not fit into memory"));
            }
            _ if request.bytes_max.is_some_and(|bytes_max| replica.loaded_bytes() > bytes_max) => {
                // The requester can store a snapshot that it cannot load, and the removal that shrinks the state may
                // need its vote.
                if self.slow_commit().is_some() {
                    self.give_up_log(request.refused_index);
                }
                return Err(Failure::precondition("its state is too large"));
            }
            _ if self.0.transport.is_sending_snapshot(to, id) => return Ok(()),
            _ => {}
        }
        // A copy must not be newer than the requester's log, which is full. Purge the entries that it has refused, so
        // that it gets a snapshot: a group that writes little would keep them forever.
        self.give_up_log(request.refused_index);
        if replica.checkpointed().is_none_or(|id| id.index() < request.index_min) {
            replica.checkpoint_now().await.map_err(internal)?;
        }
        let snapshot = replica.current_snapshot().await.map_err(internal)?;
        let fits = |meta: &SnapshotMeta| {
            meta.last_log_id.is_some_and(|id| (request.index_min..=request.index_max).contains(&id.index()))
        };
        let Some((meta, SnapshotHandle::Outgoing(records, state_bytes))) =
            snapshot.filter(|(meta, _)| fits(meta))
        else {
            let pb::CopyRequest { index_min, index_max, .. } = request;
            return Err(Failure::precondition(format!(
                "it has no checkpoint between {index_min} and {index_max}"
            )));
        };
        let header = pb::SnapshotHeader {
            is_copy: true,
            state_bytes,
            ..snapshot_header(id, self.generation(), &meta)
        };
        let sending = self.0.transport.send_snapshot(to, header, records);
        tokio::spawn(async move {
            if let Err(failure) = sending.await {
                tracing::warn!(group = %id, %failure, "cannot send the state to a damaged replica");
            }
        });
        Ok(())
    }

    /// Replaces the damaged state by records that this node has stored under a new epoch.
    pub(in crate::group) async fn replace_state(
        &self,
        meta: &SnapshotMeta,
        received: Received,
    ) -> Result<(), Failure> {
        let repaired = self.0.replica.repair(meta, received, self.0.log.clone()).await;
        repaired.map_err(|error| {
            self.record_repair_failure(Failure::precondition(format!("{}: {error}", self.id())))
        })?;
        self.0.metrics.repairs.inc();
        tracing::warn!(group = %self.id(), tally = %received.tally, "the state of the replica has been replaced");
        Ok(())
    }

    /// Replaces the damaged state by records that the replica has itself.
    async fn repair_from(
        &self,
        store: fn(&Replica) -> io::Result<(SnapshotMeta, Received)>,
    ) -> Result<(), Failure> {
        let _guard = self.0.receiving.lock().await;
        let _use = self.keep_awake();
        if !self.is_damaged() {
            return Ok(());
        }
        let replica = self.0.replica.clone();
        let storing = self.0.integrity.set_aside.storing.lock().await;
        let (meta, received) = self.run_repair_step(move || store(&replica)).await?;
        drop(storing);
        let replaced = self.replace_state(&meta, received).await;
        if self.0.replica.epoch() != received.epoch {
            let delete = received.database.delete_op(self.id(), received.epoch);
            received.database.write(&self.0.integrity.engine, vec![delete]).await.map_err(internal)?;
        }
        replaced
    }

    /// Lets the replica send its state again. The next comparison shows whether another one still differs.
    async fn end_dispute(&self) -> Result<(), Failure> {
        let Some(verdict) = self.verdict().filter(|verdict| verdict.finding() == Finding::Disputed) else {
            return Ok(());
        };
        {
            let mut known = self.0.integrity.known.lock();
            known.closed_index = known.latest.0;
            known.is_inconclusive = true;
        }
        self.save_verdict(Verdict { finding: Finding::Agreed.into(), detail: String::new(), ..verdict }).await
    }

    /// Carries out an administrator's decision to keep the state of the replica on `source`. Must not be cancelled.
    ///
    /// # Errors
    /// PRECONDITION when the node is not a member, or the replica's own records cannot be loaded.
    pub async fn keep_state_of(&self, source: NodeId) -> Result<(), Failure> {
        let has_others = self.member_nodes().iter().any(|node| *node != self.node_id());
        if source == self.node_id() && self.is_rolled_back() && (has_others || self.is_contradicted()) {
            // A rolled-back replica would refuse to send its state, after the others have given theirs up.
            return Err(Failure::precondition(if self.is_contradicted() {
                self.contradiction()
            } else {
                format!("the replica of {} went back in time; wait until it has caught up", self.id())
            }));
        }
        if source == self.node_id() {
            return match self.0.replica.damage() {
                None => self.end_dispute().await,
                Some(damage) if damage.remedy == Remedy::Reload => Err(Failure::precondition(damage.detail)),
                Some(damage) if damage.remedy == Remedy::Memory => {
                    self.repair_from(Replica::store_machine).await
                }
                _ => self.repair_from(Replica::copy_stored_state).await,
            };
        }
        if !self.member_nodes().contains(&source) {
            let message = format!("{source} is not a member of {}; dtkv group members lists them", self.id());
            return Err(Failure::precondition(message));
        }
        // Checkpoint first, so that the quarantine file has everything.
        self.0.replica.checkpoint_now().await.map_err(internal)?;
        self.mark_damaged_durably(format!("an administrator has chosen the state of {source}"), Some(source))
            .await
    }

    /// Marks the replica as damaged, durably.
    pub(in crate::group) async fn mark_damaged_durably(
        &self,
        detail: String,
        chosen: Option<NodeId>,
    ) -> Result<(), Failure> {
        let epoch = self.0.replica.epoch();
        let remedy = chosen.map_or(Remedy::Peers(Vec::new()), Remedy::Chosen);
        if !self.0.replica.mark_damaged(epoch, remedy, &detail) {
            let message = format!(
                "the replica of {} is installing a snapshot; nothing was changed, try again",
                self.id()
            );
            return Err(Failure::precondition(message));
        }
        let finding = Finding::Damaged.into();
        let chosen_node_id = chosen.map_or(0, |node| node.0);
        let agreed_index = self.integrity().2;
        self.0.integrity.known.lock().attempts = None;
        self.save_verdict(Verdict {
            epoch,
            finding,
            detail,
            agreed_index,
            chosen_node_id,
            ..Verdict::default()
        })
        .await
    }
}
