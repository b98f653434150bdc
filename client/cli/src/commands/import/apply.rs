//! Applies the plan of an import.

use super::batching::Batching;
use super::is_forbidden;
use crate::output::progress::Progress;
use crate::output::show;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::v1::{Code, failure::Reason};
use dtkv_client::{BatchWritten, Error, Group, MkdirOptions, PutOptions, RemoveOptions, TxnOp};
use dtkv_transfer::{Change, Counts, Move, Plan, Stage, own_value};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::io;
use std::time::{Duration, Instant};

/// How long to retry quota refusals after freeing space. A leader learns of space freed in other shards about a second
/// later.
const QUOTA_RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const QUOTA_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The order of writes and removals.
#[derive(Clone, Copy, PartialEq)]
pub enum Order {
    /// Removals come last, so that a failure loses nothing.
    Usual,
    /// Removals come first, because the new keys fit the quota only afterwards.
    RemovalsFirst,
}

struct Run<'a> {
    group: &'a Group,
    plan: &'a Plan,
    batching: Batching,
    if_absent: bool,
    /// Until this deadline, writes that the quota refuses are retried.
    quota_retry_deadline: Instant,
}

/// Applies the plan, and returns the actual counts. They differ from the plan if other clients have written meanwhile.
pub async fn run(
    group: &Group,
    plan: &Plan,
    batching: Batching,
    if_absent: bool,
    order: Order,
) -> Result<Counts, CommandError> {
    let mut run = Run { group, plan, batching, if_absent, quota_retry_deadline: Instant::now() };
    let mut counts = plan.counts();
    let (stage, state) = match order {
        Order::Usual => (Stage::All, "Some keys may have been written, and none was removed."),
        Order::RemovalsFirst => (Stage::Rest, "Some keys may have been written or removed."),
    };
    let unwritten = |error| stopped(error, state);
    let unpruned = |error| stopped(error, "All keys were written, but not all others were removed.");
    if order == Order::RemovalsFirst {
        run.check_rights().await.map_err(|error| error.with_advice("Nothing was changed."))?;
        run.write(Stage::FreeSpace, &mut counts).await.map_err(unwritten)?;
        run.remove(Stage::FreeSpace, &mut counts).await.map_err(unwritten)?;
        run.quota_retry_deadline = Instant::now() + QUOTA_RETRY_TIMEOUT;
    }
    run.move_aside().await.map_err(unwritten)?;
    run.write(stage, &mut counts).await.map_err(unwritten)?;
    run.remove(stage, &mut counts).await.map_err(unpruned)?;
    run.collapse().await.map_err(unpruned)?;
    Ok(counts)
}

/// Whether a single batch is all that remains after the stage that frees space.
pub fn is_one_batch(plan: &Plan, batching: Batching) -> bool {
    let has_only_values = |batch: Vec<Change>| batch.iter().all(|change| change.value.is_some());
    let mut batches = batching.batches(plan.writes_of(Stage::Rest));
    let is_first_fit = batches.next().is_some_and(|batch| batch.is_ok_and(has_only_values));
    is_first_fit && batches.next().is_none() && plan.counts().moved == 0
}

fn stopped(error: CommandError, state: &str) -> CommandError {
    // The other exit codes would promise that nothing has happened.
    let exit = if error.exit == Exit::Refused { Exit::Refused } else { Exit::Unknown };
    CommandError { exit, ..error }.with_advice(format!("{state} Run the import again for the rest."))
}

impl Run<'_> {
    /// Fails if an access rule forbids any change of the plan. It probes each key with a removal whose condition never
    /// holds, for which the store still checks the rights.
    async fn check_rights(&self) -> Result<(), CommandError> {
        let never = RemoveOptions { expect_index: Some(u64::MAX), ..RemoveOptions::default() };
        for batch in self.batching.batches(self.plan.changes()) {
            let batch = batch?;
            let results =
                join_all(batch.iter().map(|change| self.group.remove_with(&change.key, never))).await;
            for (change, result) in batch.iter().zip(results) {
                if let Some(error) =
                    result.err().filter(|error| is_forbidden(error) || error.code().is_none())
                {
                    return Err(error.context(show(&change.key)).into());
                }
            }
        }
        Ok(())
    }

    /// Turns values into directories: each value moves to the `%value` child of its key.
    async fn move_aside(&self) -> Result<(), CommandError> {
        for step in self.plan.moves() {
            let Move { key, value, index } = step?;
            let commit = || {
                let txn = self.group.txn().then(TxnOp::remove(&key).expect_index(index));
                txn.then(TxnOp::put(own_value(&key), value.clone()).create_parents()).commit()
            };
            self.with_quota_retries(commit).await.map_err(|error| error.context(show(&key)))?;
        }
        Ok(())
    }

    async fn write(&self, stage: Stage, counts: &mut Counts) -> Result<(), CommandError> {
        let total = (stage == Stage::All).then_some(counts.created + counts.changed);
        let mut progress = Progress::new("wrote", total);
        let send = |batch: io::Result<Vec<Change>>| async move {
            let batch = batch?;
            Ok::<_, CommandError>((batch.len(), self.write_batch(&batch).await?))
        };
        let batches = self.batching.batches(self.plan.writes_of(stage));
        let mut sent = stream::iter(batches).map(send).buffer_unordered(self.batching.in_flight);
        while let Some((keys, kept)) = sent.try_next().await? {
            counts.created -= kept;
            counts.kept += kept;
            progress.add(keys);
        }
        Ok(())
    }

    /// Returns the number of keys that `if_absent` has skipped, because they were created since the comparison.
    async fn write_batch(&self, batch: &[Change]) -> Result<usize, Error> {
        let Run { group, if_absent, .. } = *self;
        let options = PutOptions { create_parents: true, expect_index: if_absent.then_some(0) };
        // A batch takes neither directories nor conditions. The client packs these calls into frames instead.
        let (calls, items): (Vec<_>, Vec<_>) =
            batch.iter().partition(|change| if_absent || change.value.is_none());
        if !items.is_empty() {
            let pairs = || items.iter().map(|item| (&item.key, item.value.as_deref().unwrap_or_default()));
            let written = self.with_quota_retries(|| group.batch_put_with(pairs(), options)).await;
            let codes = written.or_else(BatchWritten::from_error)?.codes;
            for (item, code) in items.iter().zip(codes) {
                if !matches!(code, Code::Success | Code::SuccessOverwrite) {
                    return Err(Error::refused(code).context(show(&item.key)));
                }
            }
        }
        let results = join_all(calls.iter().map(|Change { key, value, .. }| async move {
            let call = || async move {
                match value {
                    Some(value) => group.put_with(key, value, options).await.map(drop),
                    None => group.mkdir_with(key, MkdirOptions { create_parents: true }).await.map(drop),
                }
            };
            match self.with_quota_retries(call).await {
                Ok(()) => Ok(0),
                Err(error) if error.code() == Some(Code::CasMismatch) => Ok(1),
                Err(error) => Err(error.context(show(key))),
            }
        }));
        results.await.into_iter().sum()
    }

    async fn remove(&self, stage: Stage, counts: &mut Counts) -> Result<(), CommandError> {
        let mut progress = Progress::new("removed", Some(counts.removed));
        // Send one batch at a time, because a directory must be removed after its children.
        for batch in self.batching.batches(self.plan.removals_of(stage)) {
            let batch = batch?;
            let removed = self.group.batch_remove(batch.iter().map(|item| &item.key)).await;
            let codes = removed.or_else(BatchWritten::from_error)?.codes;
            for (item, code) in batch.iter().zip(codes) {
                match code {
                    Code::Success | Code::NotFound => {}
                    // Another client has started to use the key since the comparison.
                    Code::HasChildren | Code::NotOwner | Code::IsLockNode => {
                        counts.removed -= 1;
                        counts.kept += 1;
                    }
                    code => return Err(Error::refused(code).context(show(&item.key)).into()),
                }
            }
            progress.add(batch.len());
        }
        Ok(())
    }

    /// Turns directories that have only a `%value` child left back into plain values.
    async fn collapse(&self) -> Result<(), CommandError> {
        for step in self.plan.collapses() {
            let Change { key, value, .. } = step?;
            let commit = || {
                let txn = self.group.txn().then(TxnOp::remove(own_value(&key))).then(TxnOp::remove(&key));
                txn.then(TxnOp::put(&key, value.clone().unwrap_or_default())).commit()
            };
            self.with_quota_retries(commit).await.map_err(|error| error.context(show(&key)))?;
        }
        Ok(())
    }

    async fn with_quota_retries<T, F: Future<Output = Result<T, Error>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, Error> {
        loop {
            match call().await {
                Err(error)
                    if error.reason() == Reason::QuotaExceeded
                        && Instant::now() < self.quota_retry_deadline => {}
                result => return result,
            }
            tokio::time::sleep(QUOTA_RETRY_INTERVAL).await;
        }
    }
}
