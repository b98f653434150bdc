//! Splits the keyspace of the other clients, with the code of `dtkv keyspace set`, and keeps it busy meanwhile. Commands
//! are killed at random, and repeated.

use super::group_handle::GroupHandle;
use super::{Program, attempt, registers, repeats};
use crate::plan::{FAULTS_END, Setup, split_time};
use crate::time::{self, Ms};
use crate::trace::{self, require};
use dtkv_client::v1::Session;
use futures::future::{join_all, join3};

/// How long the keyspace is kept busy. A split without faults takes less.
const BUSY_TIME: Ms = 5_000;
const BUSY_PAUSE_MAX: Ms = 30;

/// Whether further splits must succeed. A small node may never have the headroom for them.
pub(super) fn are_awaited(setup: &Setup) -> bool {
    setup.pending_shards.get() > 0 && (time::now() < FAULTS_END || !setup.has_small_node)
}

pub(super) async fn run(program: Program) {
    let setup = program.setup();
    let admin = program.client.admin();
    let keyspace = setup.keyspace.as_ref().expect("the addition gives it one");
    for shard in 1..keyspace.shards {
        time::sleep(split_time(shard).saturating_sub(time::now())).await;
        if time::now() < FAULTS_END {
            tokio::task::spawn_local(keep_busy(program.clone(), keyspace.group_id(shard)));
        }
        let command = async || Ok(admin.keyspace_set_shards(&keyspace.name, shard + 1, |_| ()).await?);
        while attempt("the split", &command).await.is_none() {
            if !are_awaited(setup) {
                return;
            }
        }
        setup.pending_shards.update(|shards| shards - 1);
        program.records.last_split_at.set(time::now());
    }
}

/// Loads the parent and the child of a split, so both the keys that move and those that stay.
async fn keep_busy(program: Program, child: u32) {
    let halves = Vec::from_iter(program.setup().lineage(child).take(2).map(|id| program.group_handle(id)));
    let operate = async |worker| {
        loop {
            registers::operate(
                &program,
                &halves[0],
                trace::running() as u32 * registers::WORKERS_MAX + worker,
            )
            .await;
            time::sleep(rand::random_range(1..BUSY_PAUSE_MAX)).await;
        }
    };
    let list = || registers::list_shards(program.clone(), BUSY_PAUSE_MAX);
    let others =
        tokio::time::timeout(time::ms(BUSY_TIME), join3(join_all((1..3).map(operate)), list(), list()));
    let _ = tokio::join!(others, join_all(halves.iter().map(|half| write_numbered(&program, half))));
}

/// Writes throughout the split, and then repeats its first write.
async fn write_numbered(program: &Program, group_handle: &GroupHandle) {
    let client_id = rand::random::<[u8; 16]>();
    let began = time::now();
    let put = async |sequence, retry| {
        let session = Session {
            client_id: client_id.to_vec().into(),
            sequence,
            acknowledged_below: 1,
            retry,
            generation: 0,
        };
        let index = repeats::put(program, group_handle, session).await;
        let is_calm =
            program.records.disturbed.get().calm_from() <= began && program.setup().additions.len() == 1;
        require!(
            index.is_some() || !is_calm || program.setup().sessions_max.is_some(),
            "no call fails because of a split",
            "write {sequence} to the keys of g{}",
            group_handle.id()
        );
        index
    };
    let first = put(1, false).await;
    for sequence in (2..).take_while(|_| time::now() < began + BUSY_TIME) {
        put(sequence, false).await;
        time::sleep(rand::random_range(1..BUSY_PAUSE_MAX)).await;
    }
    if let Some((first, again)) = first.zip(put(1, true).await) {
        require!(first == again, repeats::RULE, "a write is at {first} and, after a split, at {again}");
    }
}
