//! The `Watch` call of the Rust client: many watches multiplexed on one stream, with window-based flow control. One
//! task reads the requests of a stream. Deliveries are packed when the connection asks for them.

use crate::access::{AuthContext, Need};
use crate::admission;
use crate::caller::Caller;
use crate::errors;
use crate::rate_limits::cost::Cost;
use crate::service::Service;
use dtkv_contract::keyspace::partition;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::watch::{Outbox, OutboxOptions, WatchRequest};
use dtkv_node_raft::group::Group;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};
use tonic::Status;

/// Limits for watches.
#[derive(Clone, Debug)]
pub struct WatchLimits {
    /// Maximum bytes sent on a stream before the client acknowledges some.
    pub window_bytes: u64,
    /// Maximum watches on one stream.
    pub watches_per_stream_max: usize,
    /// Maximum watches on the whole node.
    pub watches_max: usize,
    /// Maximum time between two responses on a stream.
    pub progress_interval: Duration,
    /// Maximum history of a group, reported to clients that ask for the limits.
    pub history_group_bytes_max: u64,
}

/// Maximum memory for events that wait on a stream, in windows. Other events stay in the history.
const QUEUED_WINDOWS: u64 = 1;

/// The deliveries of one stream.
pub struct Deliveries {
    service: Service,
    caller: Caller,
    /// Locked while a watch is authorized and added, so that none escapes a change of the rules.
    auth: Arc<Mutex<AuthContext>>,
    outbox: Arc<Outbox>,
    progress: Interval,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    is_over: bool,
    /// The error for a request that could not be read, or for a token that is no longer accepted.
    error: oneshot::Receiver<Status>,
    /// Ends the task that reads the requests.
    _reader: DropGuard,
}

impl Stream for Deliveries {
    type Item = Result<v1::WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        if self.stopping.as_mut().poll(context).is_ready() {
            self.is_over = true;
            return Poll::Ready(Some(Ok(self.stopping_response())));
        }
        let authorized = self.service.reauthorize(&mut self.auth.lock(), &self.outbox);
        if let Err(failure) = authorized {
            self.is_over = true;
            return Poll::Ready(Some(Err(self.service.status(self.caller, failure))));
        }
        while self.progress.poll_tick(context).is_ready() {
            self.outbox.progress_due();
        }
        let Some(response) = ready!(self.outbox.poll(context)) else {
            return Poll::Ready(self.error.try_recv().ok().map(Err));
        };
        for (group, bytes) in self.outbox.bytes_by_group(&response.deliveries) {
            self.service.add_debt(group, Cost::of_events(bytes));
        }
        Poll::Ready(Some(Ok(response)))
    }
}

impl Deliveries {
    /// The last response, after which the client switches to another node immediately.
    fn stopping_response(&self) -> v1::WatchResponse {
        let failure = Failure::new(Reason::Stopping, "this node is stopping");
        let ended = v1::WatchEnded { failure: Some(self.service.failure(failure)), ..Default::default() };
        v1::WatchResponse { ended: vec![ended], ..Default::default() }
    }
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        self.outbox.close();
        self.service.0.options.watch_metrics.streams.dec();
    }
}

impl Service {
    /// Starts reading a stream. It ends when the client has finished or is gone, and when the node stops.
    pub(crate) fn open_watches(
        &self,
        caller: Caller,
        auth: AuthContext,
        requests: impl Stream<Item = Result<v1::WatchRequest, Status>> + Send + 'static,
    ) -> Deliveries {
        let limits = &self.0.options.watch;
        let outbox = self.new_outbox();
        let mut progress = tokio::time::interval(limits.progress_interval);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let gone = CancellationToken::new();
        let (report, error) = oneshot::channel();
        let auth = Arc::new(Mutex::new(auth));
        let service = self.clone();
        let read_as = auth.clone();
        let read_into = outbox.clone();
        tokio::spawn(gone.clone().run_until_cancelled_owned(async move {
            let reading = async {
                tokio::select! {
                    read = service.read_watch_requests(&read_as, requests, &read_into) => read,
                    followed = service.follow_rules(&read_as, &read_into) => followed,
                }
            };
            if let Err(failure) = service.0.store.supervisor().contain(reading).await.flatten() {
                // The client may be gone.
                let _ = report.send(service.status(caller, failure));
            }
            read_into.finish();
        }));
        self.0.options.watch_metrics.streams.inc();
        Deliveries {
            service: self.clone(),
            caller,
            auth,
            outbox,
            progress,
            stopping: Box::pin(self.0.stopping.clone().cancelled_owned()),
            is_over: false,
            error,
            _reader: gone.drop_guard(),
        }
    }

    pub(crate) fn new_outbox(&self) -> Arc<Outbox> {
        let limits = &self.0.options.watch;
        Outbox::new(OutboxOptions {
            window_bytes: limits.window_bytes,
            queue_bytes_max: limits.window_bytes * QUEUED_WINDOWS,
            watches_max: limits.watches_per_stream_max,
            progress_interval: limits.progress_interval,
        })
    }

    /// Ends the watches that the rules no longer allow.
    fn reauthorize(&self, auth: &mut AuthContext, outbox: &Arc<Outbox>) -> Result<(), Failure> {
        if auth.renew()? && !planted::has(Mistake::WatchNotJudgedAgain) {
            outbox.forbid(|group, key| {
                Some(errors::to_v1(auth.require(group.0, Need::Read(key)).err()?, |_| None))
            });
        }
        Ok(())
    }

    /// Applies changes of the rules even while the stream has nothing to send, or its client does not read.
    async fn follow_rules(&self, auth: &Mutex<AuthContext>, outbox: &Arc<Outbox>) -> Result<(), Failure> {
        loop {
            let current = auth.lock().clone();
            current.outdated().await;
            self.reauthorize(&mut auth.lock(), outbox)?;
        }
    }

    async fn read_watch_requests(
        &self,
        auth: &Mutex<AuthContext>,
        requests: impl Stream<Item = Result<v1::WatchRequest, Status>>,
        outbox: &Arc<Outbox>,
    ) -> Result<(), Failure> {
        let mut requests = std::pin::pin!(requests);
        loop {
            outbox.wait_for_control_capacity().await;
            let request = requests.try_next().await.map_err(|status| self.unreadable(&status))?;
            let Some(request) = request else { return Ok(()) };
            self.reauthorize(&mut auth.lock(), outbox)?;
            if request.acknowledged_bytes > 0 {
                outbox.acknowledge(request.acknowledged_bytes);
            }
            request.cancel.iter().for_each(|id| outbox.cancel(*id));
            self.create_watches(auth, request.create, outbox).await;
        }
    }

    /// Creates watches, and refuses the forbidden ones before waiting for anything.
    async fn create_watches(
        &self,
        auth: &Mutex<AuthContext>,
        mut creates: Vec<v1::WatchCreate>,
        outbox: &Arc<Outbox>,
    ) {
        let refuse = |create: &v1::WatchCreate, failure: Failure| {
            outbox.refuse(create.watch_id, self.failure(failure))
        };
        let is_allowed = |auth: &AuthContext, create: &v1::WatchCreate| {
            let allowed = auth.require(create.group_id, Need::Read(&create.key));
            allowed.map_err(|failure| refuse(create, failure)).is_ok()
        };
        let before = auth.lock().clone();
        creates.retain(|create| is_allowed(&before, create));
        self.fetch_held_commits(&creates).await;
        for create in &creates {
            let auth = auth.lock();
            // Check again only if the rules have changed, or the audit log would have each line twice.
            if before.is_outdated() && !is_allowed(&auth, create) {
                continue;
            }
            let group = self.0.store.group(GroupId(create.group_id));
            if group.is_ok() {
                // Charge as debt: waiting would block the acknowledgements of the stream, and so its events.
                self.add_debt(GroupId(create.group_id), Cost::of_watch(1, create.key.len()));
            }
            if let Err(failure) = group.and_then(|group| self.create_watch(&group, create, outbox)) {
                refuse(create, failure);
            }
        }
    }

    async fn fetch_held_commits(&self, creates: &[v1::WatchCreate]) {
        let ids = BTreeSet::from_iter(creates.iter().map(|create| GroupId(create.group_id)));
        let groups = Vec::from_iter(ids.into_iter().filter_map(|id| self.0.store.group(id).ok()));
        join_all(groups.iter().map(Group::fetch_held_commit)).await;
    }

    pub(crate) fn create_watch(
        &self,
        group: &Group,
        create: &v1::WatchCreate,
        outbox: &Arc<Outbox>,
    ) -> Result<(), Failure> {
        checked(create)?;
        check_ready(group)?;
        check_shard(group, create)?;
        self.add_watch(group, create, outbox)?;
        // Check again: a concurrent split would have ended all watches but this one.
        check_shard(group, create).inspect_err(|_| outbox.cancel(create.watch_id))
    }

    /// Like [`Service::create_watch`], without checking that the replica is ready and that its shard has the key.
    pub(crate) fn add_watch(
        &self,
        group: &Group,
        create: &v1::WatchCreate,
        outbox: &Arc<Outbox>,
    ) -> Result<(), Failure> {
        let request = checked(create)?;
        let permits = self.0.watch_budgets.take_watch(group.id(), &create.key)?;
        if !self.0.store.memory().has_reserve() {
            let message = "this node has too little memory left for another watch; ask another node";
            return Err(Failure::overloaded(Limit::MemoryFull, message, admission::RETRY_AFTER_MS));
        }
        group.watch(WatchRequest { hold: Some(Arc::new(permits)), ..request }, outbox)
    }
}

/// Refuses a replica that has no leader or is catching up, because it may miss changes.
pub(crate) fn check_ready(group: &Group) -> Result<(), Failure> {
    if group.is_ready() {
        return Ok(());
    }
    let message = format!("the replica of {} on this node has no leader or is catching up", group.id());
    Err(Failure::new(Reason::GroupNotReady, message))
}

fn check_shard(group: &Group, create: &v1::WatchCreate) -> Result<(), Failure> {
    group.check_stamp(create.shard_stamp, false)?;
    let Some(shard) = group.shard().map(|defined| &defined.shard) else { return Ok(()) };
    match partition::of(&create.key, shard.partition_depth) {
        Some(partition) if !shard.has(partition) => {
            Err(group.wrong_shard("does not have the key of the watch"))
        }
        None if create.mode() == v1::WatchMode::WatchState => {
            Err(Failure::new(Reason::AbovePartition, dtkv_text::explain(v1::Code::AbovePartition)))
        }
        _ => Ok(()),
    }
}

fn checked(create: &v1::WatchCreate) -> Result<WatchRequest, Failure> {
    check_key_or_root(&create.key)
        .map_err(|code| Failure::invalid(format!("the key of the watch: {}", code.as_str_name())))?;
    let mode = v1::WatchMode::try_from(create.mode).map_err(|_| {
        Failure::invalid(format!(
            "unknown watch mode {}; this node supports 0 (state) and 1 (events)",
            create.mode
        ))
    })?;
    Ok(WatchRequest {
        id: create.watch_id,
        key: Arc::from(&create.key[..]),
        mode,
        index: create.index,
        keys_only: create.keys_only,
        kinds: check_kinds(&create.kinds)?,
        generation: create.generation,
        hold: None,
    })
}

pub(crate) fn check_kinds(kinds: &[i32]) -> Result<Vec<v1::EventKind>, Failure> {
    let kind = |kind: &i32| match v1::EventKind::try_from(*kind) {
        Ok(kind) if kind != v1::EventKind::EventUnspecified => Ok(kind),
        _ => Err(Failure::invalid(format!("unknown kind of event {kind}; this node supports 1 to 4"))
            .in_field("kinds")),
    };
    kinds.iter().map(kind).collect()
}
