//! Locks. Unlike a gRPC call, a request can wait for its grant: the node keeps its place in the queue.

use super::write_key::written;
use crate::calls::forward::may_retry;
use crate::calls::scan::ScanRequest;
use crate::calls::{self, Needs};
use crate::http::exchange::Exchange;
use crate::http::exchange::tokens::fits_header;
use crate::http::parameters::{AS_OWNER, HOLD, OWNER, PARENTS, WAIT};
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::Node;
use crate::http::write_options::Owner;
use crate::service::TIMEOUT_MAX;
use crate::watch::plain::StateWatch;
use dtkv_contract::packed::lock::{LockEntry, entry_key};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use futures::TryStreamExt;
use schemars::JsonSchema;
use serde::Serialize;
use std::time::{Duration, Instant};

const HOLD_MS: u64 = 30_000;
/// The TTL of a queue entry, and of a grant until its request confirms it. It is short, so that a caller that
/// disconnects, or whose node fails, blocks the others only briefly.
const QUEUE_ENTRY_TTL: Duration = Duration::from_secs(6);

/// A lock that the caller holds.
#[derive(Serialize, JsonSchema)]
pub struct Grant {
    code: &'static str,
    index: u64,
    /// Renews and releases the lock.
    owner: String,
    /// Higher with every grant.
    fencing_token: u64,
    /// For the parameter of this name.
    guard: String,
}

/// The queue of a lock.
#[derive(Serialize, JsonSchema)]
pub struct Queue {
    /// Absent if the lock is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Node>,
    /// The next holder first.
    waiting: Vec<Node>,
}

pub async fn acquire(exchange: Exchange) -> HttpResult {
    let owner = exchange.contender()?;
    let wait = Duration::from_millis(exchange.query.number(WAIT).unwrap_or(0));
    if wait > TIMEOUT_MAX {
        return Err(ProblemDetails::invalid("wait is at most 1h; repeat the request to wait longer"));
    }
    let group_id = exchange.group_id;
    let key = exchange.key.clone();
    let until = clock::now() + wait;
    let take = v1::TryLockRequest {
        group_id,
        key,
        hold_ms: hold_ms(&exchange),
        wait_ms: 0,
        session: owner.session(),
    };
    // Create the parents first: with an idempotency key, the refusal of the first attempt would be cached.
    if exchange.query.flag(PARENTS) {
        make_parents(&exchange, &take).await?;
    }
    let mut answer = exchange.write::<calls::TryLock>(&take).await?;
    if answer.code() == Code::LockByOther && !wait.is_zero() {
        // Probe the connection. Otherwise a caller whose machine has vanished would get the lock for its whole
        // duration.
        let _probing = exchange.auth.origin().map(|origin| origin.presence.probe());
        wait_in_queue(&exchange, owner, &take, until).await?;
        answer = exchange.call::<calls::TryLock>(&take).await?;
        if answer.code() == Code::LockBySelf {
            answer.set_code(Code::Success);
        }
    }
    granted(&exchange, owner, answer)
}

/// Creates the parent directories of a lock. The result code is ignored, because the request for the lock reports any
/// obstacle.
async fn make_parents(exchange: &Exchange, take: &v1::TryLockRequest) -> Result<(), Failure> {
    let Some(dot) = exchange.key.iter().rposition(|byte| *byte == b'.') else { return Ok(()) };
    let group_id = exchange.group_id;
    let key = exchange.key.slice(..dot);
    let request = v1::MkdirRequest { group_id, key, create_parents: true, ..Default::default() };
    let caller = exchange.caller_before::<calls::TryLock>(take).await;
    exchange.call_as::<calls::Mkdir>(caller, &request).await.map(drop)
}

/// Renews the owner's queue entry until it holds the lock or `until` has passed.
async fn wait_in_queue(
    exchange: &Exchange,
    owner: Owner,
    take: &v1::TryLockRequest,
    until: Instant,
) -> Result<(), Failure> {
    loop {
        let left = until.saturating_duration_since(clock::now());
        let hold_ms = QUEUE_ENTRY_TTL.as_millis() as u64;
        let wait_ms = left.min(QUEUE_ENTRY_TTL).as_millis() as u64;
        if wait_ms == 0 {
            return Ok(());
        }
        match exchange.call::<calls::TryLock>(&v1::TryLockRequest { hold_ms, wait_ms, ..take.clone() }).await
        {
            Ok(answer) if answer.code() != Code::LockByOther => return Ok(()),
            // A try-lock is idempotent, so like a read it can be retried after a change of leader.
            Err(failure) if failure.reason != Reason::Timeout && !may_retry(Needs::FreshRead, &failure) => {
                return Err(failure);
            }
            _ => {}
        }
        if let Ok(granted) = tokio::time::timeout(left.min(QUEUE_ENTRY_TTL / 3), grant(exchange, owner)).await
        {
            // The loop asks the leader, because the replica of the watch may still show an earlier grant.
            granted?;
        }
    }
}

/// Waits until the owner's entry has a fencing token.
async fn grant(exchange: &Exchange, owner: Owner) -> Result<(), Failure> {
    let keys = vec![v1::WatchedKey { key: entry_key(&exchange.key, &owner.0).into(), index: None }];
    let request = v1::WatchStateRequest { group_id: exchange.group_id, keys, ..Default::default() };
    let mut responses = exchange.watch_in_debt(StateWatch::new(request)).await?;
    let is_granted =
        |state: &v1::WatchedState| LockEntry::read(&state.value).is_some_and(|entry| entry.token != 0);
    while responses.try_next().await?.is_some_and(|response| !response.states.iter().any(is_granted)) {}
    Ok(())
}

pub async fn renew(exchange: Exchange) -> HttpResult {
    let group_id = exchange.group_id;
    let key = exchange.key.clone();
    let owner = exchange.owner()?;
    let guard = exchange.guard()?;
    let mut request = v1::UpdateLeaseRequest {
        group_id,
        key,
        hold_ms: hold_ms(&exchange),
        session: owner.session(),
        guard,
    };
    if exchange.query.number(HOLD).is_none() {
        match exchange.write_or_fail::<calls::RenewLock>(&request).await {
            // The leader runs an older release that lacks this call.
            Err(failure) if failure.reason == Reason::Precondition && !failure.outcome_unknown => {
                request.hold_ms = read_hold_ms(&exchange, owner).await?.unwrap_or(HOLD_MS);
            }
            answer => return granted(&exchange, owner, answer?),
        }
    }
    granted(&exchange, owner, exchange.write::<calls::UpdateLease>(&request).await?)
}

/// The duration of the owner's grant. `None` if there is none, or the caller may not read it.
async fn read_hold_ms(exchange: &Exchange, owner: Owner) -> Result<Option<u64>, Failure> {
    let key = entry_key(&exchange.key, &owner.0).into();
    match exchange
        .call::<calls::Get>(&v1::GetRequest { group_id: exchange.group_id, key, ..Default::default() })
        .await
    {
        Err(failure) if failure.reason == Reason::Forbidden => Ok(None),
        found => Ok(found?
            .node
            .and_then(|node| Some(LockEntry::read(node.value())?.hold_ms.max(node.ttl_remaining_ms?)))),
    }
}

pub async fn release(exchange: Exchange) -> HttpResult {
    if exchange.query.text(OWNER).or(exchange.query.text(AS_OWNER)).is_none() {
        return Err(ProblemDetails::invalid("this call needs ?owner="));
    }
    let group_id = exchange.group_id;
    let key = exchange.key.clone();
    let session = exchange.owner()?.session();
    let done = exchange
        .write::<calls::Unlock>(&v1::UnlockRequest { group_id, key, session, guard: exchange.guard()? })
        .await?;
    accepted(done.code(), &exchange.key).map(|()| written(done, None))
}

pub async fn show(exchange: Exchange) -> HttpResult {
    let group_id = exchange.group_id;
    let key = exchange.key.clone();
    let consistency = exchange.query.consistency();
    let request =
        ScanRequest { group_id, key, consistency, limit: u32::MAX, keys_only: true, ..Default::default() };
    let page = exchange.call::<calls::Scan>(&request).await?;
    match &page.directory {
        None if page.code() == Code::NotFound => {}
        Some(node) if !(node.lock && node.dir) => accepted(Code::NotLockNode, &exchange.key)?,
        Some(_) if !page.next.is_empty() => {
            return Err(ProblemDetails::invalid(
                "the queue is larger than 1 MiB; list the lock in pages, under keys/",
            ));
        }
        _ => accepted(page.code(), &exchange.key)?,
    }
    let mut entries: Vec<Node> = page.nodes.iter().map(Node::from).collect();
    entries.sort_by_key(|entry| entry.place.ticket);
    let mut entries = entries.into_iter();
    Ok(reply::json(&Queue { holder: entries.next(), waiting: entries.collect() })
        .with("dtkv-index", page.index))
}

fn hold_ms(exchange: &Exchange) -> u64 {
    exchange.query.number(HOLD).unwrap_or(HOLD_MS)
}

fn granted(exchange: &Exchange, owner: Owner, answer: v1::LockResponse) -> HttpResult {
    accepted(answer.code(), &exchange.key)?;
    let v1::LockResponse { index, fencing_token, .. } = answer;
    let guard = exchange.guard_token(fencing_token);
    let grant = Grant { code: answer.code().as_str_name(), index, owner: owner.text(), fencing_token, guard };
    Ok(reply::json(&grant)
        .with("dtkv-index", index)
        .with("dtkv-owner", grant.owner)
        .with_optional("dtkv-guard", fits_header(&grant.guard).then_some(grant.guard)))
}
