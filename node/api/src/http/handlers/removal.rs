//! Asks the history about a removal that the state machine cannot check, because it takes several operations.

use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::parameters::{DRY_RUN, UNRECOVERABLE};
use crate::http::problem::ProblemDetails;
use bytes::Bytes;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;

/// The verdict of the history on a recursive remove of this key. Without a history, nothing is refused.
pub async fn check(exchange: &Exchange, key: &Bytes) -> Result<v1::ListChangesResponse, Failure> {
    if exchange.find_keyspace().await?.is_none_or(|keyspace| !keyspace.keeps_history()) {
        return Ok(v1::ListChangesResponse::default());
    }
    let request = v1::ListChangesRequest {
        key: key.clone(),
        limit: 1,
        keys_only: true,
        check_removal: true,
        ..Default::default()
    };
    match exchange.call::<calls::ListChanges>(&request).await {
        Err(failure) if failure.reason == Reason::NoHistory => Ok(v1::ListChangesResponse::default()),
        checked => checked,
    }
}

/// For a change that removes more below this key than the history can hold: fails unless the request or the keyspace
/// allows that. A dry run returns `Some(true)` instead, so that its changes can be shown.
pub async fn allow_too_large(exchange: &Exchange, key: &Bytes) -> Result<Option<bool>, ProblemDetails> {
    if exchange.query.flag(UNRECOVERABLE) || !check(exchange, key).await?.refuses_unrecoverable {
        return Ok(None);
    }
    if exchange.query.flag(DRY_RUN) { Ok(Some(true)) } else { Err(Code::Unrecoverable.into()) }
}
