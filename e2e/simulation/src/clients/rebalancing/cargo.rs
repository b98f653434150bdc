//! Writes the data that puts the nodes under memory pressure. It goes into the groups of the other workloads, and into
//! a keyspace that grows during the faults and splits automatically.

use crate::clients::{Program, retry_until_ok, trace_failure};
use crate::plan::FAULTS_FREEZE;
use crate::time::{self, Ms};
use crate::trace::{self, require};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Group, PutOptions};
use futures::future::join_all;
use std::ops::Range;

const VALUE_BYTES: usize = 16 << 10;
/// The group that does not fit on a small node, and the number of its keys.
const HEAVY_GROUP: u32 = 1;
const HEAVY_KEYS: Range<usize> = 64..88;
/// The keys of all other groups together.
const LIGHT_KEYS: Range<usize> = 24..56;
const GROWING_KEYSPACE: &str = "growing";
const GROWING_KEYS: usize = 32;
const GROWING_SHARDS_MAX: u32 = 3;
const GROWING_PAUSE: Ms = 5_000;
const RETRY_AFTER: Ms = 1_000;

/// The acknowledged keys of a group or a keyspace.
pub(super) struct Written {
    group: Group,
    keys: Vec<String>,
}

pub(super) async fn load(program: &Program) -> Vec<Written> {
    let light_keys = rand::random_range(LIGHT_KEYS) / (program.setup().used().count() - 1);
    let fill = |id: u32| {
        let count = if id == HEAVY_GROUP { rand::random_range(HEAVY_KEYS) } else { light_keys };
        let group_handle = program.group_handle(id);
        let keys = (0..count).map(|number| group_handle.key(&format!("cargo.{number}"))).collect();
        write(program, Group::clone(&group_handle), keys, 0)
    };
    let (mut written, grown) = tokio::join!(join_all(program.setup().used().map(fill)), grow(program));
    written.push(grown);
    written
}

async fn grow(program: &Program) -> Written {
    let new = NewKeyspace::new(GROWING_KEYSPACE).partition_depth(1).max_shards(GROWING_SHARDS_MAX);
    let admin = program.client.admin();
    while let Err(error) = Box::pin(admin.keyspace_create(&new)).await {
        trace::event(&format!("the create of the growing keyspace failed: {error}"));
        time::sleep(RETRY_AFTER).await;
    }
    let keys = (0..GROWING_KEYS).map(|number| format!("cargo-{number}.value")).collect();
    write(program, program.client.keyspace(GROWING_KEYSPACE), keys, GROWING_PAUSE).await
}

/// Writes the keys one by one while no node is full, until the faults freeze.
async fn write(program: &Program, group: Group, mut keys: Vec<String>, pause: Ms) -> Written {
    let options = PutOptions { create_parents: true, ..PutOptions::default() };
    let value = vec![b'c'; VALUE_BYTES];
    let mut count = 0;
    while count < keys.len() && time::now() < FAULTS_FREEZE {
        let is_written = program.records.may_grow.get()
            && trace_failure("a write of the cargo", group.put_with(&keys[count], &value, options).await)
                .is_ok();
        count += usize::from(is_written);
        time::sleep(if is_written { pause } else { RETRY_AFTER }).await;
    }
    keys.truncate(count);
    Written { group, keys }
}

pub(super) async fn check(written: &[Written]) {
    join_all(written.iter().map(Written::check)).await;
}

impl Written {
    async fn check(&self) {
        for key in &self.keys {
            let node = retry_until_ok("a read of the cargo", async || Ok(self.group.get(key).await?)).await;
            let bytes = node.and_then(|node| node.value).map(|value| value.len());
            require!(
                bytes == Some(VALUE_BYTES),
                "a group keeps its keys when it moves",
                "{key} has {bytes:?} bytes"
            );
        }
    }
}
