//! Frames that cannot go to their group at once: those that wait for a rate limit, and those that are forwarded for a
//! client that cannot reach the leader.
//!
//! Each has a task, so that the stream goes on. Tasks can overtake each other, so a frame of writes waits for the previous one
//! of its group.

use super::ReceivedFrame;
use crate::access::AuthContext;
use crate::admission::Access;
use crate::caller::Caller;
use crate::calls::frame::check_at_entry;
use crate::rate_limits::Reservation;
use crate::service::Service;
use dtkv_contract::v1::Frame;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::FutureExt;
use std::collections::HashMap;
use std::time::Instant;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// For each group, its last deferred frame of writes.
#[derive(Default)]
pub(super) struct LastWrites(HashMap<u32, Deferred>);

struct Deferred {
    task: JoinHandle<()>,
    /// Cuts the frame's wait for tokens short once the next frame may begin, which may renew a lock or have an earlier
    /// deadline.
    hurry: CancellationToken,
}

impl Deferred {
    async fn finish_by(&mut self, deadline: Instant) -> Result<(), Failure> {
        self.hurry.cancel();
        let message = "earlier writes were still on their way at the deadline; try again";
        let waited = tokio::time::timeout_at(deadline.into(), &mut self.task).await;
        waited.map(drop).map_err(|_| Failure::new(Reason::GroupNotReady, message))
    }
}

impl LastWrites {
    /// Whether this frame has to wait for an earlier one.
    pub fn must_wait(&self, frame: &Frame) -> bool {
        !frame.read && self.0.get(&frame.group_id).is_some_and(|last| !last.task.is_finished())
    }
}

impl Service {
    pub(super) fn defer_frame(
        &self,
        caller: Caller,
        mut auth: AuthContext,
        received: ReceivedFrame,
        reservation: Option<Reservation>,
        LastWrites(last_writes): &mut LastWrites,
    ) {
        let service = self.clone();
        let group = received.frame.group_id;
        let is_read = received.frame.read;
        // A forbidden frame must not wait, take memory, or hurry earlier writes. It changes nothing, so it may overtake them.
        if !auth.allows_any(&received.frame)
            && let Err(failure) = check_at_entry(&auth, &received.frame)
        {
            return self.submit_frame(received, Err(failure));
        }
        let admitted = received.replies.account.check_call();
        // A reservation of tokens includes the memory for waiting.
        let reserve_memory = || self.reserve_while_waiting(GroupId(group), received.frame.ops.len());
        let memory = match admitted.and_then(|()| reservation.is_none().then(reserve_memory).transpose()) {
            Ok(memory) => memory,
            Err(failure) => return self.submit_frame(received, Err(failure)),
        };
        last_writes.retain(|_, last| !last.task.is_finished());
        let mut previous = if is_read { None } else { last_writes.remove(&group) };
        let hurry = CancellationToken::new();
        let hurried = hurry.clone().cancelled_owned();
        let work = self.0.store.supervisor().contain(async move {
            if let Some(reservation) = &reservation {
                service.await_reservation(reservation, hurried).await;
            }
            let waited = match &mut previous {
                Some(previous) => previous.finish_by(received.deadline).await,
                None => Ok(()),
            };
            drop((memory, reservation));
            // The rules may have changed meanwhile.
            match waited.and_then(|()| auth.renew()) {
                Ok(_) if caller.forwards_frames => service.forward_received(caller, &auth, received).await,
                renewed => service.submit_frame(received, renewed.map(|_| &auth)),
            }
            // The next frame must not overtake the previous one, even if this one has failed early.
            if let Some(previous) = previous.filter(|previous| !previous.task.is_finished()) {
                drop(previous.task.await);
            }
        });
        // After a panic the frame has no reply, and the client reports an unknown outcome at its deadline.
        let task = tokio::spawn(work.map(drop));
        if !is_read {
            last_writes.insert(group, Deferred { task, hurry });
        }
    }

    async fn forward_received(&self, caller: Caller, auth: &AuthContext, received: ReceivedFrame) {
        let ReceivedFrame { frame, arrived, deadline, ticket, permit, replies, .. } = received;
        let id = frame.id;
        let group = frame.group_id;
        let count = frame.count;
        let access = Access::of(frame.read);
        let result = self.forward_frame(caller, auth, frame, deadline).await;
        if let (Some(ticket), Ok(reply)) = (ticket, &result) {
            ticket.end(reply.results.len());
        }
        let result = result
            .and_then(|reply| replies.account.check_answer(reply.results.len(), access).map(|()| reply));
        self.0.metrics.frame(group, access, count, arrived, result.as_ref().err());
        replies.send(result.unwrap_or_else(|failure| self.failed_frame(id, failure)), permit);
    }
}
