//! Many gets, puts or removes in one step.

use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::input::{self, bounded};
use crate::http::parameters::{ALLOW_EMPTY, PARENTS};
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::ItemResult;
use bytes::Bytes;
use dtkv_contract::limits::BATCH_ITEMS_MAX;
use dtkv_contract::v1::{self, Code};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, bound = "T: Deserialize<'de>")]
#[schemars(rename = "{T}Batch", bound = "T: JsonSchema")]
pub struct Batch<T> {
    /// 1 to 1,024.
    #[serde(deserialize_with = "bounded")]
    #[schemars(length(min = 1, max = BATCH_ITEMS_MAX))]
    items: Vec<T>,
}

/// A key, either as text or in base64.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = input::needs_key)]
pub struct Key {
    key: Option<String>,
    key_base64: Option<String>,
}

/// A key and a value, each either as text or in base64.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = input::needs_key)]
pub struct KeyValue {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct BatchResult {
    index: u64,
    /// One for each item, in order.
    results: Vec<ItemResult>,
}

fn keys(exchange: &Exchange) -> Result<Vec<Bytes>, ProblemDetails> {
    let Batch::<Key> { items } = input::json(&exchange.body)?;
    input::each("items", items, |item| input::bytes("key", item.key, item.key_base64))
}

pub async fn get(exchange: Exchange) -> HttpResult {
    let request = v1::BatchGetRequest {
        group_id: exchange.group_id,
        keys: keys(&exchange)?,
        consistency: exchange.query.consistency(),
    };
    let v1::BatchGetResponse { index, items, lag_ms, .. } =
        exchange.call::<calls::BatchGet>(&request).await?;
    let results = items.iter().map(|item| ItemResult::new(item.code(), item.node.as_ref())).collect();
    Ok(reply::json(&BatchResult { index, results })
        .with("dtkv-index", index)
        .with_optional("dtkv-lag-ms", lag_ms))
}

pub async fn put(exchange: Exchange) -> HttpResult {
    let Batch::<KeyValue> { items } = input::json(&exchange.body)?;
    let items = input::each("items", items, |item| {
        let key = input::bytes("key", item.key, item.key_base64)?;
        Ok(v1::KeyValue { key, value: input::bytes("value", item.value, item.value_base64)? })
    })?;
    let group_id = exchange.group_id;
    let create_parents = exchange.query.flag(PARENTS);
    let guard = exchange.guard()?;
    let allow_empty = exchange.query.flag(ALLOW_EMPTY);
    let request = v1::BatchPutRequest { group_id, items, create_parents, allow_empty, session: None, guard };
    written(&exchange.write::<calls::BatchPut>(&request).await?)
}

pub async fn remove(exchange: Exchange) -> HttpResult {
    let group_id = exchange.group_id;
    let session = exchange.owner()?.session();
    let guard = exchange.guard()?;
    let request = v1::BatchRemoveRequest { group_id, keys: keys(&exchange)?, session, guard };
    written(&exchange.write::<calls::BatchRemove>(&request).await?)
}

/// The first item that was refused sets the status, so that `curl --fail` notices it.
fn written(done: &v1::BatchWriteResponse) -> HttpResult {
    accepted(done.code(), "")?;
    let codes: Vec<Code> = done.codes().collect();
    let result = |code| accepted(code, "").map(|()| ItemResult::new(code, None));
    let results = input::each("items", codes.clone(), result).map_err(|problem| problem.in_batch(&codes))?;
    Ok(reply::json(&BatchResult { index: done.index, results }).with("dtkv-index", done.index))
}
