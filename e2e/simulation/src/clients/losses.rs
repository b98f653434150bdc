//! Accepted losses. Again and again, has the disk of a voter rolled back, so that its group has no majority, and accepts
//! the loss with the code of `dtkv cluster accept-loss`. Commands are killed at random, and retried.
//!
//! The other groups must outlast the rollback, so it strikes one node. A sole voter then loses writes. Beside a second
//! voter, nothing is lost, and that one continues.

use super::{Program, retry_until_ok};
use crate::plan::{FAULTS_BEGIN, FAULTS_FREEZE, pick};
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, conditions, require};
use anyhow::{Context, ensure};
use dtkv_client::admin::Admin;
use dtkv_client::v1::GroupStatus;
use dtkv_client::{Change, EventWatch, Group};
use std::cell::Cell;

pub(super) const VOTERS: [u64; 2] = [1, 2];
const KEY: &str = "key";
const LOCK: &str = "lock";
const WATCH_RULE: &str = "no watch continues across an accepted loss";
/// No round begins later than this before the faults freeze.
const ROUND_MIN: Ms = 20_000;

/// The steps of a rollback, by which this workload and the nemesis take turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Rollback {
    /// None was asked for, or the cluster did not become quiet enough for it.
    #[default]
    None,
    Requested(ProcessId),
    Copied,
    Done,
}

struct Losses {
    program: Program,
    admin: Admin,
    group: Group,
    /// The highest index or fencing token of the earlier generations. `highest` includes the current one.
    highest_before: Cell<u64>,
    highest: Cell<u64>,
}

pub(super) async fn work(program: Program, id: u32) {
    let admin = program.client.admin();
    let losses = Losses {
        admin,
        group: program.client.group(id),
        program,
        highest_before: Cell::default(),
        highest: Cell::default(),
    };
    losses.program.records.admin.borrow_mut().is_recovering = true;
    time::sleep(FAULTS_BEGIN.saturating_sub(time::now())).await;
    while time::now() < FAULTS_FREEZE - ROUND_MIN {
        Box::pin(losses.round()).await;
        // No other fault begins while a rollback waits, so leave them time.
        time::sleep(rand::random_range(5_000..60_000)).await;
    }
    losses.program.records.admin.borrow_mut().is_recovering = false;
}

impl Losses {
    async fn round(&self) {
        let before_copy = self.write().await;
        let old = self.leader().await;
        let mut running = self.group.watch_events(KEY).from(before_copy).start();
        let Some(after_copy) = self.roll_back(pick(&mut rand::rng(), &old.voters) as ProcessId).await else {
            return;
        };
        let old_highest = self.highest.get();
        self.highest_before.set(old_highest);
        retry_until_ok("the acceptance", async || self.accept(&old).await).await;

        retry_until_ok("the clean-up", async || self.remove_set_aside().await).await;

        let is_sole_voter = old.voters.len() == 1;
        let kept = if is_sole_voter { before_copy } else { after_copy };
        let found = retry_until_ok("the read", async || Ok(self.group.get(KEY).await?)).await;
        let found = found.map(|node| node.update_index);
        require!(found >= Some(kept), "an accepted loss keeps what a replica has", "{found:?}, not {kept}");
        if is_sole_voter {
            let voters = VOTERS.map(|node| self.program.setup().node_address(node as ProcessId));
            retry_until_ok("the growth", async || {
                Ok(self.admin.add_voters(self.group.id(), &voters).await?)
            })
            .await;
        }
        self.write().await;
        expect_resync(&mut running, old_highest).await;
        expect_resync(&mut self.group.watch_events(KEY).from(after_copy + 1).start(), old_highest).await;
        trace::count(if is_sole_voter {
            conditions::LOSS_ACCEPTED
        } else {
            conditions::LOSS_ACCEPTED_BESIDE_VOTER
        });
    }

    async fn leader(&self) -> GroupStatus {
        retry_until_ok("the status", async || Ok(self.admin.group_status(self.group.id(), true).await?)).await
    }

    /// Takes the lock if it is free, and writes the key. Returns the index of that write.
    async fn write(&self) -> u64 {
        let lock = self.group.lock(LOCK).expect("the key is valid");
        if let Ok(Some(guard)) = lock.try_lock(time::ms(3_000), time::ms(0)).await {
            self.record(guard.fencing_token());
        }
        let written = retry_until_ok("the write", async || Ok(self.group.put(KEY, "value").await?)).await;
        self.record(written.index);
        written.index
    }

    fn record(&self, index: u64) {
        let before = self.highest_before.get();
        require!(index > before, "no index or token is given out again", "{index} after {before}");
        self.highest.update(|highest| highest.max(index));
    }

    /// Has the disk of a node copied, writes, and waits until the node has started from that copy. Returns the index of
    /// the last write, or `None` if the nemesis has found no time for the rollback.
    async fn roll_back(&self, node: ProcessId) -> Option<u64> {
        let state = &self.program.records.admin;
        state.borrow_mut().rollback = Rollback::Requested(node);
        // No copy is restored while the administrator is busy.
        state.borrow_mut().busy += 1;
        self.wait_while(Rollback::Requested(node)).await;
        let mut last_index = 0;
        for _ in 0..rand::random_range(1..4) {
            last_index = self.write().await;
        }
        state.borrow_mut().busy -= 1;
        (self.wait_while(Rollback::Copied).await == Rollback::Done).then_some(last_index)
    }

    /// Waits for the next step, unless the nemesis has stopped.
    async fn wait_while(&self, step: Rollback) -> Rollback {
        let current = || self.program.records.admin.borrow().rollback;
        while current() == step && time::now() <= FAULTS_FREEZE {
            time::sleep(100).await;
        }
        current()
    }

    async fn accept(&self, old: &GroupStatus) -> anyhow::Result<()> {
        let proposal = self.admin.propose_accepted_loss(&[], &[old.group_id]).await?;
        self.admin.revive(&proposal).await?;
        let report = self.admin.groups().await?;
        let group =
            report.groups.iter().find(|group| group.group_id == old.group_id).context("no replica")?;
        let is_replaced = group.replicas.iter().all(|replica| replica.generation != old.generation);
        ensure!(is_replaced, "the old generation is still there");
        Ok(())
    }

    /// A node keeps only a few states of a group, so an administrator removes those that an acceptance has set aside.
    async fn remove_set_aside(&self) -> anyhow::Result<()> {
        for node in VOTERS.map(|id| self.admin.node(id)) {
            let states = node.list_set_aside().await?;
            for state in states.iter().filter(|state| state.reason.contains("a loss was accepted")) {
                node.remove_set_aside(&state.name).await?;
            }
        }
        Ok(())
    }
}

/// Checks that a watch reloads its state before it reports any event of the new generation.
async fn expect_resync(watch: &mut EventWatch, old_highest: u64) {
    loop {
        match watch.next().await {
            Ok(Change::Resynced(resync)) if resync.index > old_highest => return,
            Ok(Change::Resynced(_)) => {}
            Ok(Change::Event(event)) if event.index <= old_highest => {}
            Ok(Change::Event(event)) => return trace::violation(WATCH_RULE, format!("{event:?}")),
            Err(error) => return trace::event(&format!("the watch has failed: {error}")),
        }
    }
}
