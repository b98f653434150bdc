//! Tracks the groups to which a stream has unanswered writes. For these, a keep-alive must not be answered by a read,
//! which could overtake the writes.

use std::collections::HashMap;
use std::sync::Arc;

/// For each group, an `Arc` whose reference count tracks the unanswered frames of writes.
#[derive(Default)]
pub(super) struct OpenWrites(HashMap<u32, Arc<()>>);

/// One unanswered frame of writes, counted until this is dropped.
pub(super) struct OpenWrite {
    pub follows_another: bool,
    _counted: Arc<()>,
}

impl OpenWrites {
    pub fn add(&mut self, group: u32) -> OpenWrite {
        // The client chooses the group ids, so evict idle entries before the map grows.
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
