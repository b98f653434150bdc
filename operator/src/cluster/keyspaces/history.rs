//! Parses `spec.history`, and computes the history's status. Pure.
//!
//! An object without the field leaves the history alone, so that no adoption, restore, misspelt field or rollback of a
//! manifest erases it.

#[cfg(test)]
mod tests;

use super::status::INVALID;
use super::{Finding, size};
use dtkv_client::admin::HistoryView;
use dtkv_client::text::parse_duration;
use dtkv_client::v1::{GroupStatus, HistoryLimits, HistoryStatus, Keyspace, Role};
use dtkv_crds::{DtKvKeyspace, KeyspaceHistory, KeyspaceHistoryStatus};
use dtkv_operator_decide::observed::GroupId;
use dtkv_operator_decide::quantity;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::collections::BTreeMap;

/// The history limits that an object specifies; `None` if the history is to stay as it is.
pub fn parse_spec(object: &DtKvKeyspace) -> Result<Option<HistoryLimits>, Finding> {
    let invalid =
        || (INVALID, "spec.history needs an age like 90d, and its size is from 64Ki to 1Gi".to_owned());
    object.spec.history.as_ref().map(|history| limits(history).ok_or_else(invalid)).transpose()
}

/// The setting for unrecoverable removes that an object specifies. It means nothing without a history.
pub fn refuses_unrecoverable(object: &DtKvKeyspace) -> Option<bool> {
    object.spec.history.as_ref().filter(|history| history.age != "off")?.refuse_unrecoverable_removes
}

fn limits(history: &KeyspaceHistory) -> Option<HistoryLimits> {
    if history.age == "off" {
        return Some(HistoryLimits::default());
    }
    let age_ms = parse_duration(&history.age).ok()?.as_millis().try_into().ok()?;
    let size_bytes = match &history.size {
        Some(size) => quantity::bytes(&size.0).filter(|bytes| *bytes > 0)?,
        None => 0,
    };
    Some(HistoryLimits { age_ms, size_bytes }).filter(|limits| limits.is_on() && limits.check().is_ok())
}

fn shown(object: &DtKvKeyspace) -> Option<&KeyspaceHistoryStatus> {
    object.status.as_ref()?.history.as_ref()
}

/// The history status that each shard's leader reports; `None` for a shard that keeps no history.
#[derive(Default)]
pub struct Histories(BTreeMap<GroupId, Option<HistoryStatus>>);

impl Histories {
    pub fn of(replicas: &[GroupStatus]) -> Histories {
        let mut leaders =
            Vec::from_iter(replicas.iter().filter(|it| it.of_keyspaces && it.role() == Role::Leader));
        leaders.sort_by_key(|leader| leader.term);
        Histories(leaders.into_iter().map(|leader| (leader.group_id, leader.history)).collect())
    }

    /// Whether a shard with a leader has yet to apply the limits of its entry.
    pub fn lag_behind(&self, entry: &Keyspace) -> bool {
        self.0.range(entry.group_ids()).any(|(_, history)| entry.is_history_pending(*history))
    }

    /// The next history status. To avoid constant writes, the figures ignore small changes, and once set they change
    /// only if `updates_usage` is true.
    pub fn status(
        &self,
        object: &DtKvKeyspace,
        entry: &Keyspace,
        updates_usage: bool,
        now: Timestamp,
    ) -> Option<KeyspaceHistoryStatus> {
        let shards = Vec::from_iter(self.0.range(entry.group_ids()).filter_map(|(_, history)| *history));
        let view = HistoryView::new(entry, &shards)?;
        let mut status = shown(object).cloned().unwrap_or_default();
        let is_whole = shards.len() == entry.shards as usize;
        if is_whole && (updates_usage || status.horizon.is_none()) {
            set_figures(&mut status, &view, now);
        }
        status.age = view.age();
        status.size_bytes = view.size_bytes;
        let cause = if view.is_limited_by_quota { " (a quarter of the quota)" } else { "" };
        status.usage =
            format!("{}, {} of {}{cause}", status.age, size(status.used_bytes), size(view.size_bytes));
        Some(status)
    }
}

fn set_figures(status: &mut KeyspaceHistoryStatus, view: &HistoryView, now: Timestamp) {
    if status.used_bytes.abs_diff(view.used_bytes) > status.used_bytes / 32 {
        status.used_bytes = view.used_bytes;
    }
    // A status has whole seconds. Round up, because times before the horizon cannot be read.
    let horizon = view.horizon_ms.div_ceil(1_000) as i64;
    let is_close =
        |shown: &Time| shown.0.as_second().abs_diff(horizon) <= now.as_second().abs_diff(horizon) / 32;
    status.horizon =
        status.horizon.take().filter(is_close).or(Timestamp::from_second(horizon).ok().map(Time));
    status.cut_short = view.is_cut_short;
}
