//! Disaster recovery. Again and again, backs a group up, takes away its quorum and revives it, and destroys and
//! restores it, with the code of `dtkv backup` and `dtkv group revive`. Commands are killed at random, and retried.

pub(super) mod revival;

use super::admin::CLUSTER;
use super::history::Recovered;
use super::{Program, attempt, retry_until_ok};
use crate::plan::{Addition, FAULTS_END, log_uniform};
use crate::time;
use crate::trace::{self, ProcessId, reach, require};
use anyhow::Result;
use dtkv_backup::{Backup, Key, Location, Progress, create, restore};
use dtkv_client::admin::Admin;
use dtkv_client::{Group, ListOptions};
use revival::{Loss, Revived};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The acknowledged writes, each to a key of its own, with their indexes.
type Written = BTreeMap<String, u64>;

struct Recovery {
    program: Program,
    admin: Admin,
    group: Group,
    written: RefCell<Written>,
    /// The highest index or fencing token of the earlier generations. `highest` includes the current one.
    highest_before: Cell<u64>,
    highest: Cell<u64>,
}

pub(super) async fn work(program: Program) {
    let recovery = Recovery {
        admin: program.client.admin(),
        group: program.client.group(program.setup().recovered_group()),
        program: program.clone(),
        written: RefCell::default(),
        highest_before: Cell::default(),
        highest: Cell::default(),
    };
    program.records.admin.borrow_mut().is_recovering = true;
    // A small node may never have the headroom for a shard.
    let has_keyspace = program.setup().has(Addition::History) && !program.setup().has_small_node;
    let keyspace = if has_keyspace { Some(Recovered::create(&program).await) } else { None };
    while revival::has_time() {
        match &keyspace {
            Some(keyspace) if rand::random_bool(0.75) => Box::pin(keyspace.round()).await,
            _ => recovery.round().await,
        }
        time::sleep(log_uniform(&mut rand::rng(), 1_000, 30_000)).await;
    }
    program.records.admin.borrow_mut().is_recovering = false;
}

impl Recovery {
    async fn round(&self) {
        self.write().await;
        let (backup, ()) =
            tokio::join!(retry_until_ok("the backup", async || self.back_up().await), self.write());
        self.write().await;
        let written = self.written.borrow().clone();
        self.loss().at_times(self.lose_and_revive()).await;
        let replicas = Some(rand::random_range(3..=self.program.setup().configs.len().min(5)));
        let options = restore::Options {
            groups: [(self.group.id(), self.group.id())].into(),
            replicas,
            ..Default::default()
        };
        while attempt("the restore", async || self.restore(&backup, &options).await).await.is_none() {
            // A node without memory may never take a replica.
            if time::now() >= FAULTS_END && !self.program.setup().has_enough_memory() {
                return;
            }
        }
        self.written.borrow_mut().extend(written);
        let index = backup.group(self.group.id()).expect("it was asked for").index;
        self.check("a restored group has exactly what its backup had", index, index).await;
        trace::reach(reach::RESTORED);
    }

    async fn write(&self) {
        for _ in 0..rand::random_range(1..4) {
            let key = format!("{:016x}", rand::random::<u64>());
            if let Ok(written) = self.group.put(&key, &key).await {
                self.record_index(written.index);
                self.written.borrow_mut().insert(key, written.index);
            }
        }
        let lock = self.group.lock("lock").expect("the key is valid");
        if let Ok(Some(token)) = lock.try_lock(time::ms(3_000), time::ms(0)).await {
            self.highest.update(|highest| highest.max(token.fencing_token()));
        }
    }

    fn record_index(&self, index: u64) {
        let before = self.highest_before.get();
        require!(index > before, "no index or token is given out again", "{index} after {before}");
        self.highest.update(|highest| highest.max(index));
    }

    /// Takes a backup and verifies it. Also includes a group or the keyspace of the other workloads, to cover sessions,
    /// TTLs and membership changes.
    async fn back_up(&self) -> Result<Backup> {
        let other = self.program.any_group();
        let acknowledged = [
            (other.id(), other.read(other.key("any")).await?.index),
            (self.group.id(), self.written.borrow().values().copied().max().unwrap_or(0)),
        ];
        let key = Key::parse(&[7; 32]).filter(|_| rand::random());
        let groups = acknowledged
            .iter()
            .skip(usize::from(other.keyspace_name().is_some()))
            .map(|(id, _)| *id)
            .collect();
        let keyspaces = other.keyspace_name().into_iter().map(str::to_owned).collect();
        let options = create::Options { groups, keyspaces, key, ..Default::default() };
        let backup =
            create::create(&self.admin, &Location::in_memory(), &options, &Progress::default()).await?;
        for (id, index) in acknowledged {
            let group = self
                .program
                .setup()
                .lineage(id)
                .find_map(|id| backup.manifest.groups_and_shards().find(|group| group.id == id))
                .expect("it was asked for");
            require!(
                group.index >= index,
                "a backup has all earlier writes",
                "g{id} at {}, not {index}",
                group.index
            );
            let verified = backup.verify(&[group], &Progress::default()).await;
            require!(verified.is_ok(), "a complete backup is undamaged", "{verified:?}");
        }
        Ok(backup)
    }

    fn loss(&self) -> Loss<'_> {
        Loss::new(&self.program, &self.admin, self.group.id())
    }

    async fn restore(&self, backup: &Backup, options: &restore::Options) -> Result<()> {
        for old in self.loss().replicas().await? {
            if old.origin.is_none_or(|origin| !origin.backup.contains(&backup.manifest.id)) {
                self.admin
                    .node(old.node_id)
                    .destroy_generation(CLUSTER, old.group_id, old.generation)
                    .await?;
            }
        }
        if restore::restore(&self.program.client, &self.admin, backup, options, &Progress::default())
            .await?
            .earlier
            > 0
        {
            trace::reach(reach::RESTORE_RESUMED);
        }
        Ok(())
    }

    async fn lose_and_revive(&self) {
        let Revived { kept, last_index, survivors } = self.loss().revive(self.write()).await;
        if self.check("a revival loses exactly what it names", kept, last_index).await {
            trace::reach(reach::REVIVAL_LOST_WRITES);
        }
        trace::reach(reach::REVIVED);
        let survivors: Vec<_> =
            survivors.iter().map(|node| self.program.setup().node_address(*node as ProcessId)).collect();
        retry_until_ok("the growth", async || Ok(self.admin.add_voters(self.group.id(), &survivors).await?))
            .await;
        self.write().await;
    }

    /// Checks that all writes up to index `kept` are there, and none after `last`. Returns whether any write is gone.
    async fn check(&self, rule: &str, kept: u64, last: u64) -> bool {
        let page =
            retry_until_ok("the listing", async || Ok(self.group.list("", ListOptions::default()).await?))
                .await;
        let mut written = self.written.borrow_mut();
        let count = written.len();
        written.retain(|key, index| {
            let found = page.nodes.iter().find(|node| node.key == key.as_bytes());
            let is_right = match found {
                Some(node) => {
                    // A put that a replaced leader never committed is retried, and then acknowledged at another index.
                    (node.update_index == *index || node.update_index.min(*index) > kept)
                        && node.update_index <= last
                        && node.value.as_deref() == Some(key.as_bytes())
                }
                None => *index > kept,
            };
            require!(
                is_right,
                rule,
                "{key} was written at {index}, and {kept} to {last} stay; found {found:?}"
            );
            found.is_some()
        });
        self.highest_before.set(self.highest.get());
        written.len() < count
    }
}
