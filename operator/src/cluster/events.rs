//! Publishes Kubernetes events for users, each on the object that it concerns.

use crate::metrics::Metrics;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(5);
const NOTE_BYTES_MAX: usize = 1_000;
/// An identical event is published again only after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3_600);
/// Maximum size of the deduplication cache.
const CACHE_ENTRIES_MAX: usize = 10_000;

/// Publishes events, and suppresses duplicates for an hour. The process has one instance.
pub struct Events {
    recorder: Recorder,
    metrics: Metrics,
    said: Mutex<HashMap<EventKey, Instant>>,
}

/// The key by which events are deduplicated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct EventKey {
    uid: String,
    reason: String,
    note: String,
}

impl Events {
    /// `identity` is the name of this process.
    pub fn new(client: Client, identity: &str, metrics: Metrics) -> Events {
        let reporter =
            Reporter { controller: "dtkv.dev/operator".to_owned(), instance: Some(identity.to_owned()) };
        Events { recorder: Recorder::new(client, reporter), metrics, said: Mutex::default() }
    }

    /// Publishes an event unless the same one was published recently. If that fails, the event is lost.
    pub async fn publish(&self, about: &ObjectReference, is_warning: bool, reason: &str, note: &str) {
        let said = EventKey {
            uid: about.uid.clone().unwrap_or_default(),
            reason: reason.to_owned(),
            note: cut(note, NOTE_BYTES_MAX).to_owned(),
        };
        if !self.is_new(&said, Instant::now()) {
            return;
        }
        let event = Event {
            type_: if is_warning { EventType::Warning } else { EventType::Normal },
            reason: said.reason.clone(),
            // Make the action unique per note: Kubernetes merges events with the same reason and action, and keeps only
            // the first note.
            action: format!(
                "{}-{:08x}",
                cut(reason, 100),
                xxhash_rust::xxh3::xxh3_64(said.note.as_bytes()) as u32
            ),
            note: Some(said.note.clone()),
            secondary: None,
        };
        let outcome = tokio::time::timeout(TIMEOUT, self.recorder.publish(&event, about)).await;
        match outcome {
            Ok(Ok(())) => self.metrics.wrote("create", "Event"),
            Ok(Err(error)) => tracing::warn!(%error, reason, "cannot publish an event"),
            Err(_) => tracing::warn!(reason, "cannot publish an event in time"),
        }
    }

    fn is_new(&self, event: &EventKey, now: Instant) -> bool {
        let mut said = self.said.lock();
        said.retain(|_, at| now.duration_since(*at) < REPEAT_INTERVAL);
        if said.contains_key(event) || said.len() >= CACHE_ENTRIES_MAX {
            return false;
        }
        said.insert(event.clone(), now);
        true
    }
}

/// Truncates a text to at most `bytes_max` bytes, at a character boundary.
pub fn cut(text: &str, bytes_max: usize) -> &str {
    if text.len() <= bytes_max {
        return text;
    }
    let end = (0..=bytes_max).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
    &text[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_cut_between_characters() {
        assert_eq!(cut("abc", 3), "abc");
        assert_eq!(cut("abcd", 3), "abc");
        assert_eq!(cut("aéé", 2), "a");
        assert_eq!(cut("é", 0), "");
    }

    #[tokio::test]
    async fn the_same_is_said_once_in_an_hour_and_something_else_at_once() {
        let never = tower::service_fn(|_: ::http::Request<kube::client::Body>| async {
            Err::<::http::Response<kube::client::Body>, _>(std::io::Error::other("no server"))
        });
        let events = Events::new(Client::new(never, "default"), "me", Metrics::default());
        let said =
            |note: &str| EventKey { uid: "u".to_owned(), reason: "R".to_owned(), note: note.to_owned() };
        let now = Instant::now();
        assert!(events.is_new(&said("a"), now));
        assert!(!events.is_new(&said("a"), now));
        assert!(events.is_new(&said("b"), now));
        assert!(events.is_new(&said("a"), now + REPEAT_INTERVAL));
    }
}
