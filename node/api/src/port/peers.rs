//! Answers the calls that peers forward to this node.

use crate::access::Principal;
use crate::caller::audience::Audience;
use crate::calls::forward::relay::LOCATE;
use crate::calls::{self, frame, renewal};
use crate::control::{catalog, split, usage};
use crate::errors;
use crate::monitoring::load;
use crate::monitoring::overview;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service, TIMEOUT_MAX};
use crate::watch::plain::{PlainWatch, StateWatch};
use dtkv_contract::v1::WatchEventsRequest;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_net::transport::{PROBE, ReplySender};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::unconstrained;

impl Service {
    pub(crate) fn answer_peers(&self) {
        // A weak reference avoids a cycle, because the service owns the transport.
        let service = Arc::downgrade(&self.0);
        self.0.transport.set_forward_handler(Arc::new(move |messages, reply| {
            if let Some(inner) = service.upgrade() {
                Service(inner, Audience::Inner).answer_batch(messages, &reply);
            }
        }));
    }

    /// Answers a batch of messages. Light calls share a task, so they reach their groups together, and their answers
    /// return together.
    fn answer_batch(&self, messages: Vec<pb::Message>, reply: &ReplySender) {
        let light = FuturesUnordered::new();
        for message in messages {
            let is_light =
                matches!(&message.body, Some(Body::Forwarded(call)) if calls::is_light(&call.method));
            let answer = self.clone().answer_peer(message, reply.clone());
            if is_light { light.push(answer) } else { drop(tokio::spawn(answer)) }
        }
        if !light.is_empty() {
            tokio::spawn(unconstrained(light.collect::<()>()));
        }
    }

    async fn answer_peer(self, message: pb::Message, reply: ReplySender) {
        let group = GroupId(message.group_id);
        let answer = self.0.store.supervisor().contain(self.answer_body(group, message.body)).await.flatten();
        // The peer adds the address of the leader that its client can reach.
        let body = answer.unwrap_or_else(|failure| {
            self.0.transport.count_refusal(failure.limit);
            Body::ForwardedFailure(errors::to_v1(failure, |_| None).encode_to_vec().into())
        });
        // While answers wait for a slow peer, the budget refuses new calls.
        let bytes = body.encoded_len();
        let permit = self.0.budget.force(bytes + REQUEST_OVERHEAD_BYTES);
        let sent = reply.send_with_backpressure(pb::Message { body: Some(body), ..message });
        // Without an answer, the peer reports an unknown outcome.
        let _ = tokio::time::timeout(self.0.transport.options().call_timeout, sent).await;
        drop(permit);
        calls::yield_after_large_answer(bytes).await;
    }

    async fn answer_body(&self, group: GroupId, body: Option<Body>) -> Result<Body, Failure> {
        match body {
            Some(Body::ReplicaQuery(_)) => self.0.peers.replica_state(group).map(Body::ReplicaState),
            Some(Body::Forwarded(call)) if call.onward.is_empty() => self.answer_call(group, call).await,
            Some(Body::Forwarded(call)) => Box::pin(self.0.peers.relay(group, call)).await,
            _ => Ok(Body::Refused("this node does not know the request".to_owned())),
        }
    }

    async fn answer_call(&self, group: GroupId, call: pb::ForwardedCall) -> Result<Body, Failure> {
        let request = call.request;
        let timeout = Duration::from_micros(call.timeout_us).min(TIMEOUT_MAX);
        let principal = Principal { identity: call.identity, person: call.person };
        let auth = || {
            let auth = self.0.access.trust_principal("", &principal);
            auth.with_label(&call.owner_label).with_reason(&call.reason).over_http(call.is_http)
        };
        let control = &self.0.control;
        // Boxed, so that small calls do not carry the state of large ones.
        let response = match call.method.as_str() {
            StateWatch::METHOD => {
                Box::pin(self.watch_once::<StateWatch>(&principal, call.shard_stamp, request, timeout)).await
            }
            WatchEventsRequest::METHOD => {
                Box::pin(self.watch_once::<WatchEventsRequest>(
                    &principal,
                    call.shard_stamp,
                    request,
                    timeout,
                ))
                .await
            }
            frame::METHOD => Box::pin(self.answer_peers_frame(auth(), request, timeout)).await,
            LOCATE => Box::pin(self.0.peers.offer_path(group, request)).await,
            catalog::READ => {
                Box::pin(control.catalog.answer_read(request, self.deadline(Some(timeout)))).await
            }
            catalog::COPY => control.catalog.answer_copy(request),
            catalog::FOLLOW => Ok(control.catalog.answer_follow()),
            split::METHOD | calls::SPLIT_COPY => Box::pin(control.splits.answer(group, request)).await,
            usage::METHOD => control.usage.answer(request),
            renewal::METHOD => self.answer_renews(group, request),
            PROBE => Ok(Vec::new()),
            overview::METHOD => Ok(self.report().encode_to_vec()),
            load::METHOD => Ok(self.0.history.samples().encode_to_vec()),
            method @ calls::any_method!() => {
                let sequence = call.once_sequence.max(1);
                let client_id = call.once[..].try_into().ok();
                let once =
                    client_id.map(|id| crate::caller::once(id, sequence, call.once_acknowledged_below));
                calls::answer_encoded(
                    self,
                    method,
                    auth(),
                    request,
                    self.deadline(Some(timeout)),
                    (once, call.shard_stamp),
                )
                .await
            }
            method => Err(calls::unknown_method(method)),
        };
        Ok(Body::ForwardedResponse(response?.into()))
    }
}
