//! What requests to a shard know about its keyspace.

use super::frame::Waiter;
use super::lane::LaneKind;
use crate::error::Error;
use crate::packed::Op;
use crate::v1::failure::Reason;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// How often a unary call that finds no node looks at its stamp.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Keeps the map of a keyspace.
pub(crate) trait MapKeeper: Send + Sync {
    fn keyspace_name(&self) -> &str;

    /// Checks the map in the background.
    fn doubt(&self);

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

/// What the client takes a group for. A frame keeps its stamp through all attempts.
pub(crate) struct Stamp {
    pub value: u64,
    pub keeper: Weak<dyn MapKeeper>,
    is_outdated: AtomicBool,
}

impl Stamp {
    pub fn new(value: u64, keeper: Weak<dyn MapKeeper>) -> Stamp {
        Stamp { value, keeper, is_outdated: AtomicBool::new(false) }
    }

    /// The keyspace no longer has this shard at this level.
    pub fn outdate(&self) {
        self.is_outdated.store(true, Ordering::Release);
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Acquire)
    }

    pub fn doubt(&self) {
        if let Some(keeper) = self.keeper.upgrade() {
            keeper.doubt();
        }
    }

    /// While a node is down, a shard that is gone looks like one without a leader. So does one of a lower level.
    pub fn note(&self, failure: &Error) {
        if matches!(failure.reason(), Reason::GroupNotFound | Reason::GroupNotReady) {
            self.doubt();
        }
    }

    /// Keeps checking the map until the stamp is outdated.
    pub async fn outdated(&self) {
        while !self.is_outdated() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.doubt();
        }
    }
}
