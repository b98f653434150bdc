//! Where every unary call enters, by gRPC or HTTP: it is measured, checked against the caller's rights, and answered
//! here or by a peer.

use super::forward::{Hop, Route, Target};
use super::{Call, Needs};
use crate::access::{AuthContext, Realm, Writes};
use crate::admission::Access;
use crate::admission::account::Account;
use crate::caller::{Author, Caller, margin};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use prost::Message;
use std::time::Instant;

impl Service {
    /// Answers a client's call, whether it came by gRPC or HTTP.
    pub(crate) async fn answer_measured<C: Call>(
        &self,
        caller: Caller,
        auth: &AuthContext,
        account: &Account,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let mut call = self.0.metrics.call(C::METHOD);
        let (group, needs) = C::destination(request);
        let access = Access::of(needs != Needs::Write);
        let result = async {
            account.check_call()?;
            let response = self.answer_allowed::<C>(caller, auth, Some(account), request).await?;
            account.check_answer(response.encoded_len(), access).map(|()| response)
        }
        .await;
        call.ended(&result);
        self.0.metrics.traffic.add(group.0, 1, result.as_ref().err());
        call.access = result.is_ok().then_some(access);
        result
    }

    /// Authorizes, rate-limits, answers and audits a call, on the node where it enters. Pass no `account` for one
    /// shard's part of a keyspace call, which has passed the rate limits as a whole.
    pub(crate) async fn answer_allowed<C: Call>(
        &self,
        caller: Caller,
        auth: &AuthContext,
        account: Option<&Account>,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let (group, needs) = C::destination(request);
        let realm = auth.realm(group.0);
        C::check(auth, request)?;
        let ticket = match account {
            Some(account) => self.limit_call::<C>(caller, auth, account, None, request).await?,
            None => None,
        };
        let writes = Writes::new((needs == Needs::Write).then_some(auth), group.0, || request);
        let result = self.answer::<C>(caller, auth, &realm, request).await;
        writes.record(result.as_ref());
        if let (Some(ticket), Ok(response)) = (ticket, &result) {
            ticket.end(response.encoded_len());
        }
        result
    }

    /// Answers a unary call, here or through a peer.
    async fn answer<C: Call>(
        &self,
        caller: Caller,
        auth: &AuthContext,
        checked: &Realm,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let (group, needs) = C::destination(request);
        let deadline = self.deadline_of(caller);
        let mut route = Route::new(&self.0.peers, caller, group, needs, deadline, request.encoded_len());
        let first = route.first().await?;
        let by = Author { auth, once: caller.once, stamp: caller.stamp };
        // The group may have become a shard of another keyspace since the rights were checked.
        let check = || if auth.realm(group.0) == *checked { Ok(()) } else { C::check(auth, request) };
        if needs == Needs::FreshRead
            && first != Target::Here
            && let Some(response) =
                self.answer_as_follower::<C>(request, deadline, || check().is_ok(), by).await
        {
            return Ok(response);
        }
        let attempt = |target| async move {
            let response = match target {
                Target::Here => {
                    if let Err(refusal) = check() {
                        return Ok(Err(refusal));
                    }
                    self.answer_here::<C>(request, deadline, by).await?
                }
                Target::Peer(to) => {
                    let _timer = self.0.metrics.forward_seconds.with_label_values(&[C::METHOD]).start_timer();
                    let left = deadline.saturating_duration_since(clock::now());
                    let hop = Hop {
                        to,
                        method: C::METHOD,
                        principal: auth.principal(),
                        label: if needs == Needs::Write { auth.label() } else { Bytes::new() },
                        reason: auth.reason(),
                        group,
                        is_http: auth.is_http(),
                        once: caller.once,
                        stamp: caller.stamp,
                        is_write: needs == Needs::Write,
                        timeout: left - margin(left),
                        deadline,
                    };
                    // Boxed, so that calls that are answered here do not carry its state.
                    Box::pin(self.0.peers.forward(hop, request)).await?
                }
            };
            Ok(Ok(response))
        };
        route.run_from(first, attempt).await?
    }

    /// Answers a call from this node's replica.
    pub(super) async fn answer_here<C: Call>(
        &self,
        request: &C::Request,
        deadline: Instant,
        by: Author<'_>,
    ) -> Result<C::Response, Failure> {
        let (group, needs) = C::destination(request);
        let shard = if group.0 > CATALOG_GROUP { Some(self.0.store.group(group)?) } else { None };
        if let Some(shard) = &shard {
            shard.check_stamp(by.stamp, needs == Needs::Write)?;
        }
        // Groups check deadlines only at their ticks, and reads wait for the latest deadline of their round.
        let answer = tokio::time::timeout_at(deadline.into(), C::run(self, request, deadline, by)).await;
        if needs != Needs::Write
            && let Some(shard) = shard
        {
            shard.check_after_read(by.stamp)?;
        }
        answer.unwrap_or_else(|_| Err(deadline_exceeded((group, needs))))
    }
}

/// The failure for a call that has missed its deadline.
pub(super) fn deadline_exceeded((group, needs): (GroupId, Needs)) -> Failure {
    let (what, advice) = match needs {
        Needs::Write => {
            ("commit the write", "retry it with its sequence or idempotency key, or under a condition")
        }
        Needs::FreshRead | Needs::AnyReplica => ("answer the read", "try again"),
    };
    let message = format!("{group} did not {what} before its deadline; {advice}");
    Failure { outcome_unknown: needs == Needs::Write, ..Failure::new(Reason::Timeout, message) }
}
