//! Serves a plain watch from this node's replica, by reading packed watches as a client would.

use super::PlainWatch;
use crate::errors;
use crate::metrics::GaugeGuard;
use crate::service::Service;
use crate::watch::packed::check_ready;
use crate::watch::scheduler::Waiter;
use bytes::Bytes;
use dtkv_contract::packed::delivery::{Delivery, deliveries};
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;
use dtkv_node_machine::watch::Outbox;
use dtkv_node_raft::group::Group;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;
use tokio::time::Instant;

/// The flags of a delivery, named as in `WatchedEvent`.
#[derive(Clone, Copy)]
pub struct Marks {
    pub lock: bool,
    pub temp: Option<bool>,
}

/// The content of a response.
pub struct Changes<'a> {
    /// Each with the position of its key in the request.
    pub deliveries: Vec<(usize, Delivery<'a>, Marks)>,
    /// Whether further events with the index of the last one follow.
    pub has_more: bool,
    /// The buffer that the deliveries borrow from.
    pub packed: &'a Bytes,
    /// Where the events of the feed began.
    pub start: v1::WatchCursor,
    /// Including these deliveries, every event up to this index has been delivered.
    pub progress: Option<u64>,
    pub generation: u64,
    pub end: Option<v1::WatchEnd>,
}

/// One packed watch for each key of a request.
pub(super) struct Feed {
    group: Group,
    outbox: Arc<Outbox>,
    waiter: Arc<Waiter>,
    start: v1::WatchCursor,
    /// For a watch from before a split: the index of the switch, after which it continues on the halves.
    until: Option<u64>,
    _open: GaugeGuard,
}

impl Feed {
    pub async fn open(
        service: &Service,
        request: &impl PlainWatch,
        shard_stamp: u64,
    ) -> Result<Feed, Failure> {
        let group = service.0.store.group(request.group())?;
        group.fetch_held_commit().await;
        let waiter = service.0.watch_scheduler.waiter(group.id());
        let start = request.resumes_at().unwrap_or_default();
        let _open = GaugeGuard::new(&service.0.options.watch_metrics.streams);
        let until = group.switch_index(shard_stamp);
        let until = if request.resumes_at().is_some() { until } else { None };
        let mut feed = Feed { group, outbox: service.new_outbox(), waiter, start, until, _open };
        feed.check_level(request)?;
        feed.outbox.keep_order();
        feed.outbox.skip(start);
        for (watch_id, create) in (0..).zip(request.watches()) {
            let create = v1::WatchCreate { watch_id, shard_stamp, ..create };
            match until {
                Some(_) => service.add_watch(&feed.group, &create, &feed.outbox)?,
                None => service.create_watch(&feed.group, &create, &feed.outbox)?,
            }
        }
        if request.resumes_at().is_none() {
            feed.start.index = feed.group.align_watches(&feed.outbox);
        }
        Ok(feed)
    }

    fn check_level(&self, request: &impl PlainWatch) -> Result<(), Failure> {
        match self.until.zip(request.resumes_at()) {
            Some((until, cursor)) if cursor.index > until => Err(self.group.wrong_shard("has split")),
            _ => Ok(()),
        }
    }

    /// The next changes, or a progress mark if there are none within `wait`.
    pub async fn next<W: PlainWatch>(&mut self, request: &W, wait: Duration) -> Result<W::Response, Failure> {
        self.check_level(request)?;
        self.waiter.wait_until_scheduled().await;
        let due = Instant::now() + if self.until.is_some() { Duration::ZERO } else { wait };
        loop {
            let is_due = Instant::now() >= due;
            if is_due {
                // Progress marks must not hide that the replica is cut off.
                check_ready(&self.group)?;
                self.outbox.progress_due();
            }
            let packed = std::future::poll_fn(|context| {
                let waker = self.waiter.waker(context.waker());
                self.outbox.poll(&Context::from_waker(&waker))
            });
            let Ok(packed) = tokio::time::timeout_at(due, packed).await else { continue };
            let packed = packed.ok_or_else(|| Failure::stopping("the watch"))?;
            self.outbox.acknowledge(u64::MAX);
            let changes = self.unpack(&packed)?;
            let is_last_mark = packed.opened.is_none() && changes.progress.is_some();
            if is_due || is_last_mark || !changes.deliveries.is_empty() || changes.end.is_some() {
                return Ok(request.response(changes));
            }
        }
    }

    fn unpack<'a>(&self, packed: &'a v1::WatchResponse) -> Result<Changes<'a>, Failure> {
        let mut changes = Changes {
            deliveries: Vec::new(),
            has_more: self.outbox.has_more_of_entry(),
            packed: &packed.deliveries,
            start: self.start,
            progress: None,
            generation: self.group.client_generation(),
            end: packed.ended.first().map(end).transpose()?,
        };
        // Once a watch has ended, the events of the others would move the cursor past those that it has missed.
        if changes.end.is_some() {
            return Ok(changes);
        }
        let mut all = deliveries(&packed.deliveries);
        while let Some(delivery) = all.next() {
            let (ids, delivery) = delivery.map_err(|malformed| Failure::internal(malformed.to_string()))?;
            let marks = Marks { lock: all.is_lock(), temp: all.is_temp() };
            changes.deliveries.extend(ids.iter().map(|id| (id as usize, delivery, marks)));
        }
        changes.progress = packed.progress.first().map(|progress| progress.index);
        if let Some(until) = self.until {
            let last = changes.deliveries.last().map(|(_, delivery, _)| delivery.index);
            changes.progress =
                if last.max(changes.progress) > Some(until) { Some(until) } else { changes.progress };
            changes.has_more &= last <= Some(until);
            changes.deliveries.retain(|(_, delivery, _)| delivery.index <= until);
        }
        Ok(changes)
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.outbox.close();
    }
}

fn end(ended: &v1::WatchEnded) -> Result<v1::WatchEnd, Failure> {
    let v1::WatchEnded { code, oldest_index, latest_index, .. } = *ended;
    match &ended.failure {
        Some(failure) if ended.code() == Code::Success => Err(errors::from_v1(failure.clone())),
        _ => Ok(v1::WatchEnd { code, oldest_index, latest_index }),
    }
}
