//! Renews a grant in the background.

use super::Lock;
use crate::retry;
use crate::token::LockToken;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

impl Lock {
    /// Renews a grant after each third of its hold. Returns when it is lost or released.
    pub(super) async fn keep_renewing(&self, token: &LockToken, hold: Duration) {
        let mut failures = 0;
        // The hold may have begun long before this client learned of the grant.
        let mut next = Instant::now() + self.lease_left().saturating_sub(hold * 2 / 3);
        while self.token().as_ref() == Some(token) {
            tokio::select! {
                () = sleep_until(next) => {}
                () = self.released() => return,
            }
            let sent = Instant::now();
            let renewed = timeout(self.lease_left(), self.update_lease(hold)).await;
            if matches!(renewed, Ok(Ok(_))) {
                failures = 0;
                next = sent + hold / 3;
            } else {
                failures += 1;
                next = Instant::now() + retry::delay(failures).min(hold / 10);
            }
        }
    }
}
