//! Unary calls, sent to the leader or to any replica, and repeated after failures. Any node reads a whole keyspace.

use super::Group;
use crate::channel::connection::Connection;
use crate::channel::{Address, call_error};
use crate::dispatch::lane::Lane;
use crate::dispatch::stamp::Stamp;
use crate::error::Error;
use crate::metadata::{KEYSPACE, REASON, SHARD_STAMP};
use crate::retry;
use crate::route::{Hop, Wanted};
use crate::v1::failure::Reason;
use crate::v1::kv_client::KvClient;
use crate::v1::{self, Code, Consistency};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Response, Status};

/// The timeout of an attempt through a relay. Otherwise that relay would wait for a leader until the call's deadline,
/// although another may reach one.
const RELAYED_ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// An attempt gets one more second for this many bytes of its request, which suffices at 1 Mbit/s. The libraries for
/// Go, Java and Python use the same figure.
const REQUEST_BYTES_PER_SECOND: usize = 80_000;

/// The gRPC stub for a unary call.
pub(crate) type Kv = KvClient<Connection>;

/// The route, timeout and metadata of one attempt.
#[derive(Clone)]
pub(crate) struct Attempt {
    hop: Hop,
    /// The timeout of this attempt, before the extra time for a large request.
    left: Duration,
    /// The deadline of the whole call.
    deadline: Instant,
    /// The name of the keyspace, or the stamp of the shard.
    metadata: Option<(&'static str, AsciiMetadataValue)>,
    reason: Option<Arc<str>>,
    /// Writes: the client, and the number if writes are numbered.
    pub session: Option<v1::Session>,
}

impl Attempt {
    /// Creates a request with the remaining time as its timeout.
    pub fn wrap<T: prost::Message>(&self, message: T) -> Request<T> {
        let upload = Duration::from_secs((message.encoded_len() / REQUEST_BYTES_PER_SECOND) as u64);
        let left = self.deadline.saturating_duration_since(Instant::now());
        let mut request = self.hop.request(message);
        request.set_timeout(left.min(self.left + upload));
        if let Some((name, value)) = self.metadata.clone() {
            request.metadata_mut().insert(name, value);
        }
        let encode = |reason: &str| utf8_percent_encode(reason, NON_ALPHANUMERIC).to_string().parse().ok();
        if let Some(reason) = self.reason.as_deref().and_then(encode) {
            request.metadata_mut().insert(REASON, reason);
        }
        request
    }
}

/// An answer to a write.
pub(crate) trait WriteAnswer {
    /// The code of the write as a whole.
    fn whole(&self) -> Code;
    /// The lowest number that the store accepts, if it has refused this one.
    fn lowest_sequence(&self) -> Option<u64>;
}

impl WriteAnswer for v1::BatchWriteResponse {
    fn whole(&self) -> Code {
        self.code()
    }

    fn lowest_sequence(&self) -> Option<u64> {
        self.lowest_sequence
    }
}

impl WriteAnswer for v1::ApplyResponse {
    fn whole(&self) -> Code {
        self.code()
    }

    fn lowest_sequence(&self) -> Option<u64> {
        self.lowest_sequence
    }
}

/// The sequence number of a unary write. Dropping it releases the number.
struct Number<'a> {
    group: &'a Group,
    lane: Arc<Lane>,
    /// `None` if writes are not numbered.
    numbers: Option<(u64, u64)>,
    /// Generation of the group for which the number was taken; 0 if unknown.
    generation: u64,
}

impl<'a> Number<'a> {
    fn take(group: &'a Group) -> Number<'a> {
        let lane = group.handle.shared().lanes(group.id()).write().clone();
        Number { group, generation: lane.generation(), numbers: lane.take_number(), lane }
    }

    fn session(&self, retry: bool) -> v1::Session {
        let (sequence, acknowledged_below) = self.numbers.unwrap_or_default();
        let client_id = self.group.handle.shared().options.identity.client_id;
        let client_id = bytes::Bytes::copy_from_slice(&client_id);
        v1::Session { client_id, sequence, acknowledged_below, retry, generation: self.generation }
    }

    /// The store refused the number.
    fn refused(&mut self, lowest: Option<u64>) {
        let lane = &self.lane;
        let destination = self.numbers.take().and_then(|(sequence, _)| lane.refuse_number(sequence, lowest));
        if let Some(destination) = destination {
            self.group.handle.shared().schedule(lane.clone(), destination);
        }
    }

    /// Takes another number in place of a refused one.
    fn renew(&mut self) {
        self.numbers = self.lane.take_number();
        // The group may have been created again. Answers to unary calls do not contain its generation.
        self.generation = 0;
    }
}

impl Drop for Number<'_> {
    fn drop(&mut self) {
        let Some((sequence, _)) = self.numbers else { return };
        let lane = &self.lane;
        if let Some(destination) = lane.complete(false, Some(sequence)) {
            self.group.handle.shared().schedule(lane.clone(), destination);
        }
    }
}

impl Group {
    /// The metadata that names the keyspace; `None` for a group.
    pub(crate) fn keyspace_metadata(&self) -> Result<Option<(&'static str, AsciiMetadataValue)>, Error> {
        let Some(name) = self.keyspace_name() else { return Ok(None) };
        crate::keyspace::check_name(name).map_err(Error::invalid)?;
        Ok(name.parse().ok().map(|name| (KEYSPACE, name)))
    }

    pub(crate) fn guard_message(&self) -> Option<v1::Guard> {
        let token = self.guard.as_ref()?;
        Some(v1::Guard { lock: token.lock().clone(), fencing_token: token.fencing_token() })
    }

    fn stamp(&self) -> Option<&Stamp> {
        self.shard()?.stamp.as_deref()
    }

    /// The span of a call, which is named after its response, like `List` after `ListResponse`.
    fn span<T>(&self) -> tracing::Span {
        let operation = || std::any::type_name::<T>().rsplit("::").next()?.strip_suffix("Response");
        let store = || match self.stamp().and_then(|stamp| stamp.map_owner.upgrade()) {
            Some(map_owner) => format!("keyspace {}", map_owner.keyspace_name()),
            None => self.to_string(),
        };
        tracing::debug_span!("dtkv", operation = operation().map(tracing::field::display), store = %store())
    }

    /// Sends a unary read until it succeeds, fails permanently, or the deadline passes.
    pub(crate) async fn unary_read<T, F, C>(&self, call: C) -> Result<T, Error>
    where
        C: Fn(Kv, Attempt) -> F,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let _span = self.span::<T>();
        let any_replica = self.consistency == Consistency::Stale;
        let deadline = Instant::now() + self.timeout;
        if let metadata @ Some(_) = &self.keyspace_metadata()? {
            let shared = self.handle.shared();
            let call = &call;
            let ask = |hop: Hop, left| async move {
                let metadata = metadata.clone();
                let reason = self.reason.clone();
                let attempt = Attempt { hop: hop.clone(), left, deadline, metadata, reason, session: None };
                let response = call(shared.channels.kv(&hop.address)?, attempt).await;
                response.map(Response::into_inner).map_err(|status| call_error(&hop.address, &status))
            };
            return Box::pin(shared.ask_any_node(deadline, ask)).await;
        }
        let mut attempt = 0;
        loop {
            let error = match self.attempt(any_replica, deadline, None, &call).await? {
                Ok(answer) => return Ok(answer),
                Err(tried) => tried.of_read(),
            };
            attempt += 1;
            self.pause_after(error, true, attempt, deadline).await?;
        }
    }

    /// Like [`Group::unary_read`], for a write to one group. A numbered write is applied only once, even if it is
    /// repeated.
    pub(crate) async fn unary_write<T, F, C>(&self, call: C) -> Result<T, Error>
    where
        T: WriteAnswer,
        C: Fn(Kv, Attempt) -> F,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let _span = self.span::<T>();
        let deadline = Instant::now() + self.timeout;
        let mut number = Number::take(self);
        let is_numbered = number.numbers.is_some();
        let mut attempt = 0;
        let mut unknown = None;
        loop {
            let session = Some(number.session(unknown.is_some()));
            let tried = match self.attempt(false, deadline, session, &call).await {
                Ok(Ok(answer)) if is_numbered && answer.whole() == Code::SessionExpired => {
                    if unknown.is_some() {
                        return Err(with_first(Error::session_expired(), unknown));
                    }
                    number.refused(answer.lowest_sequence());
                    Tried { hop: None, error: Error::number_refused() }
                }
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(tried)) => tried,
                Err(no_route) => return Err(with_first(no_route, unknown)),
            };
            if is_numbered && !tried.error.is_definite() {
                unknown.get_or_insert_with(|| tried.error.clone());
            }
            attempt += 1;
            let is_refused = tried.hop.is_none();
            if let Err(error) = self.pause_after(tried, is_numbered, attempt, deadline).await {
                return Err(with_first(error, unknown));
            }
            if is_refused {
                number.renew();
            }
        }
    }

    /// Sends a request once. The outer error means that no node was found.
    async fn attempt<T, F, C>(
        &self,
        any_replica: bool,
        deadline: Instant,
        session: Option<v1::Session>,
        call: &C,
    ) -> Result<Result<T, Tried>, Error>
    where
        C: Fn(Kv, Attempt) -> F,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let shared = self.handle.shared();
        let wanted = Wanted::of(any_replica);
        let hop = shared.find_hop(self.id(), wanted, deadline);
        // After an unknown outcome, only this group knows whether the write was applied.
        let is_retry = session.as_ref().is_some_and(|session| session.retry);
        let stamp = if is_retry { None } else { self.stamp() };
        let hop = match stamp {
            Some(stamp) => tokio::select! {
                biased;
                () = stamp.outdated() => return Err(Error::wrong_shard()),
                hop = hop => hop?,
            },
            None => hop.await?,
        };
        let begun = Instant::now();
        let address = &hop.address;
        let kv = shared.channels.kv(&hop.address)?;
        let is_repeatable = session.as_ref().is_none_or(|session| session.sequence > 0);
        let left_max = if hop.is_relayed && is_repeatable { RELAYED_ATTEMPT_MAX } else { Duration::MAX };
        let left = deadline.saturating_duration_since(begun).min(left_max);
        let metadata = self.stamp().map(|stamp| (SHARD_STAMP, stamp.value.into()));
        let attempt =
            Attempt { hop: hop.clone(), left, deadline, metadata, reason: self.reason.clone(), session };
        let outcome = tokio::select! {
            outcome = tokio::time::timeout_at(deadline, call(kv, attempt)) => outcome.ok(),
            () = shared.served_elsewhere(self.id(), wanted, &hop), if is_repeatable => None,
        };
        let error = match outcome {
            Some(Ok(response)) => return Ok(Ok(response.into_inner())),
            Some(Err(status)) => call_error(address, &status),
            None => no_answer(address, begun.elapsed()),
        };
        Ok(Err(Tried { hop: Some(hop), error }))
    }

    /// Updates the route after a failure, and waits before the next attempt. Returns the error if there must be none.
    async fn pause_after(
        &self,
        tried: Tried,
        is_repeatable: bool,
        attempt: u32,
        deadline: Instant,
    ) -> Result<(), Error> {
        let Tried { hop, error } = tried;
        if let Some(stamp) = self.stamp() {
            stamp.record_failure(&error);
        }
        let pause = match &hop {
            Some(hop) => self.handle.shared().after_failure(self.id(), hop, &error, is_repeatable, attempt),
            None => Some(retry::delay(attempt)),
        };
        match pause {
            Some(pause) if Instant::now() + pause < deadline => {
                tokio::time::sleep(pause).await;
                Ok(())
            }
            _ => Err(error),
        }
    }
}

/// The final error of a request. If an earlier attempt had the unknown outcome `first`, the final outcome is unknown
/// too.
fn with_first(error: Error, first: Option<Error>) -> Error {
    match first {
        Some(first) => error.of_unknown(&first),
        None => error,
    }
}

/// A failed attempt.
struct Tried {
    /// `None` if the store refused the number of the write.
    hop: Option<Hop>,
    error: Error,
}

impl Tried {
    fn of_read(self) -> Tried {
        Tried { error: self.error.of_read(), ..self }
    }
}

fn no_answer(address: &Address, waited: Duration) -> Error {
    let message = format!("{address} did not answer within {} ms", waited.as_millis());
    Error::outcome_unknown(Reason::Timeout, message)
}
