//! Changes of many keys that happen in one step or not at all: rollback, copy and move.
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::history::Moment;
//! use std::time::Duration;
//!
//! let plan = config.plan_rollback("app", Moment::ago(Duration::from_secs(600))).await?;
//! for edit in plan.changes() {
//!     println!("{:?}: {:?}", edit.key, edit.kinds());
//! }
//! config.with_reason("the release broke the login").apply(&plan).await?;
//! # Ok(())
//! # }
//! ```
//!
//! A plan is written as one log entry, which fails as a whole if a permanent key that the plan has read has changed. So one
//! read sees all of it or nothing, and all its events share one index. That holds within a partition, for up to 10,000
//! written keys and 4 MiB.

use crate::error::Error;
use crate::group::Group;
use crate::group::unary::{Attempt, Kv};
use crate::history::Moment;
use crate::scan::{self, Scanned};
use crate::v1::failure::Reason;
use crate::v1::{self, Code, Consistency};
use dtkv_contract::key::shown;
use dtkv_scan::{Source, diff_to};
use std::time::Duration;

#[doc(inline)]
pub use dtkv_contract::plan::{
    CopyOptions, EXCEPTIONS_MAX, Exceptions, Existing, OTHERS_MAX, Plan, Refusal, WRITES_MAX,
};

/// Batches retry at a quota, because a leader learns of the space freed in other shards about a second later.
const QUOTA_RETRIES: u32 = 20;
const QUOTA_RETRY_INTERVAL: Duration = Duration::from_millis(250);

impl Group {
    /// Plans to return a key, and everything below it, to its state at an earlier moment.
    ///
    /// # Errors
    /// The reason `NoHistory` if the history lacks the moment or one of the values. Refused with `CasMismatch` if the keys
    /// keep changing. See also [`Group`](Group#errors).
    pub async fn plan_rollback(&self, key: impl AsRef<[u8]>, to: Moment) -> Result<Plan, Error> {
        self.plan_rollback_except(key, to, &Exceptions::default()).await
    }

    /// Like [`Group::plan_rollback`], but some keys stay as they are. The history need not have their values.
    ///
    /// # Errors
    /// Those of [`Group::plan_rollback`]. Refused with `NotFound` if an exception exists neither now nor at the moment.
    pub async fn plan_rollback_except(
        &self,
        key: impl AsRef<[u8]>,
        to: Moment,
        exceptions: &Exceptions,
    ) -> Result<Plan, Error> {
        let group = &self.clone().with_consistency(Consistency::Linearizable);
        let store = Scanned::new(group).await?;
        let edits = diff_to(&store, key.as_ref(), to.to_message(), exceptions, |_, _| Ok(())).await;
        let plan = Plan::except(edits.map_err(scan::to_error)?, exceptions, store.partition_depth())?;
        for key in Vec::from_iter(exceptions.unused(&plan)) {
            group.get(key).await?.ok_or_else(|| Exceptions::unknown(key))?;
        }
        Ok(plan)
    }

    /// A dry run: checks whether the store would refuse a plan because of the directories above its keys, or because of
    /// the guard. It changes nothing, needs no right to write, and skips the parents that the caller may not read.
    /// Returns the plan with its missing parents counted, for [`Plan::within_quota`].
    ///
    /// # Errors
    /// Refused with `ParentNotDir`, `UnderTempDir` or `Fenced`. See also [`Group`](Group#errors).
    pub async fn check_plan(&self, mut plan: Plan) -> Result<Plan, Error> {
        let group = self.clone().with_consistency(Consistency::Linearizable);
        for key in plan.unread_parents() {
            match group.get(&key).await {
                Err(error) if error.reason() == Reason::Forbidden => {}
                found => plan.check_parent(&key, found?.as_ref())?,
            }
        }
        if self.guard_message().is_some() {
            for probe in plan.guard_probes() {
                self.apply_edits(vec![probe]).await.map_err(Error::of_read)?;
            }
        }
        Ok(plan)
    }

    /// Plans a copy or a move of a value or a directory. It leaves temporary nodes and locks where they are.
    ///
    /// # Errors
    /// Refused with `NotFound` or `IsTempNode` for the source, with `DirExists` or `ValueExists` if the target is in the way,
    /// and with `CasMismatch` if too many keys change meanwhile. See also [`Group`](Group#errors).
    pub async fn plan_copy(&self, options: &CopyOptions) -> Result<Plan, Error> {
        options.check()?;
        let store = Scanned::new(self).await?;
        let (source, target) = futures::try_join!(store.tree(&options.from), store.tree(&options.to))?;
        Ok(Plan::copy(options, &source, &target, store.partition_depth())?)
    }

    /// Writes a plan in one step, and returns its index.
    ///
    /// # Errors
    /// Refused with `CasMismatch` if a key has changed since the plan was made; make another one then. Refused with
    /// `UnderTempDir` if it would change a key below a temporary directory. Refused with `CrossPartition`, or invalid, if
    /// [`Plan::step`] fails. See also [`Group`](Group#errors).
    pub async fn apply(&self, plan: &Plan) -> Result<u64, Error> {
        self.apply_edits(plan.step()?).await
    }

    /// Writes a plan of any size in [several steps](Plan::batches), so readers can see a part of it. After each step,
    /// `progress` gets the number of keys that were changed so far.
    ///
    /// # Errors
    /// As for [`Group::apply`]. After the first step, the outcome is unknown: a new plan then has what is left.
    pub async fn apply_in_batches(&self, plan: &Plan, mut progress: impl FnMut(usize)) -> Result<(), Error> {
        let mut done = 0;
        let all = plan.changes().count();
        for batch in plan.batches() {
            let count = batch.len();
            // Retry for every plan, because one that does not remove first also frees space wherever it shortens a
            // value.
            let retries = if done > 0 { QUOTA_RETRIES } else { 0 };
            self.apply_batch(batch, retries).await.map_err(|error| match done {
                0 => error,
                _ => {
                    let message = format!("only {done} of {all} keys were changed: {}", error.message());
                    Error::outcome_unknown(error.reason(), message)
                }
            })?;
            done += count;
            progress(done);
        }
        Ok(())
    }

    async fn apply_batch(&self, batch: Vec<v1::Edit>, mut retries: u32) -> Result<u64, Error> {
        loop {
            match self.apply_edits(batch.clone()).await {
                Err(error) if error.reason() == Reason::QuotaExceeded && retries > 0 => retries -= 1,
                result => return result,
            }
            tokio::time::sleep(QUOTA_RETRY_INTERVAL).await;
        }
    }

    async fn apply_edits(&self, edits: Vec<v1::Edit>) -> Result<u64, Error> {
        let Some(first) = edits.first().map(|edit| edit.key.clone()) else { return Ok(0) };
        let request = &v1::ApplyRequest { group_id: 0, edits, session: None, guard: self.guard_message() };
        let write = |shard: Group| async move {
            let group_id = shard.id();
            let call = |mut kv: Kv, attempt: Attempt| {
                let session = attempt.session.clone();
                let request = attempt.wrap(v1::ApplyRequest { group_id, session, ..request.clone() });
                async move { kv.apply(request).await }
            };
            index_of(&shard.unary_write(call).await?)
        };
        self.call_at(&first, write).await
    }
}

fn index_of(response: &v1::ApplyResponse) -> Result<u64, Error> {
    let key = if response.key.is_empty() { "a key".to_owned() } else { shown(&response.key) };
    let message = match response.code() {
        Code::Success => return Ok(response.index),
        Code::WrongShard => return Err(Error::wrong_shard()),
        code @ Code::UnderTempDir => {
            let message = format!("{key} is below a temporary directory or a lock; choose permanent keys");
            return Err(Error::refused_with(code, &message));
        }
        Code::CasMismatch => format!("{key} has changed since it was read; look at the changes again"),
        Code::HasChildren => format!("{key} has got new keys since it was read; look at the changes again"),
        code if response.key.is_empty() => return Err(Error::refused(code)),
        code => return Err(Error::refused(code).context(key)),
    };
    Err(Error::refused_with(Code::CasMismatch, &message))
}
