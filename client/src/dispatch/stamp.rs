//! Shard stamps, by which a shard detects that the client's shard map is stale.

use super::frame::Waiter;
use super::lane::LaneKind;
use crate::error::Error;
use crate::packed::Op;
use crate::v1::failure::Reason;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// How often a unary call that finds no node checks whether its stamp is outdated.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The owner of a keyspace's shard map.
pub(crate) trait MapOwner: Send + Sync {
    fn keyspace_name(&self) -> &str;

    /// Revalidates the map in the background.
    fn revalidate(&self);

    /// Sends an operation again, by a newer map.
    fn repack(
        &self,
        stamp: &Stamp,
        op: &Op<'_>,
        waiter: Waiter,
        kind: LaneKind,
        deadline: Instant,
        reason: Option<Arc<str>>,
    );
}

/// The keyspace and split level that the client assumes of a shard. A frame keeps its stamp through all attempts.
pub(crate) struct Stamp {
    pub value: u64,
    pub map_owner: Weak<dyn MapOwner>,
    is_outdated: AtomicBool,
}

impl Stamp {
    pub fn new(value: u64, map_owner: Weak<dyn MapOwner>) -> Stamp {
        Stamp { value, map_owner, is_outdated: AtomicBool::new(false) }
    }

    /// Records that the keyspace no longer has this shard at this level.
    pub fn mark_outdated(&self) {
        self.is_outdated.store(true, Ordering::Release);
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Acquire)
    }

    pub fn revalidate(&self) {
        if let Some(map_owner) = self.map_owner.upgrade() {
            map_owner.revalidate();
        }
    }

    /// Revalidates the map after a failure that a stale map could explain. While a node is down, a shard that is gone
    /// or has a lower level looks like one without a leader.
    pub fn record_failure(&self, failure: &Error) {
        if matches!(failure.reason(), Reason::GroupNotFound | Reason::GroupNotReady) {
            self.revalidate();
        }
    }

    /// Keeps checking the map until the stamp is outdated.
    pub async fn outdated(&self) {
        while !self.is_outdated() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.revalidate();
        }
    }
}
