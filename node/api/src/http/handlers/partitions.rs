//! Removes a directory above the partitions, one partition in each step.

use super::removal;
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::parameters::{GUARD, IDEMPOTENCY_KEY, IF_MATCH, IF_NONE_MATCH, SEQUENCE, UNRECOVERABLE};
use crate::http::problem::{ProblemDetails, accepted};
use bytes::Bytes;
use dtkv_contract::v1::{self, Code};
use futures::future::join_all;

const PARTITIONS_AT_ONCE: u32 = 256;

struct Removal<'a> {
    exchange: &'a Exchange,
    keyspace: &'a v1::Keyspace,
    session: Option<v1::Session>,
    removed: u64,
    first_refusal: Option<ProblemDetails>,
}

/// Removes nothing if the history cannot hold all partitions. Otherwise skips those that the store refuses, and returns the first refusal at the end.
pub async fn remove(exchange: &Exchange, keyspace: &v1::Keyspace) -> Result<(), ProblemDetails> {
    let has_header =
        [IF_MATCH, IF_NONE_MATCH, IDEMPOTENCY_KEY].iter().any(|header| exchange.header(*header).is_some());
    if has_header || exchange.query.text(GUARD).is_some() || exchange.query.number(SEQUENCE).is_some() {
        return Err(ProblemDetails::from(Code::AbovePartition).because(
            "this directory is removed partition by partition; leave out guard, conditions, sequence and Idempotency-Key",
        ));
    }
    if !exchange.query.flag(UNRECOVERABLE) {
        let checked = removal::check(exchange, &exchange.key).await?;
        if checked.is_removal_too_large && checked.refuses_unrecoverable {
            return accepted(Code::Unrecoverable, &exchange.key);
        }
    }
    let session = exchange.owner()?.session();
    let mut removal = Removal { exchange, keyspace, session, removed: 0, first_refusal: None };
    let failure = removal.empty(&exchange.key).await.err();
    match (failure.or(removal.first_refusal), removal.removed) {
        (None, 0) => accepted(Code::NotFound, &exchange.key),
        (None, _) => Ok(()),
        (Some(problem), 0) => Err(problem),
        (Some(problem), removed) => {
            let hint = format!("Partitions removed: {removed}; repeat the request for the rest");
            Err(problem.with_hint(Some(&hint)).partial_if(true))
        }
    }
}

impl Removal<'_> {
    async fn empty(&mut self, dir: &Bytes) -> Result<(), ProblemDetails> {
        let mut request = v1::ListRequest {
            key: dir.clone(),
            limit: PARTITIONS_AT_ONCE,
            keys_only: true,
            ..Default::default()
        };
        loop {
            let page = self.exchange.call::<calls::List>(&request).await?;
            accepted(page.code(), dir)?;
            let keys = page.nodes.into_iter().map(|node| node.key);
            let (partitions, above): (Vec<_>, Vec<_>) =
                keys.partition(|key| self.keyspace.shard_of(key).is_some());
            for key in above {
                Box::pin(self.empty(&key)).await?;
            }
            self.remove_each(partitions).await?;
            if page.continuation.is_empty() {
                return Ok(());
            }
            request.continuation = page.continuation;
        }
    }

    async fn remove_each(&mut self, partitions: Vec<Bytes>) -> Result<(), ProblemDetails> {
        let request = |key| v1::RemoveRequest {
            key,
            recursive: true,
            unrecoverable: self.exchange.query.flag(UNRECOVERABLE),
            session: self.session.clone(),
            ..Default::default()
        };
        let requests = Vec::from_iter(partitions.into_iter().map(request));
        let calls =
            Vec::from_iter(requests.iter().map(|request| self.exchange.call::<calls::Remove>(request)));
        let mut failures = Vec::new();
        for (answer, request) in join_all(calls).await.into_iter().zip(&requests) {
            match answer.map(|done| done.code()) {
                Ok(Code::Success) => self.removed += 1,
                Ok(Code::NotFound) => {}
                Ok(code) => {
                    self.first_refusal.get_or_insert_with(|| ProblemDetails::from(code).at(&request.key));
                }
                Err(failure) => failures.push(failure),
            }
        }
        failures
            .into_iter()
            .max_by_key(|failure| failure.outcome_unknown)
            .map_or(Ok(()), |failure| Err(failure.into()))
    }
}
