//! The driver's operations on keys, which leave no object such as a lock or a watch behind.

use crate::output::{change, codes, leader, node};
use crate::request::Request;
use anyhow::{Result, bail};
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::{
    CasOutcome, Compare, Expect, Group, ListOptions, MkdirOptions, New, Node, OpAnswer, PutOptions, Relation,
    RemoveOptions, TxnOp,
};
use futures::TryStreamExt;
use serde_json::{Value, json};
use std::time::{Duration, UNIX_EPOCH};

pub async fn run(request: &Request, store: &Group) -> Result<Value> {
    let Request { ref key, expect_index, recursive, .. } = *request;
    let put_options = PutOptions { create_parents: true, expect_index };
    Ok(match request.op.as_str() {
        "get" => {
            let found = match moment(request) {
                Some(moment) => store.get_at(key, moment).await?,
                None => store.get(key).await?,
            };
            json!({ "node": found.as_ref().map(node) })
        }
        "put" => {
            let written = store.put_with(key, &request.value, put_options).await?;
            json!({ "index": written.index, "created": written.created })
        }
        "remove" => {
            let removed = store.remove_with(key, RemoveOptions { recursive, expect_index }).await?;
            json!({ "existed": removed.existed })
        }
        "mkdir" => {
            store.mkdir_with(key, MkdirOptions { create_parents: true }).await?;
            json!({})
        }
        "cas" => {
            let expect = request.expect.as_ref().map_or(Expect::Absent, |it| Expect::Value(it.as_bytes()));
            let new = request.new.as_ref().map_or(New::Delete, |it| New::Value(it.as_bytes()));
            let outcome = store.compare_and_set(key, expect, new).await?;
            json!({ "swapped": matches!(outcome, CasOutcome::Swapped { .. }) })
        }
        "list" => {
            let options = ListOptions { limit: request.page_size, recursive, ..ListOptions::default() };
            let listing = match moment(request) {
                Some(moment) => store.list_all_at(key, moment, options),
                None => store.list_all(key, options),
            };
            let nodes: Vec<Node> = listing.try_collect().await?;
            json!({ "nodes": Vec::from_iter(nodes.iter().map(node)) })
        }
        "batch_put" => codes(store.batch_put_with(request.items.clone(), put_options).await)?,
        "batch_remove" => codes(store.batch_remove(&request.keys).await)?,
        "batch_get" => {
            let nodes = store.batch_get(&request.keys).await?.nodes;
            json!({ "nodes": Vec::from_iter(nodes.iter().map(|it| it.as_ref().map(node))) })
        }
        "history" => {
            let options = HistoryOptions::default().recursive(recursive).limit(request.page_size);
            let changes: Vec<Value> = store.history_all(key, options).map_ok(change).try_collect().await?;
            json!({ "changes": changes })
        }
        "leader" => leader(store.leader(key).await?),
        "txn" => transaction(request, store).await?,
        other => bail!("no such operation: {other}"),
    })
}

async fn transaction(request: &Request, store: &Group) -> Result<Value> {
    let mut txn = store.txn();
    for condition in &request.when {
        txn = txn.when(match condition.update_index {
            Some(index) => Compare::update_index(&condition.key, Relation::Equal, index),
            None => Compare::value(&condition.key, Relation::Equal, &condition.value),
        });
    }
    for request in &request.then {
        txn = txn.then(operation(request));
    }
    for request in &request.otherwise {
        txn = txn.or_else(operation(request));
    }
    let done = txn.commit().await?;
    let nodes = done.results.iter().map(|answer| match answer {
        OpAnswer::Node(found) => node(found),
        _ => Value::Null,
    });
    Ok(json!({ "succeeded": done.succeeded, "nodes": Vec::from_iter(nodes) }))
}

fn operation(request: &Request) -> TxnOp {
    match request.op.as_str() {
        "put" => TxnOp::put(&request.key, &request.value),
        "remove" => TxnOp::remove(&request.key),
        _ => TxnOp::get(&request.key),
    }
}

fn moment(request: &Request) -> Option<Moment> {
    let time = request.at_ms.map(|ms| Moment::Time(UNIX_EPOCH + Duration::from_millis(ms)));
    request.at_index.map(Moment::Index).or(time)
}
