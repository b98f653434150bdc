//! Detects a stalled disk.
//!
//! A stalled disk causes no error: the operating system waits for as long as it takes. The node can only let
//! others lead in the meantime and report not ready. The process keeps running, because a restart would not
//! make the disk respond.

use crate::EngineMetrics;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(crate) struct StallDetector {
    longest: Option<Duration>,
    metrics: EngineMetrics,
    is_stalled: AtomicBool,
}

impl StallDetector {
    /// The disk counts as stalled when one write or sync takes longer than `longest`. `None` turns the detection off.
    pub(crate) fn new(longest: Option<Duration>, metrics: EngineMetrics) -> StallDetector {
        StallDetector { longest, metrics, is_stalled: AtomicBool::new(false) }
    }

    /// Updates the state from the time for which the disk has been busy.
    pub(crate) fn refresh(&self, busy_for: Duration) {
        let is_stalled = self.longest.is_some_and(|longest| busy_for > longest);
        if self.is_stalled.swap(is_stalled, Ordering::Relaxed) != is_stalled {
            self.metrics.disk_stuck.set(is_stalled.into());
            if is_stalled {
                tracing::error!(?busy_for, "the disk is stalled: handing over leaderships until it recovers");
            } else {
                tracing::info!("the disk has recovered");
            }
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::Registry;

    fn watch(longest: Option<Duration>) -> StallDetector {
        StallDetector::new(longest, EngineMetrics::register(&Registry::new()))
    }

    #[test]
    fn a_disk_is_stalled_from_its_limit_on_until_it_answers() {
        let watch = watch(Some(Duration::from_secs(10)));
        for (seconds, is_stalled) in [(0, false), (10, false), (11, true), (60, true), (0, false)] {
            watch.refresh(Duration::from_secs(seconds));
            assert_eq!((watch.is_stalled(), watch.metrics.disk_stuck.get()), (is_stalled, is_stalled.into()));
        }
    }

    #[test]
    fn without_a_limit_no_disk_is_stalled() {
        let watch = watch(None);
        watch.refresh(Duration::MAX);
        assert!(!watch.is_stalled());
    }
}
