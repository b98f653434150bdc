//! Answers the calls of a split from the replicas of this node.

use super::calls::TIMEOUT;
use super::throttle::Throttle;
use bytes::Bytes;
use dtkv_contract::keyspace::catalog::entry_key;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Code, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::split_call::Call;
use dtkv_node_base::peer_v1::{Attempt, ChangeEntry, ChildProgress, ChildStep, Deferral};
use dtkv_node_raft::group::Group;
use dtkv_node_raft::group::split::pack_step;
use dtkv_node_raft::store::Store;
use prost::Message;

pub(super) struct Handler {
    pub store: Store,
    pub throttle: Throttle,
}

impl Handler {
    /// Returns the encoded answer.
    pub async fn answer(&self, id: GroupId, call: Call) -> Result<Vec<u8>, Failure> {
        match call {
            Call::Step(step) => return Ok(self.commit_in_child(id, step).await?.encode_to_vec()),
            Call::OpenShards(_) => return Ok(self.store.open_shards(id).await?.encode_to_vec()),
            Call::IsAbandoned(attempt) => return Ok(self.is_abandoned(id, attempt).await?.encode_to_vec()),
            Call::Create(create) => self.store.create_child(id, create).await?,
            Call::CheckOpen(_) => self.check_open(id)?,
            Call::ChangeEntry(change) => self.change_entry(id, &change).await?,
            Call::Announce(shards) => {
                if let Some((number, _)) = numbers_of(id.0) {
                    self.store.record_shard_count(number, shards);
                }
            }
        }
        Ok(Vec::new())
    }

    /// Checks that a shard serves its keys. The caller then drops its own copy of them, so an empty replacement must
    /// not count.
    fn check_open(&self, id: GroupId) -> Result<(), Failure> {
        let shard = self.store.group(id)?;
        shard.check_stamp(0, false)?;
        if shard.is_empty_replacement() {
            return Err(Failure::precondition(format!(
                "{id} was given up, so it lacks the keys of its parent"
            )));
        }
        Ok(())
    }

    async fn is_abandoned(&self, id: GroupId, attempt: Attempt) -> Result<bool, Failure> {
        let parent = self.store.group(id)?;
        parent.read_tree(Consistency::Linearizable, clock::now() + TIMEOUT, |_, _| ()).await?;
        Ok(parent.is_abandoned(attempt))
    }

    async fn change_entry(&self, id: GroupId, change: &ChangeEntry) -> Result<(), Failure> {
        let catalog = self.store.group(id)?;
        let answer = catalog.write_entry(pack_change(change), 1, None, clock::now() + TIMEOUT).await?;
        if answer.results[..] != [Code::Success as u8] {
            return Err(Failure::precondition("another change of the catalog came first"));
        }
        Ok(())
    }

    async fn commit_in_child(&self, id: GroupId, step: ChildStep) -> Result<ChildProgress, Failure> {
        let child = self.store.group(id)?;
        if child.shard().is_some() && !step.is_copy {
            return Ok(ChildProgress { tree_bytes: child.tree_bytes(), ..ChildProgress::default() });
        }
        if child.pending_attempt() != Some(step.attempt) {
            let message = format!("the replica of {id} is from another attempt");
            return Err(Failure::new(Reason::GroupNotReady, message));
        }
        let progress = if step.is_copy { self.admit(&child, &step).await? } else { ChildProgress::default() };
        if let Some(deferral) = &progress.deferral {
            // A parent that runs 0.25.0 would mistake any answer for an acknowledgement, so it gets a failure.
            if step.stored_bytes == 0 {
                return Err(Failure::new(Reason::GroupNotReady, deferral.reason.clone()));
            }
            return Ok(progress);
        }
        if child.commit_packed_step(pack_step(&step.step)).await?.is_none() {
            return Err(Failure::precondition(format!("{id} has lost a part of its copy")));
        }
        Ok(ChildProgress { tree_bytes: child.tree_bytes(), ..progress })
    }

    /// Waits a while until all voters are close behind the leader, and have headroom for a piece.
    async fn admit(&self, child: &Group, piece: &ChildStep) -> Result<ChildProgress, Failure> {
        let bytes = piece.stored_bytes.max(piece.step.len() as u64);
        match child.wait_for_voters().await {
            Ok(()) => Ok(self.throttle.admit(child, bytes, piece.is_urgent).await),
            Err(lag) if lag.reason == Reason::GroupNotReady => {
                let deferral = Deferral {
                    reason: lag.message,
                    missing_bytes: 0,
                    missing_entries: lag_of(child),
                    lag_bytes: child.lag_bytes(),
                };
                Ok(ChildProgress { deferral: Some(deferral), ..ChildProgress::default() })
            }
            Err(failure) => Err(failure),
        }
    }
}

/// The number of entries that the slowest follower lacks.
fn lag_of(group: &Group) -> u64 {
    let status = group.status_now();
    status.peers.iter().map(|peer| status.last_index.saturating_sub(peer.match_index)).max().unwrap_or(0)
}

fn pack_change(ChangeEntry { name, before, after }: &ChangeEntry) -> Bytes {
    let key = entry_key(name);
    let mut ops = Vec::new();
    Op { expect: Some(before), has_new_value: true, ..Op::new(Kind::CompareAndSet, key.as_bytes(), after) }
        .pack(&mut ops);
    ops.into()
}
