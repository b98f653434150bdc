//! One *term* of a mirror: its work from acquiring the lock until losing it. A single loop applies events, compares
//! some pages, repairs suspect keys and saves the checkpoint. These steps never overlap, so data read from the source
//! is never written after a later event.

use super::audit::{Audit, is_gap};
use super::compare::{self, Comparison};
use super::probe::{Goal, Probe};
use super::state::{self, State};
use super::write::Writer;
use super::{Found, Mirror, OVERWRITE_ADVICE, Stop, Totals, units, unmarked};
use crate::output::{count, log, show};
use dtkv_cli::error::CommandError;
use dtkv_client::feed::{Feed, Marked};
use dtkv_client::{Compare, Event, EventKind, Group, LockToken, TxnOp, WatchCursor};
use futures::future::try_join_all;
use jiff::Timestamp;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TICK: Duration = Duration::from_millis(100);
/// How often the checkpoint is saved during writes. After a crash, the next mirror repeats the writes since then.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the checkpoint is saved when idle: well within the retention of event histories, but rarely enough not to
/// flood the history of the target keyspace.
const IDLE_SAVE_INTERVAL: Duration = Duration::from_secs(30);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The number of suspects to check at once. Each can have a value of 1 MiB on both sides.
const REPAIRS_AT_ONCE: usize = 32;

pub struct Term<'a> {
    mirror: &'a Mirror,
    /// The target, with writes fenced by the lock.
    guarded: Group,
    writer: Writer<'a>,
    audit: Audit<'a>,
    /// The watch on the source, or `None` once events have been missed.
    feed: Option<Feed>,
    /// The source's cursor after the last applied event.
    cursor: WatchCursor,
    comparison: Option<Comparison<'a>>,
    progress_at: Instant,
    goal: Option<Goal>,
    /// Whether a goal has been reached since the last comparison.
    has_caught_up: bool,
    complete_at: Option<Timestamp>,
    saved_at: Instant,
    has_unsaved_writes: bool,
}

impl<'a> Term<'a> {
    pub async fn begin(mirror: &'a Mirror, token: &LockToken, may_overwrite: bool) -> Result<Term<'a>, Stop> {
        let Mirror { source, target, own_keys, .. } = mirror;
        let (found, latest) = mirror.inspect().await?;
        let (complete_at, resumed) = match found {
            Found::Foreign(why) if !may_overwrite => {
                return Err(CommandError::refused(why).with_advice(OVERWRITE_ADVICE).into());
            }
            Found::Mirrored(state) => {
                (state.complete_at(), Some(state).filter(|it| !it.comparing && !may_overwrite))
            }
            _ => (None, None),
        };
        let is_resumed = resumed.is_some();
        let (cursor, target_cursor) = match resumed {
            Some(state) => (state.cursor, state.target_cursor),
            None => (latest, target.latest_cursor().await?),
        };
        let guarded = target.group.guarded(token);
        let mut term = Term {
            mirror,
            writer: Writer::new(
                target,
                if own_keys.is_fencing { guarded.clone() } else { target.group.clone() },
            ),
            guarded,
            audit: Audit::new(target, target_cursor),
            feed: Some(source.group.feed(&source.dir, &cursor, false)),
            comparison: (!is_resumed).then(|| Comparison::new(source, target, cursor.clone())),
            cursor,
            progress_at: Instant::now(),
            goal: None,
            has_caught_up: false,
            complete_at,
            saved_at: Instant::now(),
            has_unsaved_writes: false,
        };
        mirror.metrics.activate(complete_at.unwrap_or_else(Timestamp::now));
        log(&format!("this mirror has the lock; its state is in {}", show(&own_keys.state)));
        if is_resumed {
            log(&format!("following {} from the saved cursor", source.identity));
        } else {
            log(&format!("copying {}", source.identity));
            mirror.metrics.begin_comparison();
            term.save_if(None).await?;
        }
        Ok(term)
    }

    /// Mirrors until an error occurs or, with `is_once`, until the target has caught up.
    pub async fn run(&mut self, is_once: bool, totals: &mut Totals) -> Result<(), Stop> {
        let probe = Probe::default();
        tokio::select! {
            Err(error) = probe.run(&self.mirror.source, self.cursor.clone()) => Err(error.into()),
            result = self.work(&probe, is_once, totals) => result,
        }
    }

    async fn work(&mut self, probe: &Probe, is_once: bool, totals: &mut Totals) -> Result<(), Stop> {
        loop {
            self.ready(probe).await;
            self.follow(totals).await?;
            if self.comparison.is_some() {
                self.compare(probe, totals).await?;
            } else if self.has_gap() {
                self.compare_again().await?;
            } else {
                self.check_goal(probe);
                self.repair(totals).await?;
            }
            if is_once && self.is_done().await? {
                return self.save().await;
            }
            let interval = if self.has_unsaved_writes { SAVE_INTERVAL } else { IDLE_SAVE_INTERVAL };
            if self.saved_at.elapsed() >= interval {
                self.save().await?;
            }
        }
    }

    /// Saves the state before the process ends, so that the next mirror repeats nothing.
    pub async fn finish(&mut self) -> Result<(), Stop> {
        self.audit.update(self.writer.take_receipts()).await?;
        self.audit.await_own_events().await?;
        self.save().await
    }

    /// Waits until there may be work.
    async fn ready(&self, probe: &Probe) {
        let is_repairing = self.has_caught_up && self.audit.has_suspects();
        if self.comparison.is_some() || is_repairing {
            return;
        }
        let Some(feed) = &self.feed else { return };
        tokio::select! {
            () = feed.ready() => {}
            () = self.audit.ready() => {}
            () = probe.ready() => {}
            () = sleep(TICK) => {}
        }
    }

    fn has_gap(&self) -> bool {
        self.feed.is_none() || self.audit.has_gap()
    }

    /// Applies the writes that have arrived.
    async fn follow(&mut self, totals: &mut Totals) -> Result<(), Stop> {
        match self.feed.as_mut().map(Feed::take) {
            Some(Ok(arrived)) => {
                let dir = &self.mirror.source.dir;
                let entries: Option<Vec<_>> =
                    arrived.writes.into_iter().map(|events| mirrored(events, dir)).collect();
                self.apply(entries.ok_or_else(|| unmarked("a node of the source"))?, totals).await?;
                self.cursor = arrived.cursor;
            }
            Some(Err(error)) if is_gap(&error) => self.feed = None,
            Some(Err(error)) => return Err(self.mirror.source.named(&error).into()),
            None => {}
        }
        Ok(self.audit.update(self.writer.take_receipts()).await?)
    }

    async fn apply(&mut self, entries: Vec<Vec<Event>>, totals: &mut Totals) -> Result<(), Stop> {
        let times = Vec::from_iter(entries.iter().flatten().map(|event| event.time_ms));
        if !times.is_empty() {
            self.mirror.require_state().await?;
        }
        self.writer.follow(units::pack(entries, self.mirror.source.depth)).await?;
        self.has_unsaved_writes |= !times.is_empty();
        totals.followed += times.len();
        self.mirror.metrics.record_followed(&times);
        Ok(())
    }

    /// Takes one step of the comparison.
    async fn compare(&mut self, probe: &Probe, totals: &mut Totals) -> Result<(), Stop> {
        let Term { mirror, comparison: Some(comparison), writer, audit, .. } = self else { return Ok(()) };
        let write = async |changes| {
            mirror.require_state().await?;
            writer.copy(changes).await?;
            Ok(audit.update(writer.take_receipts()).await?)
        };
        comparison.step(totals, write).await?;
        let compared = count(comparison.compared, "key");
        if comparison.is_complete() {
            log(&format!("the comparison has ended after {compared}"));
            self.comparison = None;
            // The pages were read at different times, so only a later goal proves that no write was copied partly.
            self.goal = None;
            probe.restart();
            self.mirror.metrics.end_comparison();
            self.save().await?;
        } else if self.progress_at.elapsed() >= PROGRESS_INTERVAL {
            log(&format!("compared and copied {compared} so far"));
            self.progress_at = Instant::now();
        }
        Ok(())
    }

    async fn compare_again(&mut self) -> Result<(), Stop> {
        let Mirror { source, target, metrics, .. } = self.mirror;
        let cursor = source.cursor_after(&self.cursor).await?;
        let side = if self.feed.is_none() { "source" } else { "target" };
        log(&format!("the watch of the {side} has missed changes; comparing all keys"));
        self.audit = Audit::new(target, target.latest_cursor().await?);
        self.feed = Some(source.group.feed(&source.dir, &cursor, false));
        self.comparison = Some(Comparison::new(source, target, cursor.clone()));
        self.cursor = cursor;
        self.has_caught_up = false;
        metrics.begin_comparison();
        self.save().await
    }

    fn check_goal(&mut self, probe: &Probe) {
        self.goal = self.goal.take().or_else(|| probe.take());
        let Some(goal) = &mut self.goal else { return };
        if state::has_reached(&self.cursor, &goal.cursor) {
            if !std::mem::replace(&mut self.has_caught_up, true) {
                log("the target has caught up");
                self.has_unsaved_writes = true;
            }
            self.complete_at = Some(goal.time);
            self.mirror.metrics.activate(goal.time);
            self.goal = None;
        } else if goal.mark_due.take_if(|due| *due <= Instant::now()).is_some() {
            self.feed.iter().for_each(Feed::request_progress);
        }
    }

    /// Checks some suspect keys against the source, and repairs them. This waits until the mirror has caught up,
    /// because until then most suspects are writes of its predecessor, which it is about to repeat anyway.
    async fn repair(&mut self, totals: &mut Totals) -> Result<(), Stop> {
        let Mirror { source, target, metrics, .. } = self.mirror;
        if !self.has_caught_up || !self.audit.has_suspects() {
            return Ok(());
        }
        self.audit.await_own_events().await?;
        let keys = self.audit.suspects(REPAIRS_AT_ONCE);
        let read = async |key| tokio::try_join!(source.get_permanent(key), target.get_permanent(key));
        let mut changes = Vec::new();
        for (wanted, found) in try_join_all(keys.iter().map(|key| read(&key[..]))).await? {
            compare::diff(wanted, found, &mut changes, totals);
        }
        if let Some(first) = changes.first() {
            source.cursor_after(&self.cursor).await?;
            // Saving fails if the state was removed. The target then has new writers, whose keys must not be
            // overwritten.
            self.save().await?;
            let number = changes.len();
            let first = show(&first.key);
            self.writer.copy(changes).await?;
            log(&format!("repaired {} that another writer had changed, like {first}", count(number, "key")));
            metrics.record_repaired(number);
        }
        self.audit.clear(&keys);
        self.has_unsaved_writes = true;
        Ok(self.audit.update(self.writer.take_receipts()).await?)
    }

    async fn is_done(&mut self) -> Result<bool, Stop> {
        let is_clean = |term: &Term<'_>| term.has_caught_up && !term.has_gap() && !term.audit.has_suspects();
        if is_clean(self) {
            self.audit.catch_up().await?;
        }
        Ok(is_clean(self))
    }

    async fn save(&mut self) -> Result<(), Stop> {
        self.save_if(Some(Compare::exists(&self.mirror.own_keys.state))).await
    }

    async fn save_if(&mut self, condition: Option<Compare>) -> Result<(), Stop> {
        let Mirror { source, target, own_keys, .. } = self.mirror;
        let state = State {
            source: source.identity.clone(),
            cursor: self.cursor.clone(),
            target_cursor: self.audit.clean_cursor.clone(),
            comparing: self.comparison.is_some() || self.has_gap(),
            complete_at: self.complete_at.map(|time| format!("{time:.3}")),
        };
        let value = serde_json::to_vec(&state).map_err(|error| CommandError::failed(error.to_string()))?;
        let txn = condition.into_iter().fold(self.guarded.txn(), |txn, condition| txn.when(condition));
        let txn = txn.then(TxnOp::put(&own_keys.state, value));
        if !target.retry(|| txn.clone().commit()).await?.succeeded {
            return Err(self.mirror.state_removed().into());
        }
        self.saved_at = Instant::now();
        self.has_unsaved_writes = self.audit.is_expecting();
        Ok(())
    }
}

/// Keeps the events of permanent keys. Returns `None` if a node did not mark whether an event is temporary.
fn mirrored(events: Vec<Marked>, dir: &[u8]) -> Option<Vec<Event>> {
    let mut kept = Vec::new();
    for Marked { event, is_temp, .. } in events {
        // Always apply the removal of the mirrored directory: a comparison copies it if access rules hide a temporary
        // directory above it.
        let removes_dir = event.dir && event.key == dir && event.kind != EventKind::Mkdir;
        if (!is_temp? || removes_dir) && !state::is_reserved(&event.key) {
            kept.push(event);
        }
    }
    Some(kept)
}
