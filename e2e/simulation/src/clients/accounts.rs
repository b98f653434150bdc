//! The bank workload: transactions move amounts between two keys, whose sum must never change.

use super::{GroupHandle, Program};
use crate::time::Ms;
use crate::trace::require;
use dtkv_client::v1::Code;
use dtkv_client::{Compare, Error, PutOptions, Relation, TxnOp};
use std::collections::BTreeSet;

const RULE: &str = "transactions are atomic and isolated";
const KEYS: [&str; 2] = ["account-a", "account-b"];
const SUM: u32 = 1_000;

/// The groups and update indexes that a transaction has replaced.
#[derive(Default)]
pub(super) struct Accounts(BTreeSet<(u32, u64)>);

pub(super) async fn open(group: &GroupHandle) -> Result<(), Error> {
    let keys = KEYS.map(|key| group.key(key));
    group.batch_put([(&keys[0], SUM.to_string()), (&keys[1], 0.to_string())]).await.map(drop)
}

pub(super) async fn work(program: Program, pause_max: Ms) {
    while let Some(group) = program.next_active_group(pause_max, || program.any_group()).await {
        let _ = program.answered("a transaction", transfer(&program, &group).await);
    }
}

async fn transfer(program: &Program, group: &GroupHandle) -> Result<(), Error> {
    let keys = KEYS.map(|key| group.key(key));
    let id = group.id();
    let nodes = group.batch_get(&keys).await?.nodes;
    let amounts = nodes
        .iter()
        .flatten()
        .filter_map(|node| str::from_utf8(node.value.as_ref()?).ok()?.parse::<u32>().ok());
    require!(amounts.sum::<u32>() == SUM, RULE, "g{id}: the accounts are {nodes:?}");
    let index = nodes[0].as_ref().map_or(0, |node| node.update_index);
    let amount = rand::random_range(0..=SUM);
    let [first, second] =
        [(&keys[0], amount), (&keys[1], SUM - amount)].map(|(key, it)| TxnOp::put(key, it.to_string()));
    if rand::random_ratio(1, 4) {
        let value = nodes[0].as_ref().and_then(|node| node.value.clone());
        let expect_index = Some(index);
        return match group
            .put_with(&keys[0], value.unwrap_or_default(), PutOptions { expect_index, ..Default::default() })
            .await
        {
            Err(error) if error.code() == Some(Code::CasMismatch) => Ok(()),
            written => written.map(|_| record_replaced(program, id, index)),
        };
    }
    let (txn, refusal) = match rand::random_range(0..3) {
        0 => (
            group
                .txn()
                .when(Compare::update_index(&keys[0], Relation::Equal, index))
                .then(first)
                .then(second),
            None,
        ),
        1 => (group.txn().then(second).then(first.expect_index(index)), Some(Code::CasMismatch)),
        _ => (
            group.txn().then(first).then(TxnOp::put(group.key("missing.key"), "v")),
            Some(Code::ParentDirNotExists),
        ),
    };
    match txn.commit().await {
        Ok(done) if done.succeeded => record_replaced(program, id, index),
        Err(error) if refusal.is_none() || error.code() != refusal => return Err(error),
        _ => {}
    }
    Ok(())
}

fn record_replaced(program: &Program, group: u32, index: u64) {
    let is_first = program.records.accounts.borrow_mut().0.insert((group, index));
    require!(is_first, RULE, "g{group}: two writes replaced the account of index {index}");
}
