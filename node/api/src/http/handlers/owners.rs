//! Lists, renews or drops all temporary nodes and locks of one owner.

use super::read::limit;
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::parameters::KEYS_ONLY;
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::Node;
use crate::http::write_options::Owner;
use dtkv_contract::v1::{self, Code};
use schemars::JsonSchema;
use serde::Serialize;

/// One page of an owner's temporary nodes and lock entries.
#[derive(Serialize, JsonSchema)]
pub struct Owned {
    index: u64,
    nodes: Vec<Node>,
    /// The `after` of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Counted {
    index: u64,
    /// Number of nodes that were renewed or removed. A directory counts once.
    count: u32,
}

/// The owner in the path. An id is not bound to the caller here, so that an administrator can name the owners of
/// others.
fn owner(exchange: &Exchange) -> Result<Owner, ProblemDetails> {
    match uuid::Uuid::try_parse_ascii(&exchange.key) {
        Ok(id) => Ok(Owner(id.into_bytes())),
        Err(_) => exchange.owner_named(&exchange.key),
    }
}

pub async fn list(exchange: Exchange) -> HttpResult {
    let request = v1::ListOwnedRequest {
        group_id: exchange.group_id,
        client_id: owner(&exchange)?.0.to_vec().into(),
        consistency: exchange.query.consistency(),
        limit: limit(&exchange),
        continuation: exchange.after()?,
        keys_only: exchange.query.flag(KEYS_ONLY),
    };
    let page = exchange.call::<calls::ListOwned>(&request).await?;
    accepted(page.code(), "")
        .map_err(|_| ProblemDetails::invalid("after must be `next` of the previous page"))?;
    let next = exchange.next_token(&page.continuation);
    let owned = Owned { index: page.index, nodes: page.nodes.iter().map(Node::from).collect(), next };
    Ok(exchange.with_next_link(owned.next.as_deref(), reply::json(&owned).with("dtkv-index", page.index)))
}

pub async fn renew(exchange: Exchange) -> HttpResult {
    let request = v1::KeepAliveRequest { group_id: exchange.group_id, session: owner(&exchange)?.session() };
    let done = exchange.write::<calls::KeepAlive>(&request).await?;
    if done.code() == Code::Success && done.count == 0 {
        let detail =
            "this owner has no temporary node and holds no lock; if they have expired, create them again";
        let hint = exchange
            .key
            .contains(&b' ')
            .then_some("In ?owner=, write a blank as %20, because + is a plus sign");
        return Err(ProblemDetails::from(Code::NotFound).because(detail).with_hint(hint).at(&exchange.key));
    }
    if done.code() == Code::Forbidden {
        let detail = format!(
            "{} renewed, but no rule lets you write the other nodes of this owner, so they expire",
            done.count
        );
        return Err(ProblemDetails::from(Code::Forbidden).because(detail).partial_if(done.count > 0));
    }
    counted(done)
}

pub async fn remove(exchange: Exchange) -> HttpResult {
    let request = v1::DropOwnerRequest { group_id: exchange.group_id, session: owner(&exchange)?.session() };
    counted(exchange.write::<calls::DropOwner>(&request).await?)
}

fn counted(done: v1::OwnedResponse) -> HttpResult {
    accepted(done.code(), "")?;
    Ok(reply::json(&Counted { index: done.index, count: done.count }).with("dtkv-index", done.index))
}
