//! Coalesces *notices*, the append requests that only carry the commit index. In a busy group, the index can piggyback
//! on the next entries instead, which saves half of all messages.

use crate::group::consensus::types::{Entry, TypeConfig};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use std::pin::Pin;
use std::task::Context;
use std::time::{Duration, Instant};
use tokio::time::Sleep;

/// The longest delay of a notice. A group counts as busy while its entries follow each other faster than this.
const HOLD_TIME: Duration = Duration::from_millis(25);

type Request = AppendEntriesRequest<TypeConfig>;

/// The notices of one session.
#[derive(Default)]
pub(super) struct Notices {
    /// The newest notice, and the deadline of the oldest one that it has replaced.
    held: Option<(Request, Instant)>,
    timer: Option<Pin<Box<Sleep>>>,
    follower_accepts_delay: bool,
    entries_sent_at: Option<Instant>,
    is_busy: bool,
    /// The last entry that is no plain write, until its commit has been sent.
    urgent_index: Option<u64>,
}

impl Notices {
    /// Holds a notice back. If it replaces an earlier one, it inherits that one's deadline.
    pub fn hold(&mut self, notice: Request, now: Instant) {
        let due = self.held.take().map_or(now + HOLD_TIME, |(_, due)| due);
        self.held = Some((notice, due));
    }

    /// Records a request that is being sent. The request has the newest commit index, so the held notice is dropped.
    pub fn record_sent(&mut self, request: &Request, now: Instant) {
        self.held = None;
        if !request.entries.is_empty() {
            self.is_busy = self.entries_sent_at.replace(now).is_some_and(|last| now < last + HOLD_TIME);
        }
        let urgent = request.entries.iter().rfind(|entry| !is_write(entry));
        let committed = request.leader_commit.map(|id| id.index());
        self.urgent_index = urgent.map(|entry| entry.log_id.index()).or(self.urgent_index);
        self.urgent_index.take_if(|index| Some(*index) <= committed);
    }

    /// Records whether the follower accepts delayed notices. Returns whether a notice has to be sent now.
    pub fn record_answer(&mut self, accepts_delay: bool) -> bool {
        self.follower_accepts_delay = accepts_delay;
        !accepts_delay && self.held.is_some()
    }

    /// Takes the notice, whether it is due or not.
    pub fn take(&mut self) -> Option<Request> {
        self.held.take().map(|(notice, _)| notice)
    }

    /// Takes the notice if it is due. Otherwise the task is woken when it is.
    pub fn take_if_due(&mut self, cx: &mut Context<'_>) -> Option<Request> {
        let due = self.held.as_ref()?.1;
        if !self.follower_accepts_delay || !self.is_busy || self.urgent_index.is_some() {
            return self.take();
        }
        // Most notices are replaced in time, so the timer is set again only when it has fired too early.
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due.into())));
        while timer.as_mut().poll(cx).is_ready() {
            if timer.deadline() >= due.into() {
                return self.take();
            }
            timer.as_mut().reset(due.into());
        }
        None
    }
}

/// Whether the entry is a plain write, whose commit may be announced late. Followers must act on other entries, which
/// begin a term, change the members, or take a step of a split.
fn is_write(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(commands) if !commands.is_split_step())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::consensus::types::{Commands, LogId, Vote};
    use dtkv_node_base::clock;
    use dtkv_node_base::ids::NodeId;
    use openraft::vote::leader_id_std::CommittedLeaderId;
    use std::future::poll_fn;
    use std::task::{Poll, Waker};

    fn log_id(index: u64) -> LogId {
        LogId::new(CommittedLeaderId { term: 1 }, index)
    }

    fn notice(committed: u64) -> Request {
        let vote = Vote::new_committed(1, NodeId(1));
        let leader_commit = Some(log_id(committed));
        Request { vote, prev_log_id: None, leader_commit, entries: Vec::new() }
    }

    fn write(index: u64) -> Request {
        let entry = Entry { log_id: log_id(index), payload: EntryPayload::Normal(Commands::default()) };
        Request { entries: vec![entry], ..notice(index - 1) }
    }

    /// After the writes 1 and 2, which were this far apart.
    fn after_two_writes(now: Instant, gap: Duration) -> Notices {
        let mut notices = Notices::default();
        notices.record_sent(&write(1), now - gap);
        notices.record_sent(&write(2), now);
        assert!(!notices.record_answer(true));
        notices.hold(notice(2), now);
        notices
    }

    fn is_due(notices: &mut Notices) -> bool {
        notices.take_if_due(&mut Context::from_waker(Waker::noop())).is_some()
    }

    /// A start time so far in the future that no timer fires during a test.
    fn much_later() -> Instant {
        clock::now() + Duration::from_secs(3_600)
    }

    #[tokio::test]
    async fn only_a_busy_group_holds_a_notice_and_the_next_write_replaces_it() {
        let now = much_later();
        assert!(is_due(&mut after_two_writes(now, HOLD_TIME)));
        let mut notices = after_two_writes(now, HOLD_TIME / 2);
        assert!(!is_due(&mut notices));
        notices.record_sent(&write(3), now);
        assert!(notices.take().is_none());
    }

    #[tokio::test]
    async fn a_follower_that_waits_gets_the_notice_at_once() {
        let mut notices = after_two_writes(much_later(), Duration::ZERO);
        assert!(notices.record_answer(false) && is_due(&mut notices));
    }

    #[tokio::test]
    async fn the_commit_that_begins_a_term_is_not_held() {
        let now = much_later();
        let mut notices = after_two_writes(now, Duration::ZERO);
        let blank = Entry { log_id: log_id(3), payload: EntryPayload::Blank };
        notices.record_sent(&Request { entries: vec![blank], ..notice(2) }, now);
        notices.hold(notice(3), now);
        assert!(is_due(&mut notices));
        notices.record_sent(&write(4), now);
        notices.hold(notice(4), now);
        assert!(!is_due(&mut notices));
    }

    #[tokio::test]
    async fn the_newest_notice_is_sent_when_the_oldest_is_due() {
        let now = clock::now();
        let mut notices = after_two_writes(now, Duration::ZERO);
        notices.hold(notice(3), much_later());
        let sent = poll_fn(|cx| notices.take_if_due(cx).map_or(Poll::Pending, Poll::Ready)).await;
        assert_eq!(sent.leader_commit, Some(log_id(3)));
        assert!(now.elapsed() >= HOLD_TIME);
    }
}
