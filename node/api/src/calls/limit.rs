//! Applies the rate limits of keyspaces to unary calls and frames.

use super::renewal::Renewals;
use super::rights::Guarded;
use super::{Call, Needs};
use crate::access::effects::Effects;
use crate::access::{AuthContext, Need};
use crate::admission::account::Account;
use crate::admission::{Access, scope};
use crate::caller::Caller;
use crate::rate_limits::cost::Cost;
use crate::rate_limits::{HEADROOM_DIVISOR, Reservation, Ticket, hung_up, retry_within, wait_max};
use crate::service::Service;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::limits::FRAME_OPS_MAX;
use dtkv_contract::packed::{Kind, Op, single_ops};
use dtkv_contract::v1::{Code, Frame, Keyspace};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use prost::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest delay for a frame of writes from an owner of temporary nodes. While a few frames are unanswered, the
/// Rust library sends no renewal.
const OWNER_SLACK: Duration = Duration::from_millis(100);

impl Service {
    /// Waits until the rate limits let an authorized call begin. The limits are those of `keyspace`, or else of the
    /// group in the request.
    ///
    /// # Errors
    /// `OVERLOADED`, or `FORBIDDEN` if the rules have changed while it waited.
    pub(crate) async fn limit_call<C: Call>(
        &self,
        caller: Caller,
        auth: &AuthContext,
        account: &Account,
        keyspace: Option<&Keyspace>,
        request: &C::Request,
    ) -> Result<Option<Ticket>, Failure> {
        let group = keyspace.map_or(C::destination(request).0, |keyspace| GroupId(keyspace.group_id(0)));
        let cost = || {
            let cost = cost_of_call::<C>(auth, group, request)?;
            Some(cost.with_connection(account.take_first_call()).bulk(caller.is_admitted))
        };
        let Some(ticket) = self.ticket(group, cost) else { return Ok(None) };
        if caller.is_admitted {
            ticket.begin_in_debt();
        } else if !ticket.try_begin() {
            // Boxed, so that calls within the limit do not carry its state.
            Box::pin(self.delay_call::<C>(caller, account, keyspace, request, &ticket)).await?;
            check_again::<C>(auth, keyspace, request)?;
        }
        Ok(Some(ticket))
    }

    async fn delay_call<C: Call>(
        &self,
        caller: Caller,
        account: &Account,
        keyspace: Option<&Keyspace>,
        request: &C::Request,
        ticket: &Ticket,
    ) -> Result<(), Failure> {
        let deadline = self.deadline_of(caller);
        let slack = self.slack_of_call::<C>(keyspace, request).await;
        if slack.is_zero() {
            ticket.begin_in_debt();
            return Ok(());
        }
        let waiting = account.long_lived_streams.clone();
        let streams = self.0.options.streams_per_connection_max as usize;
        let may_wait = Arc::strong_count(&waiting) <= streams - streams / HEADROOM_DIVISOR;
        let time = if may_wait { wait_max(deadline).min(slack) } else { Duration::ZERO };
        let waited = tokio::select! {
            biased;
            waited = self.await_tokens(ticket, time) => waited,
            // HTTP/1 drops such a call only after a grace period, in which it would spend tokens on an unread answer.
            () = account.origin.presence.input_ended() => Err(hung_up()),
        };
        waited.map_err(|failure| retry_within(failure, slack))
    }

    /// Whether the keyspace has a rate limit from which this call is exempt as a renewal.
    pub(crate) async fn is_exempt<C: Call>(
        &self,
        auth: &AuthContext,
        keyspace: Option<&Keyspace>,
        request: &C::Request,
    ) -> bool {
        let group = keyspace.map_or(C::destination(request).0.0, |keyspace| keyspace.group_id(0));
        let has_limit = numbers_of(group)
            .is_some_and(|(number, _)| !self.0.store.catalog().rate_limits(number).is_unlimited());
        has_limit && auth.may_use(group) && self.slack_of_call::<C>(keyspace, request).await.is_zero()
    }

    async fn slack_of_call<C: Call>(&self, keyspace: Option<&Keyspace>, request: &C::Request) -> Duration {
        let renewals = Renewals::of_call::<C>(request);
        let shard_of_key = || Some(GroupId(keyspace?.group_id(keyspace?.shard_of(renewals.first_key()?)?)));
        let group = shard_of_key().unwrap_or(C::destination(request).0);
        self.slack(group, &renewals).await
    }

    /// The rate-limit ticket of a frame. `None` for a numbered group, and for a frame that the rules forbid.
    pub(crate) fn frame_ticket(
        &self,
        auth: &AuthContext,
        account: &Account,
        frame: &Frame,
    ) -> Option<Ticket> {
        let cost = || cost_of_frame(frame).with_connection(account.take_first_call());
        self.ticket(GroupId(frame.group_id), || auth.allows_any(frame).then(cost))
    }

    /// Takes the tokens of a frame. Returns a reservation to wait for, or `None` if the frame may begin at once.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub(crate) fn limit_frame(
        &self,
        caller: Caller,
        frame: &Frame,
        ticket: &Ticket,
        deadline: Instant,
        may_wait: bool,
    ) -> Result<Option<Reservation>, Failure> {
        if ticket.try_begin() {
            return Ok(None);
        }
        let slack = self.slack_of_frame(caller, frame);
        if slack.is_zero() {
            ticket.begin_in_debt();
            return Ok(None);
        }
        let time = if may_wait { wait_max(deadline).min(slack) } else { Duration::ZERO };
        self.reserve_tokens(ticket, time).map(Some).map_err(|failure| retry_within(failure, slack))
    }

    /// How long a frame may be delayed. The stream cannot wait to ask a peer, so without a replica every possible
    /// renewal counts as one.
    fn slack_of_frame(&self, caller: Caller, frame: &Frame) -> Duration {
        let group = GroupId(frame.group_id);
        if frame.read {
            return self.slack_here(group, &Renewals::of_read_frame(&frame.ops)).unwrap_or_default();
        }
        let replica = self.0.store.group(group).ok();
        // Do not delay the redirect of a client that has yet to find the leader, because its renewals would be delayed
        // too.
        if !caller.forwards_frames && !replica.as_ref().is_some_and(|replica| replica.is_leader()) {
            return Duration::ZERO;
        }
        let slack = self.slack_here(group, &Renewals::of_frame(&frame.ops)).unwrap_or_default();
        let may_be_owner = scope::first(&frame.ops)
            .is_some_and(|scope| replica.is_none_or(|replica| replica.may_be_owner(&scope.client_id)));
        if may_be_owner { slack.min(OWNER_SLACK) } else { slack }
    }
}

/// The cost of a call in tokens. `None` for a caller without rights in the keyspace, who must not spend its tokens: a
/// request without keys passes authorization even then.
fn cost_of_call<C: Call>(auth: &AuthContext, group: GroupId, request: &C::Request) -> Option<Cost> {
    let mut needs = 0_usize;
    let mut reads = 0_usize;
    let mut writes = 0_usize;
    request.needs(&mut |need| {
        needs += usize::from(!matches!(need, Need::Owner(_)));
        reads += usize::from(matches!(need, Need::Read(_)));
    });
    request.effects(None, &mut |_: &Op<'_>, _: Option<Code>, _: u32| writes += 1);
    let access = Access::of(C::destination(request).1 != Needs::Write);
    let operations = if access == Access::Read { reads } else { writes };
    (needs > 0 || auth.may_use(group.0)).then(|| Cost::of_request(access, operations, request.encoded_len()))
}

fn cost_of_frame(frame: &Frame) -> Cost {
    let operations = if frame.read {
        FRAME_OPS_MAX.min(frame.count as usize)
    } else {
        single_ops(&frame.ops).filter(|op| op.kind != Kind::Scope).count()
    };
    Cost::of_request(Access::of(frame.read), operations, frame.ops.len())
}

/// Authorizes a delayed call again, if the rules have changed or its token has expired meanwhile.
fn check_again<C: Call>(
    auth: &AuthContext,
    keyspace: Option<&Keyspace>,
    request: &C::Request,
) -> Result<(), Failure> {
    if !auth.is_outdated() {
        return Ok(());
    }
    let mut renewed = auth.clone();
    renewed.renew()?;
    match keyspace {
        Some(keyspace) => renewed.check_keyspace(&keyspace.name, |need| request.needs(need)),
        None => C::check(&renewed, request),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::AccessControl;
    use crate::calls::{BatchGet, BatchPut, KeepAlive, Put};
    use dtkv_contract::v1;

    fn operations<C: Call>(request: &C::Request) -> Option<usize> {
        let control = AccessControl::new(&Default::default(), Arc::default(), &prometheus::Registry::new());
        cost_of_call::<C>(&Arc::new(control).trust_identity("", ""), GroupId(1), request)
            .map(|cost| cost.operations)
    }

    #[test]
    fn each_key_is_an_operation_but_sessions_and_guards_are_not() {
        let session = Some(v1::Session::default());
        let guard = Some(v1::Guard::default());
        let items = vec![v1::KeyValue::default(); 3];
        let counted = [
            operations::<Put>(&v1::PutRequest { session, guard, ..Default::default() }),
            operations::<KeepAlive>(&Default::default()),
            operations::<BatchPut>(&v1::BatchPutRequest { items, ..Default::default() }),
            operations::<BatchGet>(&v1::BatchGetRequest { keys: vec!["k".into(); 4], ..Default::default() }),
        ];
        assert_eq!(counted, [1, 1, 3, 4].map(Some));
    }
}
