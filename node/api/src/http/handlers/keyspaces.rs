//! Shows keyspaces, as this node's copy of the catalog has them.

use crate::http::exchange::Exchange;
use crate::http::reply::{self, HttpResult};
use dtkv_contract::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// A store with a name. `/v1/status` has its usage.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "KeyspaceEntry")]
pub struct Keyspace {
    name: String,
    /// How many leading segments of a key are its partition; 0 if the keyspace is one partition.
    partition_depth: u32,
    shards: u32,
    /// Absent if there is no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<u64>,
    /// `creating`, `ready` or `destroying`.
    state: String,
    /// Absent if it keeps no history.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<HistorySettings>,
}

/// How much of its past a keyspace keeps. Old changes give way at either limit.
#[derive(Serialize, JsonSchema)]
struct HistorySettings {
    age_ms: u64,
    /// For all shards together, after the default and the quota.
    size_bytes: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct Keyspaces {
    /// Sorted by name.
    keyspaces: Vec<Keyspace>,
}

impl From<&v1::Keyspace> for Keyspace {
    fn from(entry: &v1::Keyspace) -> Keyspace {
        let limits = entry.history_in_effect().filter(v1::HistoryLimits::is_on);
        Keyspace {
            name: entry.name.clone(),
            partition_depth: entry.partition_depth,
            shards: entry.shards,
            quota_bytes: Some(entry.quota_bytes).filter(|bytes| *bytes > 0),
            state: entry.state().as_str_name().to_ascii_lowercase(),
            history: limits
                .map(|v1::HistoryLimits { age_ms, size_bytes }| HistorySettings { age_ms, size_bytes }),
        }
    }
}

pub async fn list(exchange: Exchange) -> HttpResult {
    let visible = exchange.service.visible_keyspaces(&exchange.auth).keyspaces;
    Ok(reply::json(&Keyspaces { keyspaces: visible.iter().map(Keyspace::from).collect() }))
}

pub async fn show(exchange: Exchange) -> HttpResult {
    Ok(reply::json(&exchange.find_keyspace().await?.as_deref().map(Keyspace::from)))
}
