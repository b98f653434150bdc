//! Writes a plan in one step, for a rollback, a copy, a move or an atomic import.

use super::admitted;
use crate::caller::Caller;
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::parameters::{DRY_RUN, IDEMPOTENCY_KEY, PLAN};
use crate::http::problem::{ProblemDetails, accepted};
use axum::http::StatusCode;
use bytes::Bytes;
use dtkv_contract::plan::{Plan, Refusal};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::key_state::Kind;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;

const BEYOND_ONE_STEP: &str = "Choose fewer keys, or let the command line write them in batches";

impl From<Refusal> for ProblemDetails {
    fn from(refusal: Refusal) -> ProblemDetails {
        match refusal {
            Refusal::Keys(code, detail) => ProblemDetails::from(code).because(detail),
            Refusal::NoHistory(detail) => Failure::new(Reason::NoHistory, detail).into(),
            other => ProblemDetails::invalid(other.to_string()),
        }
    }
}

/// Whether the request writes. With an idempotency key it must name its `plan`: a retry computes its plan anew, so
/// nothing else identifies the write.
pub fn is_write(exchange: &Exchange) -> Result<bool, ProblemDetails> {
    let is_write = !exchange.query.flag(DRY_RUN);
    if is_write && exchange.header(IDEMPOTENCY_KEY).is_some() && exchange.query.text(PLAN).is_none() {
        return Err(ProblemDetails::invalid(
            "Idempotency-Key needs ?plan; check the changes with ?dry_run, and send its `plan`",
        ));
    }
    Ok(is_write)
}

/// The edits to pass to [`write`]. A dry run calls this too, so that it fails where the write would.
pub fn edits_of(plan: &Plan) -> Result<Vec<v1::Edit>, ProblemDetails> {
    if plan.is_empty() {
        return Ok(Vec::new());
    }
    plan.step().map_err(|refusal| {
        let problem = match refusal {
            Refusal::Invalid(limit) => {
                ProblemDetails::new(StatusCode::PAYLOAD_TOO_LARGE, "INVALID_ARGUMENT", limit)
            }
            other => other.into(),
        };
        problem.with_hint(Some(BEYOND_ONE_STEP))
    })
}

/// Returns the index of the write; None for a dry run, and if there is nothing to write.
pub async fn write(exchange: &Exchange, edits: Vec<v1::Edit>) -> Result<Option<u64>, ProblemDetails> {
    if edits.is_empty() || exchange.query.flag(DRY_RUN) {
        return Ok(None);
    }
    let done = send(exchange, edits, exchange.guard()?).await?;
    if matches!(done.code(), Code::CasMismatch | Code::HasChildren) {
        let detail = "another client has written since the keys were read; check the changes again";
        return Err(ProblemDetails::from(Code::CasMismatch).because(detail).at(&done.key));
    }
    if done.code() == Code::UnderTempDir {
        let detail = "the key is below a temporary directory or a lock; choose permanent keys";
        return Err(ProblemDetails::from(done.code()).because(detail).at(&done.key));
    }
    accepted(done.code(), &done.key).map(|()| Some(done.index))
}

/// Fails if the guard of the request would refuse a write. The probes change nothing.
pub async fn check_guard(exchange: &Exchange, probes: Vec<v1::Edit>) -> Result<(), ProblemDetails> {
    let Some(guard) = exchange.guard()? else { return Ok(()) };
    if probes.is_empty() {
        return Ok(());
    }
    let request =
        v1::ApplyRequest { group_id: exchange.group_id, edits: probes, session: None, guard: Some(guard) };
    accepted(exchange.call_as::<calls::Apply>(admitted(exchange), &request).await?.code(), "")
}

/// Checks whether a refused request is the retry of one that has succeeded. Once a plan is written, the keys no longer
/// yield that plan. So this sends a step that cannot succeed under the same idempotency key, and the shard answers from
/// its deduplication cache if it knows the first attempt.
///
/// Returns the index of that attempt. `written` is at or above the keys that it has changed.
pub async fn find_earlier(
    exchange: &Exchange,
    written: &Bytes,
    refusal: ProblemDetails,
) -> Result<u64, ProblemDetails> {
    let may_be_retry = exchange.header(IDEMPOTENCY_KEY).is_some() && !exchange.query.flag(DRY_RUN);
    if !may_be_retry || refusal.is_transient() {
        return Err(refusal);
    }
    if exchange.find_keyspace().await?.is_some_and(|keyspace| keyspace.shard_of(written).is_none()) {
        return Err(refusal);
    }
    // A step cannot name the root.
    let key = if written.is_empty() { Bytes::from_static(b"any") } else { written.clone() };
    let before = v1::KeyState { kind: Kind::Value.into(), index: u64::MAX, ..Default::default() };
    let first = send(exchange, vec![v1::Edit { key, before: Some(before), after: None }], None).await?;
    match first.code() {
        Code::Success => Ok(first.index),
        Code::SessionExpired => Err(Code::SessionExpired.into()),
        _ => Err(refusal),
    }
}

async fn send(
    exchange: &Exchange,
    edits: Vec<v1::Edit>,
    guard: Option<v1::Guard>,
) -> Result<v1::ApplyResponse, Failure> {
    let what = || [&exchange.query.text(PLAN).unwrap_or_default()[..], b" ", &exchange.key].concat();
    let caller = Caller { once: exchange.once::<calls::Apply>(what).await?.once, ..admitted(exchange) };
    let request = v1::ApplyRequest { group_id: exchange.group_id, edits, session: None, guard };
    exchange.call_as::<calls::Apply>(caller, &request).await
}
