//! The answer to a frame, which is sent exactly once.

use bytes::Bytes;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

/// Called once with the answer, on the task that has it. It must be cheap and must not block.
pub type Reply = Box<dyn FnOnce(Result<FrameResult, Failure>) + Send + 'static>;

/// The result of a frame.
#[derive(Clone, Debug, Default)]
pub struct FrameResult {
    /// The index at which the writes were applied, or the applied index that the reads saw.
    pub index: u64,
    /// Packed results, one for each operation.
    pub results: Bytes,
    /// Stale reads only: maximum age of the data, in ms; None if it is not known.
    pub lag_ms: Option<u64>,
}

/// A reply that is sent by the answer or by the deadline, whichever comes first.
#[derive(Clone)]
pub struct ReplySlot(Arc<Mutex<Option<Reply>>>);

impl ReplySlot {
    /// Holds `reply` until the first answer.
    pub fn new(reply: Reply) -> ReplySlot {
        ReplySlot(Arc::new(Mutex::new(Some(reply))))
    }

    /// Sends the answer, unless one has been sent.
    pub fn send(&self, answer: Result<FrameResult, Failure>) {
        let reply = self.0.lock().take();
        if let Some(reply) = reply {
            reply(answer);
        }
    }

    fn is_answered(&self) -> bool {
        self.0.lock().is_none()
    }
}

/// The deadlines of the proposals in flight. Raft never completes a proposal of a group that has lost its
/// quorum, so this reports an unknown outcome to the caller.
#[derive(Default)]
pub struct Deadlines {
    pending: Mutex<VecDeque<(Instant, ReplySlot)>>,
}

impl Deadlines {
    /// Adds a reply and its deadline.
    pub fn add(&self, deadline: Instant, slot: ReplySlot) {
        let mut pending = self.pending.lock();
        while pending.front().is_some_and(|(_, slot)| slot.is_answered()) {
            pending.pop_front();
        }
        pending.push_back((deadline, slot));
    }

    /// Answers everything whose deadline has passed with an unknown outcome; returns how many.
    pub fn expire(&self, now: Instant, group: dtkv_node_base::ids::GroupId) -> usize {
        let mut late = Vec::new();
        self.pending.lock().retain(|(deadline, slot)| {
            if slot.is_answered() {
                return false;
            }
            let expired = *deadline <= now;
            if expired {
                late.push(slot.clone());
            }
            !expired
        });
        for slot in &late {
            let message =
                format!("{group} did not commit the write before its deadline; it can still be applied");
            slot.send(Err(Failure::new(Reason::Timeout, message).unknown()));
        }
        late.len()
    }

    /// Takes all open replies when the replica stops.
    pub fn drain(&self) -> Vec<ReplySlot> {
        self.pending.lock().drain(..).map(|(_, slot)| slot).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::ids::GroupId;
    use std::time::Duration;

    type Results = Arc<Mutex<Vec<Result<FrameResult, Failure>>>>;

    fn slot() -> (ReplySlot, Results) {
        let answers = Arc::new(Mutex::new(Vec::new()));
        let into = answers.clone();
        (ReplySlot::new(Box::new(move |answer| into.lock().push(answer))), answers)
    }

    #[test]
    fn a_reply_is_given_once() {
        let (slot, answers) = slot();
        slot.send(Ok(FrameResult::default()));
        slot.send(Err(Failure::internal("late")));
        assert_eq!(answers.lock().len(), 1);
    }

    #[test]
    fn an_expired_write_has_an_unknown_outcome_and_others_wait() {
        let deadlines = Deadlines::default();
        let now = dtkv_node_base::clock::now();
        let (late, late_answers) = slot();
        let (early, early_answers) = slot();
        deadlines.add(now + Duration::from_secs(9), early);
        deadlines.add(now, late);
        assert_eq!(deadlines.expire(now, GroupId(1)), 1);
        assert!(early_answers.lock().is_empty());
        let failure = late_answers.lock().pop().map(|a| a.unwrap_err());
        assert_eq!(failure.map(|f| (f.reason, f.outcome_unknown)), Some((Reason::Timeout, true)));
    }
}
