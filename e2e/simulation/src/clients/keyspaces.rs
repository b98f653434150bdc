//! Creates and destroys a keyspace of the same name again and again, with the code of `dtkv keyspace`, while unaware
//! clients use that name. Commands are killed at random, and retried.

use super::{Program, attempt, retry_until_ok};
use crate::plan::{Addition, FAULTS_END, WORK_END, log_uniform, pick};
use crate::time;
use crate::trace::{self, reach, require};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{ListOptions, PutOptions};
use std::collections::BTreeMap;

pub(crate) const NAME: &str = "passing";

#[derive(Default)]
pub(crate) struct KeyspaceLifecycle {
    pub(super) is_running: bool,
    /// Whether the name is free: from a successful destroy until the next create.
    pub is_free: bool,
    /// The last create was killed, and the destroy after it found nothing. Its write may still be committed.
    has_open_create: bool,
    /// The number of the keyspace, from the success of its create until its destroy.
    ready: Option<u32>,
    /// The keys whose writes began and succeeded while one keyspace was ready, each with that keyspace's number.
    written: BTreeMap<String, u32>,
}

pub(super) async fn administer(program: Program) {
    let admin = program.client.admin();
    let keyspace_lifecycle = &program.records.keyspace_lifecycle;
    let mut last = 0;
    keyspace_lifecycle.borrow_mut().is_running = true;
    time::sleep(rand::random_range(0..60_000)).await;
    while time::now() < FAULTS_END {
        keyspace_lifecycle.borrow_mut().is_free = false;
        if let Some(number) = create(&program).await {
            require!(number > last, "no number of a keyspace is used again", "{number} after {last}");
            trace::reach(if last == 0 { reach::KEYSPACE_CREATED } else { reach::KEYSPACE_RECREATED });
            (last, keyspace_lifecycle.borrow_mut().ready) = (number, Some(number));
            visit(&program).await;
            time::sleep(log_uniform(&mut rand::rng(), 2_000, 30_000)).await;
            if program.setup().has(Addition::Splits) {
                // The destroy may meet a split at any step.
                let kill_after = time::ms(log_uniform(&mut rand::rng(), 100, 8_000));
                let _ = tokio::time::timeout(kill_after, admin.keyspace_set_shards(NAME, 3, |_| ())).await;
            }
            visit(&program).await;
        }
        let was_ready = keyspace_lifecycle.borrow_mut().ready.take().is_some();
        let was_found =
            retry_until_ok("the destroy of a keyspace", async || Ok(admin.keyspace_destroy(NAME).await?))
                .await;
        keyspace_lifecycle.borrow_mut().has_open_create = !was_ready && !was_found;
        if was_found {
            trace::reach(if was_ready { reach::KEYSPACE_DESTROYED } else { reach::KEYSPACE_GIVEN_UP });
        }
        keyspace_lifecycle.borrow_mut().is_free = true;
        time::sleep(log_uniform(&mut rand::rng(), 500, 60_000).min(FAULTS_END.saturating_sub(time::now())))
            .await;
    }
    keyspace_lifecycle.borrow_mut().is_running = false;
}

/// Creates the keyspace and returns its number, or `None` if the command is given up.
async fn create(program: &Program) -> Option<u32> {
    let (depth, shards) = pick(&mut rand::rng(), &[(0, 1), (2, 1), (2, 2), (2, 2)]);
    let new = NewKeyspace::new(NAME)
        .partition_depth(depth)
        .shards(shards)
        .quota_bytes(pick(&mut rand::rng(), &[0, 1 << 30]));
    let admin = program.client.admin();
    if rand::random_bool(0.3) {
        // Kill the command after about as long as it takes without faults.
        let kill_after = time::ms(rand::random_range(1..60) * program.setup().tick);
        return Some(
            tokio::time::timeout(kill_after, admin.keyspace_create(&new)).await.ok()?.ok()?.0.number,
        );
    }
    let has_open_create = program.records.keyspace_lifecycle.borrow().has_open_create;
    let command = async || match admin.keyspace_create(&new).await {
        Err(error) if has_open_create && error.message().contains("exists already") => Ok(None),
        result => Ok(Some(result?)),
    };
    loop {
        if let Some(created) = attempt("the create of a keyspace", &command).await {
            let (keyspace, is_new) = created?;
            if !is_new {
                trace::reach(reach::KEYSPACE_RESUMED);
            }
            return Some(keyspace.number);
        }
        // A node without memory may never take a shard.
        if time::now() >= FAULTS_END && !program.setup().has_enough_memory() {
            return None;
        }
    }
}

pub(super) async fn work(program: Program) {
    while time::now() < WORK_END {
        visit(&program).await;
        time::sleep(rand::random_range(0..15_000)).await;
    }
}

/// Writes a new key and lists all keys, in random order, so that either call can meet a stale shard map.
async fn visit(program: &Program) {
    let keyspace = program.client.keyspace(NAME);
    let keyspace_lifecycle = &program.records.keyspace_lifecycle;
    for writes in pick(&mut rand::rng(), &[[true, false], [false, true]]) {
        let (life, written) =
            (keyspace_lifecycle.borrow().ready, keyspace_lifecycle.borrow().written.clone());
        let lasting = || if life == keyspace_lifecycle.borrow().ready { life } else { None };
        if writes {
            let key = format!("keys.{:016x}", rand::random::<u64>());
            let options = PutOptions { create_parents: true, ..PutOptions::default() };
            let put = program
                .answered("a write to a passing keyspace", keyspace.put_with(&key, "v", options).await);
            if let Some(life) = put.ok().and(lasting()) {
                keyspace_lifecycle.borrow_mut().written.insert(key, life);
            }
            continue;
        }
        let page = keyspace.list("", ListOptions { recursive: true, ..ListOptions::default() }).await;
        let Some((page, life)) = program.answered("a list of a passing keyspace", page).ok().zip(lasting())
        else {
            continue;
        };
        for (key, of) in written {
            let is_there = page.nodes.iter().any(|node| node.key == key);
            require!(
                is_there == (of == life),
                "a keyspace has its own keys and no others",
                "{key} of number {of} is in number {life}: {is_there}"
            );
        }
    }
}
