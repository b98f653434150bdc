//! Writes of one key.

use super::partitions;
use crate::calls;
use crate::http::conditions::{Conditions, compare};
use crate::http::exchange::Exchange;
use crate::http::parameters::{ALLOW_EMPTY, DIR, OWNER, PARENTS, RECURSIVE, TTL, UNRECOVERABLE};
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::write_options::Owner;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use dtkv_contract::limits::check_key;
use dtkv_contract::v1::compare::Relation;
use dtkv_contract::v1::txn_op::Op;
use dtkv_contract::v1::{self, Code};
use dtkv_text::text::slash_hint;
use schemars::JsonSchema;
use serde::Serialize;

/// A write that has happened.
#[derive(Serialize, JsonSchema)]
pub struct Written {
    code: &'static str,
    /// No other request writes the same key at this index.
    index: u64,
    /// Of a temporary node.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    /// Advice for people, if the key of a new node may not be what they meant.
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<&'static str>,
}

pub fn written(done: v1::WriteResponse, owner: Option<Owner>) -> Response {
    hinted(done, owner, None)
}

fn hinted(done: v1::WriteResponse, owner: Option<Owner>, hint: Option<&'static str>) -> Response {
    let body =
        Written { code: done.code().as_str_name(), index: done.index, owner: owner.map(Owner::text), hint };
    reply::json(&body).with("dtkv-index", body.index).with_optional("dtkv-owner", body.owner)
}

pub async fn put(exchange: Exchange) -> HttpResult {
    let Exchange { ref key, ref query, ref body, .. } = exchange;
    let key = key.clone();
    let create_parents = query.flag(PARENTS);
    let ttl_ms = query.number(TTL);
    let is_dir = query.flag(DIR);
    if ttl_ms.is_none() {
        query.refuse(&[OWNER], "without ttl")?;
    }
    let op = if is_dir {
        if body.is_empty() {
            Op::Mkdir(v1::MkdirRequest { key, create_parents, ttl_ms, ..Default::default() })
        } else {
            return Err(ProblemDetails::invalid("a directory has no value; leave out the body, or ?dir"));
        }
    } else {
        let value = body.clone();
        let allow_empty = query.flag(ALLOW_EMPTY);
        Op::Put(v1::PutRequest { key, value, create_parents, ttl_ms, allow_empty, ..Default::default() })
    };
    let owner = ttl_ms.map(|_| exchange.owner()).transpose()?;
    let done = apply(&exchange, op, owner).await?;
    if !(is_dir && done.code() == Code::DirExists) {
        accepted(done.code(), &exchange.key)?;
    }
    let status = if done.code() == Code::Success { StatusCode::CREATED } else { StatusCode::OK };
    let hint = if status == StatusCode::CREATED { slash_hint(&exchange.key) } else { None };
    Ok((status, hinted(done, owner, hint)).into_response())
}

pub async fn remove(exchange: Exchange) -> HttpResult {
    let key = exchange.key.clone();
    let recursive = exchange.query.flag(RECURSIVE);
    if recursive
        && check_key(&key).is_ok()
        && let Some(keyspace) =
            exchange.find_keyspace().await?.filter(|keyspace| keyspace.shard_of(&key).is_none())
    {
        partitions::remove(&exchange, &keyspace).await?;
        return Ok(written(v1::WriteResponse::default(), None));
    }
    let unrecoverable = exchange.query.flag(UNRECOVERABLE);
    let op = Op::Remove(v1::RemoveRequest { key, recursive, unrecoverable, ..Default::default() });
    let done = apply(&exchange, op, Some(exchange.owner()?)).await?;
    let obstacle = match done.code() {
        Code::NotOwner if recursive => "another client owns this node or one below it",
        Code::IsLockNode if recursive => "this node or one below it is a lock",
        code => return accepted(code, &exchange.key).map(|()| written(done, None)),
    };
    let detail = format!(
        "{obstacle}; ?recursive&temporary lists those below. Wait until they are gone, or act for their owners"
    );
    Err(ProblemDetails::from(done.code()).because(detail).at(&exchange.key))
}

pub async fn renew(exchange: Exchange) -> HttpResult {
    let key = exchange.key.clone();
    let ttl_ms = exchange.query.number(TTL).unwrap_or(0);
    let owner = Some(exchange.owner()?);
    let done =
        apply(&exchange, Op::UpdateTtl(v1::UpdateTtlRequest { key, ttl_ms, ..Default::default() }), owner)
            .await?;
    accepted(done.code(), &exchange.key).map(|()| written(done, owner))
}

/// Applies one write with the conditions of the request. If the plain call cannot check them, it becomes a transaction.
async fn apply(
    exchange: &Exchange,
    op: Op,
    owner: Option<Owner>,
) -> Result<v1::WriteResponse, ProblemDetails> {
    let group_id = exchange.group_id;
    let session = owner.and_then(Owner::session);
    let guard = exchange.guard()?;
    let comparisons = Conditions::of(exchange).comparisons()?;
    let expect_index = comparisons.first().map(|(_, index)| *index);
    match (op, &comparisons[..]) {
        (Op::Put(put), [] | [(Relation::Equal, _)]) => {
            exchange
                .write::<calls::Put>(&v1::PutRequest { group_id, session, guard, expect_index, ..put })
                .await
        }
        (Op::Remove(remove), [] | [(Relation::Equal, 1..)]) => {
            exchange
                .write::<calls::Remove>(&v1::RemoveRequest {
                    group_id,
                    session,
                    guard,
                    expect_index,
                    ..remove
                })
                .await
        }
        (Op::Mkdir(mkdir), []) => {
            exchange.write::<calls::Mkdir>(&v1::MkdirRequest { group_id, session, guard, ..mkdir }).await
        }
        (Op::UpdateTtl(update), []) => {
            exchange
                .write::<calls::UpdateTtl>(&v1::UpdateTtlRequest { group_id, session, guard, ..update })
                .await
        }
        (op, comparisons) => {
            let compares = comparisons.iter().map(|comparison| compare(exchange, *comparison)).collect();
            let then_ops = vec![v1::TxnOp { op: Some(op) }];
            let else_ops = Vec::new();
            let done = exchange
                .write::<calls::Txn>(&v1::TxnRequest {
                    group_id,
                    compares,
                    then_ops,
                    else_ops,
                    session,
                    guard,
                })
                .await?;
            accepted(done.code(), &exchange.key)?;
            let code = done.results.first().map_or(Code::CasMismatch.into(), |result| result.code);
            Ok(v1::WriteResponse { code, index: done.index, lowest_sequence: done.lowest_sequence })
        }
    }
}
