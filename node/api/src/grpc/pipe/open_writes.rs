//! To which groups a stream has unanswered writes. A heartbeat may only be answered by a read where it has none.

use std::collections::HashMap;
use std::sync::Arc;

/// Counts the frames of each group by their references.
#[derive(Default)]
pub(super) struct OpenWrites(HashMap<u32, Arc<()>>);

/// Counts until it is dropped.
pub(super) struct OpenWrite {
    pub follows_another: bool,
    _counted: Arc<()>,
}

impl OpenWrites {
    pub fn add(&mut self, group: u32) -> OpenWrite {
        // The client chooses the ids, so answered ones go before the map grows.
        if self.0.len() == self.0.capacity() && !self.0.contains_key(&group) {
            self.0.retain(|_, frames| Arc::strong_count(frames) > 1);
        }
        let frames = self.0.entry(group).or_default();
        OpenWrite { follows_another: Arc::strong_count(frames) > 1, _counted: frames.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unanswered_writes_to_the_same_group_count_and_are_kept() {
        let mut writes = OpenWrites::default();
        let first = writes.add(1);
        assert!((2..1_000).all(|group| !writes.add(group).follows_another));
        assert!(writes.add(1).follows_another && writes.0.len() < 10);
        drop(first);
        assert!(!writes.add(1).follows_another);
    }
}
