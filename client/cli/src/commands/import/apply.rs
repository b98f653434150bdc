//! Applies the plan of an import.

use super::progress::Progress;
use crate::output::show;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::limits::{BATCH_ITEMS_MAX, CREATED_NODE_BYTES};
use dtkv_client::v1::Code;
use dtkv_client::{Error, Group, MkdirOptions, PutOptions, TxnOp};
use dtkv_transfer::{Change, Counts, Move, Plan, own_value};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::io;

/// Hides the round trips, and leaves room for other clients.
const BATCHES_IN_FLIGHT: usize = 4;
/// Well below the limits for the size of a batch and for the nodes that it creates.
const BATCH_WEIGHT_MAX: usize = 2 << 20;

/// Returns what has happened, which differs from the plan if other clients have written meanwhile.
pub async fn run(group: &Group, plan: &Plan, if_absent: bool) -> Result<Counts, CommandError> {
    let mut counts = plan.counts();
    let written = write(group, plan, if_absent, &mut counts).await;
    written.map_err(|error| stopped(error, "Some keys may have been written, and none was removed."))?;
    let pruned = prune(group, plan, &mut counts).await;
    pruned.map_err(|error| stopped(error, "All keys were written, but not all others were removed."))?;
    Ok(counts)
}

fn stopped(error: CommandError, state: &str) -> CommandError {
    // The other codes would promise that nothing has happened.
    let exit = if error.exit == Exit::Refused { Exit::Refused } else { Exit::Unknown };
    CommandError { exit, ..error }.then(format!("{state} Run the import again for the rest."))
}

async fn write(group: &Group, plan: &Plan, if_absent: bool, counts: &mut Counts) -> Result<(), CommandError> {
    for step in plan.moves() {
        let Move { key, value, index } = step?;
        let txn = group.txn().then(TxnOp::remove(&key).expect_index(index));
        let txn = txn.then(TxnOp::put(own_value(&key), value).create_parents());
        txn.commit().await.map_err(|error| error.context(show(&key)))?;
    }
    let mut progress = Progress::new("wrote", Some(counts.created + counts.changed));
    let send = |batch: io::Result<Vec<Change>>| async move {
        let batch = batch?;
        Ok::<_, CommandError>((batch.len(), write_batch(group, &batch, if_absent).await?))
    };
    let mut sent = stream::iter(batches(plan.writes())).map(send).buffer_unordered(BATCHES_IN_FLIGHT);
    while let Some((keys, kept)) = sent.try_next().await? {
        counts.created -= kept;
        counts.kept += kept;
        progress.add(keys);
    }
    Ok(())
}

/// Returns how many keys `if_absent` has kept, because they exist by now.
async fn write_batch(group: &Group, batch: &[Change], if_absent: bool) -> Result<usize, Error> {
    let options = PutOptions { create_parents: true, expect_index: if_absent.then_some(0) };
    // A batch takes neither directories nor conditions. The client packs these calls into frames instead.
    let (calls, items): (Vec<_>, Vec<_>) =
        batch.iter().partition(|change| if_absent || change.value.is_none());
    if !items.is_empty() {
        let pairs = items.iter().map(|item| (&item.key, item.value.as_deref().unwrap_or_default()));
        for (item, code) in items.iter().zip(group.batch_put_with(pairs, options).await?.codes) {
            if !matches!(code, Code::Success | Code::SuccessOverwrite) {
                return Err(Error::refused(code).context(show(&item.key)));
            }
        }
    }
    let results = join_all(calls.iter().map(|Change { key, value, .. }| async move {
        let result = match value {
            Some(value) => group.put_with(key, value, options).await.map(drop),
            None => group.mkdir_with(key, MkdirOptions { create_parents: true }).await.map(drop),
        };
        match result {
            Ok(()) => Ok(0),
            Err(error) if error.code() == Some(Code::CasMismatch) => Ok(1),
            Err(error) => Err(error.context(show(key))),
        }
    }));
    results.await.into_iter().sum()
}

async fn prune(group: &Group, plan: &Plan, counts: &mut Counts) -> Result<(), CommandError> {
    let mut progress = Progress::new("removed", Some(counts.removed));
    // One batch at a time, because a directory must follow its content.
    for batch in batches(plan.removals()) {
        let batch = batch?;
        let codes = group.batch_remove(batch.iter().map(|item| &item.key)).await?.codes;
        for (item, code) in batch.iter().zip(codes) {
            match code {
                Code::Success | Code::NotFound => {}
                // Another client has begun to use it since the comparison.
                Code::HasChildren | Code::NotOwner | Code::IsLockNode => {
                    counts.removed -= 1;
                    counts.kept += 1;
                }
                code => return Err(Error::refused(code).context(show(&item.key)).into()),
            }
        }
        progress.add(batch.len());
    }
    for step in plan.collapses() {
        let Change { key, value, .. } = step?;
        let txn = group.txn().then(TxnOp::remove(own_value(&key))).then(TxnOp::remove(&key));
        let txn = txn.then(TxnOp::put(&key, value.unwrap_or_default()));
        txn.commit().await.map_err(|error| error.context(show(&key)))?;
    }
    Ok(())
}

fn batches(
    changes: impl Iterator<Item = io::Result<Change>>,
) -> impl Iterator<Item = io::Result<Vec<Change>>> {
    let mut changes = changes.peekable();
    std::iter::from_fn(move || {
        let (mut batch, mut total) = (Vec::new(), 0);
        while let Some(change) = changes.next_if(|change| {
            total += change.as_ref().map_or(0, weight);
            batch.is_empty() || (batch.len() < BATCH_ITEMS_MAX && total <= BATCH_WEIGHT_MAX)
        }) {
            batch.push(change);
        }
        (!batch.is_empty()).then(|| batch.into_iter().collect())
    })
}

/// The store counts every parent of a key as new.
fn weight(Change { key, value, .. }: &Change) -> usize {
    key.split(|byte| *byte == b'.').count() * (CREATED_NODE_BYTES + key.len())
        + value.as_ref().map_or(0, Vec::len)
}
