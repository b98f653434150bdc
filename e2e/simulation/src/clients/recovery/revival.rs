//! Takes away the quorum of a group or a shard, and revives it.

use crate::clients::{Program, retry_until_ok};
use crate::plan::FAULTS_FREEZE;
use crate::time::{self, Ms};
use crate::trace::{self, require};
use anyhow::{Context, Result};
use dtkv_client::admin::Admin;
use dtkv_client::admin::revival::Survivor;
use dtkv_client::v1::GroupStatus;
use dtkv_node_base::planted::{self, Mistake};
use rand::seq::SliceRandom;
use std::cell::Cell;

/// The timeout of a revival that other faults delay. Other groups suffer while its nodes are down.
const LOST_MAX: Ms = 40_000;

pub(in crate::clients) struct Loss<'a> {
    program: &'a Program,
    admin: &'a Admin,
    group: u32,
}

pub(in crate::clients) struct Revived {
    /// The writes up to this index must be there, and none after `last_index`.
    pub kept: u64,
    pub last_index: u64,
    pub survivors: Vec<u64>,
}

/// Whether lost nodes would be back before the faults freeze.
pub(super) fn has_time() -> bool {
    time::now() < FAULTS_FREEZE - LOST_MAX
}

impl<'a> Loss<'a> {
    pub fn new(program: &'a Program, admin: &'a Admin, group: u32) -> Loss<'a> {
        Loss { program, admin, group }
    }

    /// Randomly runs or skips `work`, which calls [`Loss::revive`]. Afterwards the lost nodes return with their old
    /// replicas.
    pub async fn at_times(&self, work: impl Future<Output = ()>) {
        if rand::random() && has_time() {
            let _ = tokio::time::timeout(time::ms(LOST_MAX), work).await;
            self.lose(&[]);
        }
    }

    pub async fn replicas(&self) -> Result<Vec<GroupStatus>> {
        let groups = self.admin.groups().await?.groups.into_iter();
        Ok(groups.filter(|group| group.group_id == self.group).flat_map(|group| group.replicas).collect())
    }

    fn lose(&self, nodes: &[u64]) {
        trace::event(&format!("the lost nodes are {nodes:?}"));
        self.program.records.admin.borrow_mut().lost = nodes.to_vec();
    }

    /// Stops a majority of the voters, and revives the group from the rest. One survivor may be down during
    /// `last_writes`, and miss them.
    pub async fn revive(&self, last_writes: impl Future<Output = ()>) -> Revived {
        let leader = async || Ok(self.admin.group_status(self.group, true).await?);
        let mut voters = retry_until_ok("the status", leader).await.voters;
        voters.shuffle(&mut rand::rng());
        let (survivors, lost) = voters.split_at(voters.len() / 2);
        self.lose(&survivors[..rand::random_range(0..2)]);
        last_writes.await;
        let old = retry_until_ok("the status", leader).await;
        self.lose(lost);
        let newest = Cell::new(None);
        let source = Cell::new(0);
        let revive = async || {
            let mut proposal = self.admin.propose_revival(lost, &[self.group]).await?;
            if let Some(revival) = proposal.revivals.first_mut() {
                let all = revival.others.iter().chain([&revival.source]).copied();
                newest.set(all.max_by_key(|replica| (replica.last_term, replica.last_index)));
                if let Some(other) = revival.others.last_mut()
                    && planted::has(Mistake::ShorterLogRevived)
                {
                    std::mem::swap(&mut revival.source, other);
                }
                source.set(revival.source.node_id);
            }
            self.admin.revive(&proposal).await?;
            newest.get().context("nothing is proposed")
        };
        let Survivor { last_term, last_index, uncommitted, .. } = retry_until_ok("the revival", revive).await;
        let mut generations = retry_until_ok("the survey", async || self.replicas().await)
            .await
            .into_iter()
            .map(|it| it.generation);
        let first = generations.next();
        require!(
            first != Some(old.generation) && generations.all(|other| Some(other) == first),
            "a revival leaves one new generation",
            "after the revival on n{}",
            source.get()
        );
        // The end of a log from an earlier term may have been replaced.
        let kept = if last_term >= old.term { last_index } else { last_index - uncommitted };
        Revived { kept, last_index, survivors: survivors.to_vec() }
    }
}
