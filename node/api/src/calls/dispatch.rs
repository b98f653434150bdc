//! Where every unary call enters, by gRPC or HTTP: it is measured, checked against the caller's rights, and answered
//! here or by a peer.

use super::forward::{Hop, Route, Target};
use super::rights::Audited;
use super::{Call, Needs};
use crate::access::Pass;
use crate::admission::Access;
use crate::caller::{Caller, Once, margin};
use crate::service::Service;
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
        pass: &Pass,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let mut call = self.0.metrics.call(C::METHOD);
        let result = self.answer_allowed::<C>(caller, pass, request).await;
        call.ended(&result);
        call.access = result.is_ok().then(|| Access::of(C::destination(request).1 != Needs::Write));
        result
    }

    /// Rights are checked, and writes audited, where the call enters.
    async fn answer_allowed<C: Call>(
        &self,
        caller: Caller,
        pass: &Pass,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let writes = C::check(pass, request)?;
        let result = self.answer::<C>(caller, pass.identity(), request).await;
        let written = result.as_ref().map(Audited::written);
        writes.record(written.map(|(index, _)| index), || written.iter().map(|(_, code)| *code).collect());
        result
    }

    /// Answers a unary call, here or through a peer.
    async fn answer<C: Call>(
        &self,
        caller: Caller,
        identity: &str,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let ((group, needs), deadline) = (C::destination(request), self.deadline_of(caller));
        let mut route = Route::new(self, caller, group, needs, deadline, request.encoded_len());
        let mut target = route.first().await?;
        loop {
            let result = match target {
                Target::Here => self.answer_here::<C>(request, deadline, caller.once).await,
                Target::Peer(to) => {
                    let _timer = self.0.metrics.forward_seconds.with_label_values(&[C::METHOD]).start_timer();
                    let left = deadline.saturating_duration_since(clock::now());
                    let hop = Hop {
                        to,
                        method: C::METHOD,
                        identity,
                        group,
                        once: caller.once,
                        is_write: needs == Needs::Write,
                        timeout: left - margin(left),
                        deadline,
                    };
                    self.forward(hop, request).await
                }
            };
            match result {
                Ok(response) => return Ok(response),
                Err(failure) => target = route.after(target, failure).await?,
            }
        }
    }

    /// Answers a call from this node's replica.
    pub(super) async fn answer_here<C: Call>(
        &self,
        request: &C::Request,
        deadline: Instant,
        once: Once,
    ) -> Result<C::Response, Failure> {
        // Groups check deadlines only at their ticks, and reads wait for the latest deadline of their round.
        let answer = tokio::time::timeout_at(deadline.into(), C::run(self, request, deadline, once)).await;
        answer.unwrap_or_else(|_| Err(late(C::destination(request))))
    }
}

pub(super) fn late((group, needs): (GroupId, Needs)) -> Failure {
    let (what, advice) = match needs {
        Needs::Write => {
            ("commit the write", "retry it with its sequence or idempotency key, or read before you retry")
        }
        Needs::FreshRead | Needs::AnyReplica => ("answer the read", "try again"),
    };
    let message = format!("{group} did not {what} before its deadline; {advice}");
    Failure { outcome_unknown: needs == Needs::Write, ..Failure::new(Reason::Timeout, message) }
}
