//! Tracks the cursor of a caller, which is behind that of the stream by the changes that are still in the inbox. Pure.

use super::Change;
use super::position::WatchCursor;
use super::stream::Flags;
use std::collections::VecDeque;

/// The position, shard and flags of the changes of one response.
pub(crate) struct Mark {
    /// The position after the changes.
    pub cursor: WatchCursor,
    pub shard: u32,
    /// One for each change.
    pub flags: Vec<Flags>,
}

#[derive(Default)]
pub(crate) struct Marks {
    /// The position after the last response that the caller has taken completely.
    passed: Option<WatchCursor>,
    /// The indexes of the events that the caller has taken from the next response.
    taken: Vec<u64>,
    /// The responses in the inbox.
    ahead: VecDeque<Mark>,
    /// The shard and the flags of the last change that the caller has taken.
    pub last: (u32, Flags),
}

impl Marks {
    pub fn push(&mut self, mark: Mark) {
        match (mark.flags.len(), self.ahead.back_mut()) {
            (0, None) => self.passed = Some(mark.cursor),
            (0, Some(last)) => last.cursor = mark.cursor,
            _ => self.ahead.push_back(mark),
        }
    }

    pub fn take(&mut self, change: &Change) {
        let Some(mark) = self.ahead.front() else { return };
        self.last = (mark.shard, mark.flags[self.taken.len()]);
        match change {
            Change::Event(event) if self.taken.len() + 1 < mark.flags.len() => self.taken.push(event.index),
            _ => {
                self.taken.clear();
                self.passed = self.ahead.pop_front().map(|mark| mark.cursor);
            }
        }
    }

    pub fn cursor(&self) -> Option<WatchCursor> {
        let passed = self.passed.as_ref()?;
        match self.ahead.front() {
            Some(next) => Some(passed.after(next.shard, &self.taken)),
            None => Some(passed.clone()),
        }
    }
}
