//! The keyspaces on the status page. It asks no other node, so it knows only the usage of the shards that are here.

use super::{badge, escape, row, size};
use dtkv_contract::v1::{GroupStatus, Keyspace};
use dtkv_health::{HistoryView, QUOTA_WARNING_PERCENT};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, Serialize)]
pub struct KeyspaceRow {
    name: String,
    state: String,
    partition_depth: u32,
    shards: u32,
    shards_here: u32,
    used_bytes_here: u64,
    quota_bytes: Option<u64>,
    history_here: Option<HistoryView>,
}

pub fn rows(keyspaces: &[&Keyspace], replicas: &[GroupStatus]) -> Vec<KeyspaceRow> {
    let by_id: BTreeMap<u32, &GroupStatus> = replicas.iter().map(|own| (own.group_id, own)).collect();
    let history = |keyspace: &Keyspace| {
        let here = by_id.range(keyspace.group_ids()).filter_map(|(_, own)| own.history);
        HistoryView::new(keyspace, &Vec::from_iter(here))
    };
    let row = |keyspace: &&Keyspace| KeyspaceRow {
        name: keyspace.name.clone(),
        state: keyspace.state().as_str_name().to_lowercase(),
        partition_depth: keyspace.partition_depth,
        shards: keyspace.shards,
        shards_here: by_id.range(keyspace.group_ids()).count() as u32,
        used_bytes_here: by_id.range(keyspace.group_ids()).map(|(_, own)| own.used_bytes).sum(),
        quota_bytes: Some(keyspace.quota_bytes).filter(|bytes| *bytes > 0),
        history_here: history(keyspace),
    };
    keyspaces.iter().map(row).collect()
}

impl KeyspaceRow {
    pub fn html(&self) -> String {
        let percent = self.quota_bytes.map_or(0, |quota| self.used_bytes_here.saturating_mul(100) / quota);
        let is_cut_short = self.history_here.as_ref().is_some_and(|history| history.is_cut_short);
        let state = match (&*self.state, percent) {
            ("ready", 100..) => badge("bad", "full"),
            ("ready", QUOTA_WARNING_PERCENT..) => badge("warn", "nearly full"),
            ("ready", _) if is_cut_short => badge("warn", "history cut short"),
            ("ready", _) => badge("good", "ready"),
            (state, _) => badge("warn", state),
        };
        let bound = if self.shards_here < self.shards { "at least " } else { "" };
        row(&[
            escape(&self.name),
            state,
            self.partition_depth.to_string(),
            format!("{} of {}", self.shards_here, self.shards),
            format!("{bound}{}", size(self.used_bytes_here)),
            self.quota_bytes.map_or("none".to_owned(), size),
            self.history_here.as_ref().map_or("off".to_owned(), HistoryView::usage),
        ])
    }
}
