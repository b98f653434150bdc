//! Makes a dry run fail where the write would, without the right to write.

use super::{Transfer, admitted, step};
use crate::calls;
use crate::calls::usage::UsageRequest;
use crate::http::problem::ProblemDetails;
use dtkv_contract::Node;
use dtkv_contract::plan::Plan;
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use std::sync::Arc;

impl Transfer<'_> {
    /// Checks the parents of a plan, the guard and the quota.
    pub(super) async fn check_step(&self, mut plan: Plan) -> Result<(), ProblemDetails> {
        for key in plan.unread_parents() {
            match self.get(key.clone(), None).await {
                // A rule for a directory does not cover its parents.
                Err(failure) if failure.reason == Reason::Forbidden => {}
                found => plan.check_parent(&key, found?.map(Node::from).as_ref())?,
            }
        }
        step::check_guard(self.exchange, plan.guard_probes()).await?;
        if plan.growth_bytes() > 0
            && let Some((keyspace, used_bytes)) = self.usage().await?
        {
            let exceeded = |message| Failure::new(Reason::QuotaExceeded, message);
            plan.within_quota(&keyspace, used_bytes, false).map_err(exceeded)?;
        }
        Ok(())
    }

    /// The keyspace and the bytes that count against its quota. `None` if it has no quota, or its usage is unknown.
    pub(super) async fn usage(&self) -> Result<Option<(Arc<Keyspace>, u64)>, Failure> {
        let exchange = self.exchange;
        let Some(keyspace) = exchange.find_keyspace().await?.filter(|keyspace| keyspace.quota_bytes > 0)
        else {
            return Ok(None);
        };
        match exchange.call_as::<calls::ShardUsage>(admitted(exchange), &UsageRequest::default()).await {
            Ok(usage) => Ok(Some((keyspace, usage.used_bytes))),
            // A shard that is down, or led by an earlier release, does not stop a write to another one.
            Err(_) => Ok(None),
        }
    }
}
