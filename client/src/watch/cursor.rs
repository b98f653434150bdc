//! The position of an event watch, by which it resumes on another replica and drops duplicate events. Pure.

/// The next index, and how many of its events have been received. Every replica sends the events of one index in the
/// same order, so a count identifies them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    next: Option<u64>,
    /// Number of events of `next` that have been received.
    seen: u32,
    /// How many of them the new registration will repeat.
    skip: u32,
}

impl Cursor {
    /// Starts with an index; `None` starts with the registration.
    pub fn new(from: Option<u64>) -> Cursor {
        Cursor { next: from, seen: 0, skip: 0 }
    }

    /// The index for a new registration.
    pub fn register(&mut self) -> Option<u64> {
        self.skip = self.seen;
        self.next
    }

    /// The last index of which an event was received or none is needed.
    pub fn known(&self) -> u64 {
        self.next.map_or(0, |next| if self.seen > 0 { next } else { next - 1 })
    }

    /// Records that the node has registered the watch, and will send every event after this index.
    pub fn registered(&mut self, applied: u64) {
        self.next.get_or_insert(applied + 1);
    }

    /// Receives an event. False if it is a repetition.
    pub fn take(&mut self, index: u64) -> bool {
        match self.next {
            Some(next) if index < next => false,
            Some(next) if index == next && self.skip > 0 => {
                self.skip -= 1;
                false
            }
            Some(next) if index == next => {
                self.seen += 1;
                true
            }
            _ => {
                *self = Cursor { next: Some(index), seen: 1, skip: 0 };
                true
            }
        }
    }

    /// Records that every event up to this index has been received. Returns false if the position is already higher.
    pub fn passed(&mut self, index: u64) -> bool {
        let is_higher = self.next.is_some_and(|next| next <= index);
        if is_higher {
            *self = Cursor::new(Some(index + 1));
        }
        is_higher
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn events_of_a_partly_received_index_are_identified_by_their_count() {
        let mut cursor = Cursor::new(None);
        cursor.registered(6);
        assert!(cursor.take(7) && cursor.take(9) && cursor.take(9));
        assert_eq!(cursor.register(), Some(9));
        let is_new: Vec<bool> = [9, 9, 9, 10].map(|index| cursor.take(index)).into();
        assert_eq!(is_new, [false, false, true, true]);
    }

    #[test]
    fn an_index_with_a_received_event_is_known() {
        let mut cursor = Cursor::new(None);
        cursor.registered(6);
        assert_eq!(cursor.known(), 6);
        cursor.take(9);
        assert_eq!(cursor.known(), 9);
        cursor.passed(11);
        assert_eq!(cursor.known(), 11);
    }

    #[test]
    fn progress_moves_the_cursor_and_never_back() {
        let mut cursor = Cursor::new(None);
        cursor.passed(5);
        assert_eq!(cursor.register(), None, "not before the registration");
        cursor.registered(3);
        cursor.passed(5);
        assert_eq!(cursor.register(), Some(6));
        cursor.passed(4);
        assert_eq!(cursor.register(), Some(6));
    }

    proptest! {
        /// With broken streams and progress messages in between.
        #[test]
        fn every_event_is_taken_once_despite_repetitions(
            sizes in prop::collection::vec(0usize..4, 1..20),
            breaks in prop::collection::vec((0usize..12, any::<bool>()), 0..12),
        ) {
            let log: Vec<(u64, usize)> = (1u64..).zip(&sizes)
                .flat_map(|(index, size)| (0..*size).map(move |at| (index, at))).collect();
            let mut cursor = Cursor::new(Some(1));
            let mut taken = Vec::new();
            for (length, with_progress) in breaks.into_iter().chain([(usize::MAX, true)]) {
                let from = cursor.register().unwrap();
                let sent: Vec<_> = log.iter().filter(|(index, _)| *index >= from).take(length).collect();
                for event in &sent {
                    if cursor.take(event.0) {
                        taken.push(**event);
                    }
                }
                if with_progress && let Some((last, _)) = sent.last() {
                    let is_whole = log.iter().filter(|(index, _)| index == last).count()
                        == sent.iter().filter(|(index, _)| index == last).count();
                    if is_whole { cursor.passed(*last); }
                }
            }
            prop_assert_eq!(taken, log);
        }
    }
}
