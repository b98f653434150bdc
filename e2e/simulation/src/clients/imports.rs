//! Fills large directories, counts their keys, and removes them.

use super::{GroupHandle, Program, trace_failure};
use crate::plan::{FAULTS_END, log_uniform};
use crate::time::{self, Ms};
use crate::trace::{self, conditions, require};
use dtkv_client::limits::VALUE_BYTES_MAX;
use dtkv_client::{Client, Error, Group, ListOptions, PutOptions, RemoveOptions};
use rand::RngExt;
use rand::rngs::SmallRng;

/// The directory is removed when the faults end.
pub(super) const DIRECTORY: &str = "imported";
const BALLAST: &str = "ballast";
/// The time for a large request on a local network.
const LARGE_TIMEOUT: Ms = 20_000;
const RULE: &str = "directories keep their keys until they are removed";

pub(super) async fn add_ballast(program: &Program) -> Result<(), Error> {
    fill(&program.first_group(), BALLAST, program.setup().ballast_keys, 2_000).await
}

pub(super) async fn count_ballast(program: &Program) {
    let keys = program.setup().ballast_keys;
    if keys == 0 {
        return;
    }
    loop {
        match trace_failure("a list of the ballast", count(&program.first_group(), BALLAST).await) {
            Ok(found) => return require!(found == keys, RULE, "{BALLAST} has {found} of {keys}"),
            Err(_) => time::sleep(200).await,
        }
    }
}

pub(super) async fn import(
    program: &Program,
    group: u32,
    lasts: Ms,
    rng: &mut SmallRng,
) -> Result<(), Error> {
    let group = program.group_handle(group);
    let directory = format!("{DIRECTORY}.{:x}", rng.random::<u32>());
    let keys = log_uniform(rng, 32, 400) as usize;
    let value_bytes = log_uniform(rng, 100, 6_000) as usize;
    let filled = fill(&group, &directory, keys, if keys.is_multiple_of(8) { 0 } else { value_bytes }).await;
    time::sleep(lasts).await;
    if filled.is_ok()
        && let Ok(found) = count(&group, &directory).await
    {
        require!(found == keys || time::now() >= FAULTS_END, RULE, "{directory} has {found} of {keys}");
    }
    group
        .remove_unrecoverable(
            group.key(&directory),
            RemoveOptions { recursive: true, ..RemoveOptions::default() },
        )
        .await?;
    // If the fill has failed, its write may still take effect after the removal, so skip the check.
    filled?;
    let key = format!("{directory}.{}", rng.random_range(0..keys));
    let found = program.answered("a read of a removed key", group.get(group.key(&key)).await)?;
    require!(found.is_none(), RULE, "{key} is still there");
    Ok(())
}

/// Writes one large batch, from a client with its own connections and a timeout that allows for slow links.
pub(super) async fn write_at_once(
    program: &Program,
    group: u32,
    bytes: usize,
    lasts: Ms,
    rng: &mut SmallRng,
) -> Result<(), Error> {
    let records = &program.records;
    let setup = program.setup();
    let timeout = LARGE_TIMEOUT + setup.links.allowance((bytes * setup.configs.len()) as u64);
    let group = Program::new(records.clone(), Client::builder().request_timeout(time::ms(timeout)))
        .group_handle(group);
    let directory = group.key(&format!("{DIRECTORY}.{:x}", rng.random::<u32>()));
    let keys = bytes.div_ceil(VALUE_BYTES_MAX) * log_uniform(rng, 1, 64) as usize;
    let key = |number: usize| format!("{directory}.{number}");
    let value = vec![b'x'; bytes / keys - key(keys).len()];
    let options = PutOptions { create_parents: true, ..PutOptions::default() };
    let batch = group.batch_put_with((0..keys).map(|number| (key(number), &value)), options);
    let written = records.with_backlog(bytes, setup.configs.len(), batch).await;
    let written = program.answered("a large batch", written);
    if written.is_ok() {
        trace::count(conditions::LARGE_BATCH_WRITTEN);
    }
    time::sleep(lasts).await;
    group
        .remove_unrecoverable(&directory, RemoveOptions { recursive: true, ..RemoveOptions::default() })
        .await?;
    written.map(drop)
}

async fn fill(group: &GroupHandle, directory: &str, keys: usize, value_bytes: usize) -> Result<(), Error> {
    let keys: Vec<String> = (0..keys).map(|key| group.key(&format!("{directory}.{key}"))).collect();
    let value = vec![b'x'; value_bytes];
    let options = PutOptions { create_parents: true, ..PutOptions::default() };
    let group = Group::clone(group).with_empty_values();
    for some in keys.chunks(20) {
        group.batch_put_with(some.iter().map(|key| (key, &value)), options).await?;
    }
    Ok(())
}

async fn count(group: &GroupHandle, directory: &str) -> Result<usize, Error> {
    Ok(group
        .list(group.key(directory), ListOptions { keys_only: true, ..ListOptions::default() })
        .await?
        .nodes
        .len())
}
