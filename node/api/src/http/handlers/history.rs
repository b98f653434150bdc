//! The history of a keyspace: its changes, the differences between two moments, and erasing old values.

use super::read;
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::key_edit::{KeyEdit, Values};
use crate::http::moment::{self, PastRead};
use crate::http::parameters::{
    CHECK_REMOVAL, FOLD_ABOVE, FROM_MOMENT, KEYS_ONLY, RECURSIVE, REMOVALS_ONLY, TO_MOMENT, UNTIL,
    WRITE_INDEX,
};
use crate::http::problem::ProblemDetails;
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::{KeyName, OwnerLabel};
use bytes::Bytes;
use dtkv_contract::history::continuation_until;
use dtkv_contract::v1;
use dtkv_contract::v1::moment::At;
use schemars::JsonSchema;
use serde::Serialize;

/// One page of changes, the newest first. It may be short or empty although more follow.
#[derive(Serialize, JsonSchema)]
pub struct ChangePage {
    changes: Vec<KeyChange>,
    /// The `after` of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    horizon: Horizon,
    /// With `check_removal`: if the key were removed now, the history could not keep all of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    removal_too_large: Option<bool>,
    /// With `check_removal`: such a removal is refused without `unrecoverable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    refuses_unrecoverable: Option<bool>,
}

/// What one write has done to one key.
#[derive(Serialize, JsonSchema)]
struct KeyChange {
    #[serde(flatten)]
    edit: KeyEdit,
    index: u64,
    /// The leader's wall clock, in ms since the Unix epoch.
    time_ms: u64,
    /// Absent for a write that was in flight when the history was turned on.
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<OwnerLabel>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// With `fold_above`: this stands for all selected changes of the write. `key` is the first of them, and both states are `unknown`.
    #[serde(skip_serializing_if = "Option::is_none")]
    folded: Option<FoldedWrite>,
}

/// Counts what one write has done to the selected keys. `key` is the deepest one that has all of them at or below it.
#[derive(Serialize, JsonSchema)]
struct FoldedWrite {
    #[serde(flatten)]
    directory: KeyName,
    created: u32,
    changed: u32,
    removed: u32,
}

impl From<v1::FoldedWrite> for FoldedWrite {
    fn from(v1::FoldedWrite { directory, created, changed, removed }: v1::FoldedWrite) -> FoldedWrite {
        FoldedWrite { directory: KeyName::new(&directory), created, changed, removed }
    }
}

/// The earliest moment that can be read.
#[derive(Serialize, JsonSchema)]
struct Horizon {
    /// Absent above the partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    time_ms: u64,
}

/// One page of the keys that differ between two moments. It may be short or empty although more follow.
#[derive(Serialize, JsonSchema)]
pub struct DiffPage {
    /// The moment of `before`, as an index or a time in UTC.
    from: String,
    /// The moment of `after`. Absent for the present, which is a later one on each page.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
    changes: Vec<KeyEdit>,
    /// The `after` of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Forgotten {
    /// Number of values that this request has erased. Logs and backups may still have them.
    erased: u64,
}

impl KeyChange {
    fn new(change: v1::KeyChange, values: Values) -> KeyChange {
        let v1::KeyChange { key, index, time_ms, author, reason, before, after, folded } = change;
        KeyChange {
            edit: KeyEdit::new(&v1::Edit { key, before, after }, values),
            index,
            time_ms,
            author: author.filter(|label| *label != v1::OwnerLabel::default()).as_ref().map(OwnerLabel::from),
            reason: Some(reason).filter(|reason| !reason.is_empty()),
            folded: folded.map(FoldedWrite::from),
        }
    }
}

fn values(exchange: &Exchange) -> Values {
    if exchange.query.flag(KEYS_ONLY) { Values::Omitted } else { Values::Whole }
}

pub async fn list(exchange: Exchange) -> HttpResult {
    let query = &exchange.query;
    let past = PastRead::of(&exchange)?;
    let index = query.number(WRITE_INDEX).unwrap_or(0);
    let request = v1::ListChangesRequest {
        group_id: exchange.group_id,
        key: exchange.key.clone(),
        consistency: query.consistency(),
        limit: read::limit(&exchange),
        continuation: beginning(&past)?,
        keys_only: query.flag(KEYS_ONLY),
        recursive: query.flag(RECURSIVE),
        removals_only: query.flag(REMOVALS_ONLY),
        check_removal: query.flag(CHECK_REMOVAL),
        fold_above: query.number(FOLD_ABOVE).unwrap_or(0) as u32,
        index_min: index,
        index_max: index,
    };
    let found = exchange.call::<calls::ListChanges>(&request).await?;
    let page = ChangePage {
        changes: found.changes.into_iter().map(|change| KeyChange::new(change, values(&exchange))).collect(),
        next: past.next_token(&found.continuation),
        horizon: Horizon {
            index: Some(found.horizon_index).filter(|index| *index > 0),
            time_ms: found.horizon_ms,
        },
        removal_too_large: request.check_removal.then_some(found.is_removal_too_large),
        refuses_unrecoverable: request.check_removal.then_some(found.refuses_unrecoverable),
    };
    let response =
        reply::json(&page).with("dtkv-index", found.index).with_optional("dtkv-lag-ms", found.lag_ms);
    Ok(exchange.with_next_link(page.next.as_deref(), response))
}

/// The position after which a page of changes begins.
fn beginning(past: &PastRead<'_>) -> Result<Bytes, ProblemDetails> {
    match past.moment(UNTIL)?.and_then(|until| until.at) {
        Some(At::Index(_)) => {
            Err(ProblemDetails::invalid("give a time or an age, not an index").at(UNTIL.name))
        }
        Some(At::TimeMs(time_ms)) if past.continuation.is_empty() => Ok(continuation_until(time_ms)),
        _ => Ok(past.continuation.clone()),
    }
}

pub async fn diff(exchange: Exchange) -> HttpResult {
    let past = PastRead::of(&exchange)?;
    let request = v1::DiffRequest {
        group_id: exchange.group_id,
        key: exchange.key.clone(),
        consistency: exchange.query.consistency(),
        limit: read::limit(&exchange),
        continuation: past.continuation.clone(),
        keys_only: exchange.query.flag(KEYS_ONLY),
        from: past.moment(FROM_MOMENT)?,
        to: past.moment(TO_MOMENT)?,
    };
    let found = exchange.call::<calls::Diff>(&request).await?;
    let page = DiffPage {
        from: moment::exact(request.from).unwrap_or_default(),
        to: moment::exact(request.to),
        changes: found.edits.iter().map(|edit| KeyEdit::new(edit, values(&exchange))).collect(),
        next: past.next_token(&found.continuation),
    };
    let response =
        reply::json(&page).with("dtkv-index", found.index).with_optional("dtkv-lag-ms", found.lag_ms);
    Ok(exchange.with_next_link(page.next.as_deref(), response))
}

pub async fn forget(exchange: Exchange) -> HttpResult {
    let group_id = exchange.group_id;
    let key = exchange.key.clone();
    let recursive = exchange.query.flag(RECURSIVE);
    let done =
        exchange.call::<calls::ForgetHistory>(&v1::ForgetHistoryRequest { group_id, key, recursive }).await?;
    Ok(reply::json(&Forgotten { erased: done.count }))
}
