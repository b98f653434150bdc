//! The objects that requests create (locks, registrations, elections, watches and caches), and the operations on them.

use crate::output::{self, send, text};
use crate::request::Request;
use anyhow::{Result, bail};
use dtkv_client::v1::Code;
use dtkv_client::{
    AcquireOptions, Cache, Elected, Group, LockGuard, LockToken, Observer, Registration, Update, WatchCursor,
    WriteWatch,
};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

pub enum Object {
    Store { group: Group, calls: Arc<AtomicU64> },
    Lock(LockGuard),
    Elected(Elected),
    Registration(Registration),
    Cache { cache: Cache, _reporter: JoinSet<()> },
    Watch { _reporter: JoinSet<()> },
}

impl Object {
    /// The operations that [`Object::make`] handles.
    pub const MAKERS: [&str; 6] = ["lock", "elect", "register", "cache", "observe", "watch"];

    /// Creates the object that a request asks for. Returns `None` if a lock was not granted in time.
    pub async fn make(request: &Request, store: &Group) -> Result<Option<Object>> {
        let Request { id, ref key, ref value, .. } = *request;
        let ttl = Duration::from_millis(request.ttl_ms);
        let mut reporter = JoinSet::new();
        let object = match (request.op.as_str(), request.wait_ms) {
            ("lock", None) => Object::Lock(store.acquire(key, ttl).await?),
            ("lock", Some(wait_ms)) => {
                let options =
                    AcquireOptions { wait: Duration::from_millis(wait_ms), ..AcquireOptions::default() };
                return Ok(store.acquire_with(key, ttl, options).await?.map(Object::Lock));
            }
            ("elect", _) => Object::Elected(store.elect(key, value, ttl).await?),
            ("register", _) => Object::Registration(store.register(key, value, ttl).await?),
            ("cache", _) => {
                let cache = store.cache(key).await?;
                if request.report {
                    reporter.spawn(report_snapshots(id, cache.clone()));
                }
                Object::Cache { cache, _reporter: reporter }
            }
            ("observe", _) => {
                reporter.spawn(report_leaders(id, store.observe(key).await?));
                Object::Watch { _reporter: reporter }
            }
            _ => {
                reporter.spawn(report_writes(id, key.clone(), watch(request, store)?));
                Object::Watch { _reporter: reporter }
            }
        };
        Ok(Some(object))
    }

    pub fn token(&self) -> Option<&LockToken> {
        match self {
            Object::Lock(lock) => Some(lock.token()),
            Object::Elected(elected) => Some(elected.token()),
            _ => None,
        }
    }

    pub async fn run(&self, request: &Request) -> Result<Value> {
        match (request.op.as_str(), self) {
            ("lost", Object::Lock(lock)) => drop(lock.lost().await),
            ("lost", Object::Elected(elected)) => drop(elected.lost().await),
            ("lost", Object::Registration(registration)) => drop(registration.lost().await),
            ("set", Object::Elected(elected)) => elected.proclaim(&request.value).await?,
            ("set", Object::Registration(registration)) => registration.set(&request.value).await?,
            ("calls", Object::Store { calls, .. }) => {
                return Ok(json!({ "count": calls.load(Ordering::Relaxed) }));
            }
            ("cached", Object::Cache { cache, .. }) => {
                let is_behind = cache.behind().is_some();
                let snapshot = cache.snapshot();
                let values: Map<_, _> =
                    snapshot.iter().map(|(key, value)| (text(key), text(value).into())).collect();
                return Ok(json!({ "values": values, "behind": is_behind }));
            }
            (other, _) => bail!("{} has no operation {other}", request.on),
        }
        Ok(json!({}))
    }

    pub async fn close(self) -> Result<()> {
        let released = match self {
            Object::Lock(lock) => lock.release().await,
            Object::Elected(elected) => elected.release().await,
            Object::Registration(registration) => registration.release().await,
            _ => Ok(()),
        };
        match released {
            Err(error) if error.code() != Some(Code::Fenced) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn watch(request: &Request, store: &Group) -> Result<WriteWatch> {
    let cursor = request.cursor.as_deref().map(str::parse).transpose()?;
    Ok(match cursor.or(request.from_index.map(WatchCursor::at)) {
        Some(cursor) => store.watch_writes_after(&request.key, &cursor),
        None => store.watch_writes(&request.key),
    })
}

async fn report_writes(id: u64, key: String, mut watch: WriteWatch) {
    loop {
        let events = match watch.next().await {
            Ok(Update::Write(write)) => write.events.iter().map(output::event).collect(),
            Ok(Update::Resynced(state)) => {
                // The other libraries leave the watched directory out.
                let below = state.nodes.iter().filter(|node| !(node.dir && node.key == key));
                vec![json!({ "kind": "RESYNC", "nodes": Vec::from_iter(below.map(output::node)) })]
            }
            Err(error) => return send(id, "event", output::failure(&error.into())),
        };
        for mut event in events {
            event["cursor"] = json!(watch.cursor().map(|cursor| cursor.to_string()));
            send(id, "event", event);
        }
    }
}

async fn report_snapshots(id: u64, mut cache: Cache) {
    let mut snapshot = cache.snapshot();
    loop {
        let distinct: BTreeSet<_> = snapshot.iter().map(|(_, value)| value).collect();
        send(id, "event", json!({ "count": snapshot.iter().count(), "distinct": distinct.len() }));
        snapshot = cache.changed().await;
    }
}

async fn report_leaders(id: u64, mut observer: Observer) {
    let mut leader = observer.leader();
    loop {
        send(id, "event", output::leader(leader));
        leader = observer.changed().await;
    }
}
