//! Transactions over HTTP: converts their JSON into the call `Txn`, and its answer back.

use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::input::{self, bounded};
use crate::http::parameters::ALLOW_EMPTY;
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::query::milliseconds;
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::ItemResult;
use dtkv_contract::limits::BATCH_ITEMS_MAX;
use dtkv_contract::v1::compare::Target;
use dtkv_contract::v1::txn_op::Op;
use dtkv_contract::v1::{self, Code};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// If all conditions hold, the operations of `then` are applied, otherwise those of `else`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Transaction {
    #[serde(default, deserialize_with = "bounded", rename = "if")]
    #[schemars(length(max = BATCH_ITEMS_MAX))]
    conditions: Vec<Condition>,
    #[serde(default, deserialize_with = "bounded")]
    #[schemars(length(max = BATCH_ITEMS_MAX))]
    then: Vec<Operation>,
    #[serde(default, deserialize_with = "bounded", rename = "else")]
    #[schemars(length(max = BATCH_ITEMS_MAX))]
    otherwise: Vec<Operation>,
}

/// Compares one property of a node. The numbers of a node that does not exist are 0.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = input::needs_key)]
struct Condition {
    key: Option<String>,
    key_base64: Option<String>,
    /// Default: `==`.
    is: Option<Relation>,
    value: Option<String>,
    value_base64: Option<String>,
    update_index: Option<u64>,
    create_index: Option<u64>,
    fencing_token: Option<u64>,
}

/// Values are compared as bytes, so "10" is less than "9".
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("x-enum-varnames" = ["EQUAL", "NOT_EQUAL", "LESS", "GREATER"]))]
enum Relation {
    #[serde(rename = "==")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = input::needs_key)]
struct Operation {
    op: Verb,
    key: Option<String>,
    key_base64: Option<String>,
    /// For put.
    value: Option<String>,
    value_base64: Option<String>,
    /// For put, mkdir and renew, like `30s`.
    ttl: Option<String>,
    /// For put and mkdir.
    #[serde(default)]
    parents: bool,
    /// For remove.
    #[serde(default)]
    recursive: bool,
    /// For a recursive remove: even if the history cannot hold the keys.
    #[serde(default)]
    unrecoverable: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Verb {
    Get,
    Put,
    Mkdir,
    Remove,
    Renew,
}

#[derive(Serialize, JsonSchema)]
pub struct TransactionResult {
    index: u64,
    /// Whether the conditions held.
    succeeded: bool,
    /// One for each operation that was applied, in order.
    results: Vec<ItemResult>,
}

impl Condition {
    fn convert(self) -> Result<v1::Compare, ProblemDetails> {
        let targets = [
            input::optional_bytes("value", self.value, self.value_base64)?.map(Target::Value),
            self.update_index.map(Target::UpdateIndex),
            self.create_index.map(Target::CreateIndex),
            self.fencing_token.map(Target::LockToken),
        ];
        let mut targets = targets.into_iter().flatten();
        let (target @ Some(_), None) = (targets.next(), targets.next()) else {
            return Err(ProblemDetails::invalid(
                "give exactly one of value, update_index, create_index and fencing_token",
            ));
        };
        let relation = match self.is {
            None | Some(Relation::Equal) => v1::compare::Relation::Equal,
            Some(Relation::NotEqual) => v1::compare::Relation::NotEqual,
            Some(Relation::Less) => v1::compare::Relation::Less,
            Some(Relation::Greater) => v1::compare::Relation::Greater,
        };
        Ok(v1::Compare {
            key: input::bytes("key", self.key, self.key_base64)?,
            relation: relation.into(),
            target,
        })
    }
}

impl Operation {
    fn convert(self, allow_empty: bool) -> Result<v1::TxnOp, ProblemDetails> {
        let key = input::bytes("key", self.key, self.key_base64)?;
        let value = input::optional_bytes("value", self.value, self.value_base64)?;
        let ttl_ms = self
            .ttl
            .as_deref()
            .map(milliseconds)
            .transpose()
            .map_err(|advice| ProblemDetails::invalid(advice).at("ttl"))?;
        if self.unrecoverable && !self.recursive {
            return Err(ProblemDetails::invalid(self.op.usage()));
        }
        let op = match (self.op, value, ttl_ms, self.parents, self.recursive) {
            (Verb::Get, None, None, false, false) => Op::Get(v1::GetRequest { key, ..Default::default() }),
            (Verb::Put, Some(value), ttl_ms, create_parents, false) => Op::Put(v1::PutRequest {
                key,
                value,
                ttl_ms,
                create_parents,
                allow_empty,
                ..Default::default()
            }),
            (Verb::Mkdir, None, ttl_ms, create_parents, false) => {
                Op::Mkdir(v1::MkdirRequest { key, ttl_ms, create_parents, ..Default::default() })
            }
            (Verb::Remove, None, None, false, recursive) => Op::Remove(v1::RemoveRequest {
                key,
                recursive,
                unrecoverable: self.unrecoverable,
                ..Default::default()
            }),
            (Verb::Renew, None, Some(ttl_ms), false, false) => {
                Op::UpdateTtl(v1::UpdateTtlRequest { key, ttl_ms, ..Default::default() })
            }
            (verb, ..) => return Err(ProblemDetails::invalid(verb.usage())),
        };
        Ok(v1::TxnOp { op: Some(op) })
    }
}

impl Verb {
    fn usage(self) -> &'static str {
        match self {
            Verb::Get => "get takes only a key",
            Verb::Put => "put takes a key and a value, and optionally ttl and parents",
            Verb::Mkdir => "mkdir takes a key, and optionally ttl and parents",
            Verb::Remove => "remove takes a key, and optionally recursive, and with that unrecoverable",
            Verb::Renew => "renew takes a key and a ttl",
        }
    }
}

pub async fn commit(exchange: Exchange) -> HttpResult {
    let Transaction { conditions, then, otherwise } = input::json(&exchange.body)?;
    let allow_empty = exchange.query.flag(ALLOW_EMPTY);
    let request = v1::TxnRequest {
        group_id: exchange.group_id,
        compares: input::each("if", conditions, Condition::convert)?,
        then_ops: input::each("then", then, |op| op.convert(allow_empty))?,
        else_ops: input::each("else", otherwise, |op| op.convert(allow_empty))?,
        session: exchange.owner()?.session(),
        guard: exchange.guard()?,
    };
    let done = exchange.write::<calls::Txn>(&request).await?;
    let v1::TxnResponse { index, succeeded, failed_op, .. } = done;
    let branch = if succeeded { "then" } else { "else" };
    accepted(done.code(), failed_op.map_or_else(String::new, |at| format!("{branch}[{at}]")))?;
    if !succeeded && request.else_ops.is_empty() {
        return Err(ProblemDetails::from(Code::CasMismatch)
            .because("a condition does not hold; read again before you retry"));
    }
    let results =
        done.results.iter().map(|result| ItemResult::new(result.code(), result.node.as_ref())).collect();
    Ok(reply::json(&TransactionResult { index, succeeded, results }).with("dtkv-index", index))
}
