//! Changes the limits of the history, with the code of `dtkv keyspace set`, and tracks which changes the limits may
//! have evicted.

use super::{Program, Shared, retry_until_ok};
use crate::plan::{Setup, pick};
use crate::time::{self, Ms};
use crate::trace;
use dtkv_client::history::{AGE_MS_MIN, SIZE_BYTES_MAX, SIZE_BYTES_MIN};
use dtkv_client::v1::HistoryLimits;
use dtkv_node_base::config::ByteSize;

/// No seed reaches these.
pub(super) const AMPLE: HistoryLimits = HistoryLimits { age_ms: 86_400_000, size_bytes: SIZE_BYTES_MAX };
pub(super) const SHORTEST: HistoryLimits = HistoryLimits { age_ms: AGE_MS_MIN, size_bytes: SIZE_BYTES_MIN };
/// The clocks of two processes differ by less than this at any moment.
pub(super) const SLACK: Ms = 60;

/// All limits that a keyspace has had.
pub(super) struct Limits {
    /// Each setting, with the time from which no shard uses it any more.
    all: Vec<(HistoryLimits, Ms)>,
    /// Whether the last change of the limits has completed.
    pub are_final: bool,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::beginning_with(HistoryLimits::default())
    }
}

impl Limits {
    pub fn beginning_with(limits: HistoryLimits) -> Limits {
        Limits { all: vec![(limits, Ms::MAX)], are_final: false }
    }

    fn since(&self, at: Ms) -> impl Iterator<Item = &HistoryLimits> {
        self.all.iter().filter(move |(_, until)| until.saturating_add(SLACK) >= at).map(|(limits, _)| limits)
    }

    pub fn may_have_been_off(&self, since: Ms) -> bool {
        self.since(since).any(|limits| !limits.is_on())
    }

    pub fn may_have_been_small(&self, since: Ms) -> bool {
        self.since(since).any(|limits| limits.is_on() && limits.size_bytes < AMPLE.size_bytes)
    }

    /// Whether the horizon may have passed a write that began at this time.
    pub fn may_have_dropped(&self, began: Ms) -> bool {
        let is_too_old = |limits: &HistoryLimits| began + limits.age_ms < time::now() + 2 * SLACK;
        self.may_have_been_off(began) || self.may_have_been_small(began) || self.since(began).any(is_too_old)
    }
}

pub(super) fn choose(setup: &Setup) -> HistoryLimits {
    let is_large = |node| setup.config(node).node.memory_bytes >= Some(ByteSize::mib(1_024));
    let sizes = if setup.nodes().all(is_large) && setup.volumes.is_empty() {
        &[SIZE_BYTES_MIN, 4 * SIZE_BYTES_MIN, SIZE_BYTES_MAX, SIZE_BYTES_MAX, SIZE_BYTES_MAX][..]
    } else {
        &[SIZE_BYTES_MIN]
    };
    let ages = [0, 5_000, 30_000, AMPLE.age_ms, AMPLE.age_ms, AMPLE.age_ms, AMPLE.age_ms];
    HistoryLimits { age_ms: pick(&mut rand::rng(), &ages), size_bytes: pick(&mut rand::rng(), sizes) }
}

/// Sets new limits. The command is killed at random, and retried until it succeeds.
pub(super) async fn set(program: &Program, limits: &Shared<Limits>, new: HistoryLimits) {
    trace::event(&format!("the history gets {new:?}"));
    let admin = program.client.admin();
    let name = &program.lasting().name;
    let earlier = limits.borrow().all.len();
    limits.borrow_mut().all.push((new, Ms::MAX));
    retry_until_ok("the change of the history", async || Ok(admin.keyspace_set_history(name, new).await?))
        .await;
    limits.borrow_mut().all[earlier - 1].1 = time::now();
    trace::event("all shards have the new limits");
}
