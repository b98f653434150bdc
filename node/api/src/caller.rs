//! What the metadata of a call says about its caller: its deadline, whether it wants forwarding, and which errors it
//! can read.

pub(crate) mod audience;
pub(crate) mod cluster_id;
pub(crate) mod host;

use crate::access::AuthContext;
use crate::errors::{self, DetailsFormat};
use crate::service::{Service, TIMEOUT_MAX};
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use dtkv_contract::metadata::{
    ERRORS, ERRORS_FAILURE, ERRORS_STATUS, FORWARD, FORWARD_OFF, FORWARD_ON, MISSING_SHARDS,
    MISSING_SHARDS_ALLOW, MISSING_SHARDS_FAIL, SHARD_STAMP,
};
use dtkv_contract::packed::scope::Scope;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use std::time::{Duration, Instant};
use tonic::{Request, Status};

/// How long before a deadline the answer is sent, so that it arrives in time.
const ANSWER_MARGIN: Duration = Duration::from_millis(20);

/// What a node does with a call that only another node can answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Forwarding {
    /// Forward the call.
    #[default]
    On,
    /// Refuse the call and name the leader, asking peers for it if necessary.
    Refer,
    /// Refuse the call with the leader that is known locally. The Rust client asks all nodes itself.
    Off,
}

/// For a write over HTTP with an idempotency key or a sequence: the scope that deduplicates it. Its session is not that of
/// the write's owner, because many callers share an owner, and their writes have no common order.
pub(crate) type Once = Option<Scope>;

/// The scope of an HTTP write. It needs no retry flag, which matters only for clients that were evicted without a marker.
pub(crate) fn once(client_id: [u8; 16], sequence: u64, acknowledged_below: u64) -> Scope {
    Scope { client_id, sequence, acknowledged_below, operations: 1, is_retry: false }
}

/// On whose behalf a unary call runs.
#[derive(Clone, Copy)]
pub(crate) struct Author<'a> {
    pub auth: &'a AuthContext,
    pub once: Once,
    /// See [`Caller::stamp`].
    pub stamp: u64,
}

/// The caller of one call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Caller {
    pub forwarding: Forwarding,
    /// Whether the caller has explicitly asked for forwarding, which then applies to the frames of a pipe too.
    pub forwards_frames: bool,
    /// Whether a watch across partitions continues without the shards that fail.
    pub allows_missing: bool,
    pub details: DetailsFormat,
    /// When the work must end, if the caller has set a deadline.
    pub deadline: Option<Instant>,
    /// Slightly after `deadline`: when the caller gets a timeout, even if the work has not ended.
    pub cutoff: Option<Instant>,
    /// When the call stops waiting for a group to get a leader, if that is before the deadline.
    pub waits_until: Option<Instant>,
    /// Whether this is a step of a transfer, a watch or a renewal that has passed the rate limits as a whole.
    pub is_admitted: bool,
    pub once: Once,
    /// The shard stamp: the name, depth and level that the caller assumes of the shard. 0 if it has sent none.
    pub stamp: u64,
}

impl Caller {
    /// Reads the metadata. Also returns a failure if a value is invalid; the caller is needed to format that failure.
    pub fn read(headers: &HeaderMap) -> (Caller, Option<Failure>) {
        let is_tonic = |word: &[u8]| word.starts_with(b"tonic/");
        let agent = headers.get(USER_AGENT).map_or(&[][..], |agent| agent.as_bytes());
        let is_rust = agent.split(|byte| *byte == b' ').any(is_tonic);
        let forwards = choice(headers, FORWARD, FORWARD_ON, FORWARD_OFF, !is_rust);
        let is_standard = choice(headers, ERRORS, ERRORS_STATUS, ERRORS_FAILURE, !is_rust);
        let allows_missing =
            choice(headers, MISSING_SHARDS, MISSING_SHARDS_ALLOW, MISSING_SHARDS_FAIL, false);
        let forwarding = match forwards {
            Ok(true) => Forwarding::On,
            _ if is_rust => Forwarding::Off,
            _ => Forwarding::Refer,
        };
        let details = if is_standard.clone().unwrap_or(!is_rust) {
            DetailsFormat::Standard
        } else {
            DetailsFormat::FailureAlone
        };
        let now = clock::now();
        let timeout = timeout(headers).map(|timeout| timeout.min(TIMEOUT_MAX));
        let deadline = timeout.map(|timeout| now + timeout - margin(timeout));
        let cutoff = timeout.map(|timeout| now + timeout - margin(timeout) / 2);
        let stamp = stamp(headers);
        let forwards_frames = forwarding == Forwarding::On && headers.contains_key(FORWARD);
        (
            Caller {
                forwarding,
                forwards_frames,
                allows_missing: matches!(allows_missing, Ok(true)),
                details,
                deadline,
                cutoff,
                waits_until: None,
                is_admitted: false,
                once: None,
                stamp: stamp.clone().unwrap_or(0),
            },
            forwards.and(is_standard).and(allows_missing).and(stamp).err(),
        )
    }

    /// The caller that the gate has attached to a request.
    pub fn of<T>(request: &Request<T>) -> Caller {
        request.extensions().get().copied().unwrap_or_default()
    }
}

impl Service {
    /// Encodes a failure in the format that this caller can read.
    pub(crate) fn status(&self, caller: Caller, failure: Failure) -> Status {
        errors::to_status(self.failure(failure), caller.details)
    }

    pub(crate) fn deadline_of(&self, caller: Caller) -> Instant {
        caller.deadline.unwrap_or_else(|| self.deadline(None))
    }
}

/// The part of a timeout that is left for the answer to arrive.
pub(crate) fn margin(timeout: Duration) -> Duration {
    ANSWER_MARGIN.min(timeout / 10)
}

fn choice(headers: &HeaderMap, name: &str, yes: &str, no: &str, default: bool) -> Result<bool, Failure> {
    match headers.get(name) {
        None => Ok(default),
        Some(value) if value == yes || value == no => Ok(value == yes),
        Some(value) => {
            Err(Failure::invalid(format!("the metadata {name} must be {yes} or {no}, not {value:?}"))
                .in_field(name))
        }
    }
}

fn stamp(headers: &HeaderMap) -> Result<u64, Failure> {
    let number = headers.get(SHARD_STAMP).map_or(Some(0), |value| value.to_str().ok()?.parse().ok());
    number.ok_or_else(|| {
        Failure::invalid(format!("the metadata {SHARD_STAMP} must be a decimal number")).in_field(SHARD_STAMP)
    })
}

fn timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number.checked_mul(3_600)?),
        "M" => Duration::from_secs(number.checked_mul(60)?),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_callers_deadline_is_read_in_every_unit() {
        let cases = [
            ("2H", Some(Duration::from_secs(7_200))),
            ("3M", Some(Duration::from_secs(180))),
            ("4S", Some(Duration::from_secs(4))),
            ("5000m", Some(Duration::from_secs(5))),
            ("6000000u", Some(Duration::from_secs(6))),
            ("7000000000n", Some(Duration::from_secs(7))),
            ("", None),
            ("S", None),
            ("5x", None),
            ("-1S", None),
        ];
        for (text, expected) in cases {
            let mut metadata = HeaderMap::new();
            metadata.insert("grpc-timeout", text.parse().expect("a header"));
            assert_eq!(timeout(&metadata), expected, "{text}");
        }
        assert_eq!(timeout(&HeaderMap::new()), None);
    }

    #[test]
    fn the_user_agent_sets_the_defaults_and_metadata_overrides_them() {
        for (agent, forward, errors, forwarding, details) in [
            ("grpc-go/1.70.0", "", "", Forwarding::On, DetailsFormat::Standard),
            ("", "", "", Forwarding::On, DetailsFormat::Standard),
            ("tectonic/2 grpc-go/1.70.0", "", "", Forwarding::On, DetailsFormat::Standard),
            ("grpc-python/1.70.0", "off", "failure", Forwarding::Refer, DetailsFormat::FailureAlone),
            ("tonic/0.14.9", "", "", Forwarding::Off, DetailsFormat::FailureAlone),
            ("shop tonic/0.14.9", "", "", Forwarding::Off, DetailsFormat::FailureAlone),
            ("tonic/0.14.9", "off", "status", Forwarding::Off, DetailsFormat::Standard),
            ("tonic/0.14.9", "on", "", Forwarding::On, DetailsFormat::FailureAlone),
        ] {
            let all = [("user-agent", agent), (FORWARD, forward), (ERRORS, errors)].into_iter();
            let set = all.filter(|(_, value)| !value.is_empty());
            let headers = set.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            let (caller, invalid) = Caller::read(&headers);
            assert_eq!(caller.forwards_frames, forward == "on", "{headers:?}");
            assert_eq!(
                (caller.forwarding, caller.details, invalid),
                (forwarding, details, None),
                "{headers:?}"
            );
        }
    }
}
