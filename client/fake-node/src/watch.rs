//! Streams of watches, which periodically read the log of all puts.

use crate::node::Node;
use dtkv_contract::packed::delivery::{Delivery, DeliveryKind};
use dtkv_contract::v1::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tonic::{Status, Streaming};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Clients leave the node after two intervals without a response.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(300);

/// The reaction of a node to a stream of watches.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum WatchScript {
    #[default]
    Serve,
    /// Accepts streams, but sends nothing.
    Stalled,
    /// Sends nothing after the opening.
    Mute,
    /// Ends the stream after this number of deliveries, even between the events of one index.
    BreakAfter(usize),
    /// Has had no contact with its leader for a minute.
    Lagging,
    /// Reports that it is stopping.
    Stop,
    /// Has events from this index on.
    HistoryFrom(u64),
    /// Accepts this number of watches on a stream.
    AtMost(usize),
    /// Accepts one watch on a stream. Holds back the events of this key, and reports the progress of the other streams.
    Backlog(&'static str),
}

#[derive(Default)]
pub struct Watching {
    pub script: WatchScript,
    pub seen: Vec<WatchCreate>,
    pub streams: usize,
}

struct Watch {
    create: WatchCreate,
    /// Position in the log.
    at: usize,
    known: Option<u64>,
}

struct Stream {
    node: Arc<Node>,
    watches_max: usize,
    watches: Vec<Watch>,
    delivered: usize,
}

pub async fn serve_watches(
    node: Arc<Node>,
    mut requests: Streaming<WatchRequest>,
    out: Sender<Result<WatchResponse, Status>>,
) {
    node.watching.lock().streams += 1;
    if node.watching.lock().script == WatchScript::Stalled {
        while let Ok(Some(request)) = requests.message().await {
            node.watching.lock().seen.extend(request.create);
        }
        return;
    }
    let watches_max = match node.watching.lock().script {
        WatchScript::AtMost(limit) => limit,
        WatchScript::Backlog(_) => 1,
        _ => 10_000,
    };
    let opened = WatchOpened {
        progress_interval_ms: PROGRESS_INTERVAL.as_millis() as u32,
        window_bytes: 1 << 20,
        watches_max: watches_max as u32,
    };
    let _ = out.send(Ok(WatchResponse { opened: Some(opened), ..Default::default() })).await;
    let mut stream = Stream { node, watches_max, watches: Vec::new(), delivered: 0 };
    let mut poll = tokio::time::interval(POLL_INTERVAL);
    loop {
        let mut response = WatchResponse::default();
        tokio::select! {
            request = requests.message() => match request {
                Ok(Some(request)) => stream.take(request, &mut response),
                _ => return,
            },
            _ = poll.tick() => stream.poll(&mut response),
        }
        let script = stream.node.watching.lock().script;
        if script == WatchScript::Mute {
            continue;
        }
        if script == WatchScript::Stop {
            let failure = Failure { reason: failure::Reason::Stopping.into(), ..Default::default() };
            response.ended = vec![WatchEnded { failure: Some(failure), ..Default::default() }];
        }
        let is_broken = matches!(script, WatchScript::BreakAfter(limit) if stream.delivered >= limit);
        if out.send(Ok(response)).await.is_err() || is_broken {
            return;
        }
    }
}

impl Stream {
    fn take(&mut self, request: WatchRequest, response: &mut WatchResponse) {
        self.watches.retain(|watch| !request.cancel.contains(&watch.create.watch_id));
        for create in request.create {
            self.node.watching.lock().seen.push(create.clone());
            if self.watches.len() >= self.watches_max {
                let failure = Failure { reason: failure::Reason::Overloaded.into(), ..Default::default() };
                let watch_ids = vec![create.watch_id];
                response.ended.push(WatchEnded { watch_ids, failure: Some(failure), ..Default::default() });
                continue;
            }
            let index = self.node.world.with_tree(create.group_id, |tree| tree.index);
            let generation = self.node.world.sessions.lock().generation;
            response.created.push(WatchCreated { watch_id: create.watch_id, index, generation });
            let from = create.index.unwrap_or(index + 1);
            let script = self.node.watching.lock().script;
            if let WatchScript::HistoryFrom(oldest) = script
                && from < oldest
                && create.mode() == WatchMode::WatchEvents
            {
                response.ended.push(WatchEnded {
                    watch_ids: vec![create.watch_id],
                    code: Code::Compacted.into(),
                    oldest_index: oldest,
                    ..Default::default()
                });
                continue;
            }
            let last_asked = index + u64::from(create.mode() == WatchMode::WatchEvents);
            let is_of_this_group = [0, generation].contains(&create.generation);
            if is_of_this_group && create.index.is_some_and(|asked| asked > last_asked) {
                let message = format!("only at {index}");
                let reason = failure::Reason::InvalidArgument.into();
                response.ended.push(WatchEnded {
                    watch_ids: vec![create.watch_id],
                    code: Code::IndexAhead.into(),
                    latest_index: index,
                    failure: Some(Failure { reason, message, ..Default::default() }),
                    ..Default::default()
                });
                continue;
            }
            let at = match create.mode() {
                WatchMode::WatchState => 0,
                WatchMode::WatchEvents => self.node.world.log.lock().partition_point(|put| put.1 < from),
            };
            // An index of an earlier generation says nothing about this one.
            let known = if is_of_this_group { create.index } else { None };
            self.watches.push(Watch { create, at, known });
        }
    }

    fn poll(&mut self, response: &mut WatchResponse) {
        let script = self.node.watching.lock().script;
        let limit = match script {
            WatchScript::BreakAfter(limit) => limit,
            _ => usize::MAX,
        };
        let log = self.node.world.log.lock().clone();
        let mut progress = 0;
        if let WatchScript::Backlog(key) = script {
            if self.watches.iter().any(|watch| watch.create.key == key) {
                return;
            }
            progress = log.last().map_or(0, |(_, index, ..)| *index);
        }
        let mut packed = Vec::new();
        for watch in &mut self.watches {
            let is_state = watch.create.mode() == WatchMode::WatchState;
            while watch.at < log.len() && self.delivered < limit {
                let (group, index, key, value) = &log[watch.at];
                watch.at += 1;
                let is_old = is_state && watch.known.is_some_and(|known| *index <= known);
                if *group != watch.create.group_id || !is_watched(&watch.create, key) || is_old {
                    continue;
                }
                watch.known = Some(*index);
                self.delivered += 1;
                let kind = if is_state { DeliveryKind::StateValue } else { DeliveryKind::Put };
                let key: &[u8] = if is_state { b"" } else { key };
                Delivery { kind, dir: false, index: *index, time_ms: 0, prev_index: 0, key, value }
                    .pack(&[watch.create.watch_id], &mut packed);
            }
        }
        self.watches.retain(|Watch { create, .. }| {
            let Err(failure) = self.node.world.check_stamp(create.group_id, create.shard_stamp) else {
                return true;
            };
            response.ended.push(WatchEnded {
                watch_ids: vec![create.watch_id],
                failure: Some(failure),
                ..Default::default()
            });
            false
        });
        response.bytes = packed.len() as u32;
        response.deliveries = packed.into();
        let lag_ms = if script == WatchScript::Lagging { 60_000 } else { 0 };
        response.progress = vec![WatchProgress { group_id: 1, index: progress, lag_ms }];
    }
}

/// Watches of events also report the keys below theirs.
fn is_watched(create: &WatchCreate, key: &[u8]) -> bool {
    let Some(rest) = key.strip_prefix(&create.key[..]) else { return false };
    let is_below = rest.starts_with(b".") && create.mode() == WatchMode::WatchEvents;
    create.key.is_empty() || rest.is_empty() || is_below
}
