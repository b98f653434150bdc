//! The calls that are not about keys.

use crate::access::Right;
use crate::admission::NO_GROUP;
use crate::http::exchange::Exchange;
use crate::http::parameters::NODE;
use crate::http::reply::{self, HttpResult};
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub struct Identity {
    /// `sa:NAMESPACE/NAME`, `cert:DNS_NAME`, `token:NAME`, `user:PROVIDER/NAME` or, without credentials, `anyone`.
    identity: String,
    /// Identifies the token or certificate, as in the audit log; absent without credentials, and for a static token
    /// that `dtkv token` has not made.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    fingerprint: String,
    /// `off`, `log` or `enforce`.
    mode: String,
    may_operate: bool,
    /// The hex digits with which the ids of this identity's owners begin; absent without credentials.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    owner_prefix: String,
    /// When the credentials expire, in ms since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    rights: Vec<Right>,
    /// Whether the caller may use `as_owner`, and drop the owners of others.
    may_act_for_owners: bool,
}

/// Each idempotency key takes one session of its group. Beyond `sessions_max`, a retry gets `SESSION_EXPIRED`.
#[derive(Serialize, JsonSchema)]
pub struct Limits {
    key_bytes_max: u32,
    lock_key_bytes_max: u32,
    value_bytes_max: u32,
    batch_items_max: u32,
    batch_bytes_max: u32,
    list_bytes_max: u32,
    request_bytes_max: u32,
    request_timeout_ms: u32,
    sessions_max: u32,
    session_idle_ms: u32,
    ttl_ms_max: u64,
}

pub async fn status(exchange: Exchange) -> HttpResult {
    Ok(reply::typed(reply::JSON, exchange.service.overview().await))
}

pub async fn history(exchange: Exchange) -> HttpResult {
    let _permit = exchange.service.reserve_page(NO_GROUP)?;
    let load = exchange.service.load(exchange.query.number(NODE).map(NodeId)).await;
    Ok(reply::json(&load.map_err(|failure| Failure { outcome_unknown: false, ..failure })?))
}

pub async fn who_am_i(exchange: Exchange) -> HttpResult {
    let v1::WhoAmIResponse { identity, mode, may_operate, not_after, owner_prefix, fingerprint, .. } =
        exchange.auth.describe();
    let expires_ms = (not_after > 0).then_some(not_after.saturating_mul(1_000));
    let owner_prefix = crate::http::tree_node::hex(&owner_prefix);
    let rights = exchange.auth.rights();
    Ok(reply::json(&Identity {
        may_act_for_owners: exchange.auth.may_act_for_owners(),
        identity,
        fingerprint,
        mode,
        may_operate,
        owner_prefix,
        expires_ms,
        rights,
    }))
}

pub async fn limits(exchange: Exchange) -> HttpResult {
    let all = exchange.service.limits_response();
    Ok(reply::json(&Limits {
        key_bytes_max: all.key_bytes_max,
        lock_key_bytes_max: all.lock_key_bytes_max,
        value_bytes_max: all.value_bytes_max,
        batch_items_max: all.batch_items_max,
        batch_bytes_max: all.batch_bytes_max,
        list_bytes_max: all.list_bytes_max,
        request_bytes_max: all.request_bytes_max,
        request_timeout_ms: all.request_timeout_ms,
        sessions_max: all.sessions_max,
        session_idle_ms: all.session_idle_ms,
        ttl_ms_max: all.ttl_ms_max,
    }))
}
