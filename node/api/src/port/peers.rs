//! Answers the calls that peers forward to this node.

use crate::caller::audience::Audience;
use crate::calls::forward::relay::LOCATE;
use crate::calls::{self, frame};
use crate::errors;
use crate::keyspace::{catalog, quota};
use crate::monitoring::load;
use crate::monitoring::overview;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service, TIMEOUT_MAX};
use crate::watch::plain::{Plain, StateWatch};
use dtkv_contract::v1::WatchEventsRequest;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_net::transport::{PROBE, ReplySender};
use prost::Message;
use std::sync::Arc;
use std::time::Duration;

impl Service {
    pub(crate) fn answer_peers(&self) {
        // The service owns the transport.
        let service = Arc::downgrade(&self.0);
        self.0.transport.set_forward_handler(Arc::new(move |message, reply| {
            if let Some(inner) = service.upgrade() {
                tokio::spawn(Service(inner, Audience::Inner).answer_peer(message, reply));
            }
        }));
    }

    async fn answer_peer(self, message: pb::Message, reply: ReplySender) {
        let group = GroupId(message.group_id);
        let answer = match message.body {
            Some(Body::ReplicaQuery(_)) => self.replica_state(group).map(Body::ReplicaState),
            Some(Body::Forwarded(call)) if call.onward.is_empty() => self.answer_call(group, call).await,
            Some(Body::Forwarded(call)) => self.relay(group, call).await,
            _ => Ok(Body::Refused("this node does not know the request".to_owned())),
        };
        // The peer adds the address of the leader that its client can reach.
        let body = answer.unwrap_or_else(|failure| {
            Body::ForwardedFailure(errors::to_v1(failure, |_| None).encode_to_vec().into())
        });
        // While answers wait for a slow peer, the budget refuses new calls.
        let _hold = self.0.budget.force(body.encoded_len() + REQUEST_OVERHEAD_BYTES);
        let sent = reply.send_when_room(pb::Message { body: Some(body), ..message });
        // Without an answer, the peer reports an unknown outcome.
        let _ = tokio::time::timeout(self.0.transport.options().call_timeout, sent).await;
    }

    async fn answer_call(&self, group: GroupId, call: pb::ForwardedCall) -> Result<Body, Failure> {
        let (request, timeout) = (call.request, Duration::from_micros(call.timeout_us).min(TIMEOUT_MAX));
        let pass = || self.0.access.vouched("", &call.identity).labelled(&call.owner_label);
        let response = match call.method.as_str() {
            StateWatch::METHOD => {
                self.watch_once::<StateWatch>(&call.identity, call.shard_stamp, request, timeout).await
            }
            WatchEventsRequest::METHOD => {
                self.watch_once::<WatchEventsRequest>(&call.identity, call.shard_stamp, request, timeout)
                    .await
            }
            frame::METHOD => self.answer_peers_frame(pass(), request, timeout).await,
            LOCATE => self.offer_way(group, request).await,
            catalog::READ => self.answer_catalog(request, self.deadline(Some(timeout))).await,
            catalog::FOLLOW => Ok(self.note_catalog()),
            quota::METHOD => self.answer_usage(request),
            PROBE => Ok(Vec::new()),
            overview::METHOD => Ok(self.report().encode_to_vec()),
            load::METHOD => Ok(self.0.history.samples().encode_to_vec()),
            method => {
                let once = call.once[..].try_into().ok();
                calls::answer_encoded(
                    self,
                    method,
                    pass(),
                    request,
                    self.deadline(Some(timeout)),
                    (once, call.shard_stamp),
                )
                .await
            }
        };
        Ok(Body::ForwardedResponse(response?.into()))
    }
}
