//! Make-before-break replacement of connections when the credentials change. The new connection opens first, and the
//! old one closes after its last answer.

use super::{Address, Channels, OpenConnection};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A connection is replaced at this age as well, so that the node's certificate is checked again.
const AGE_MAX: Duration = Duration::from_secs(3_600);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl Channels {
    /// Reloads the credentials and replaces outdated connections at this interval. Returns at once if the credentials
    /// cannot change.
    pub async fn keep_renewing(&self, interval: Duration) {
        let mut warned = None::<Instant>;
        while self.settings.keyring.can_change() {
            sleep(interval).await;
            let keyring = self.settings.keyring.clone();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || keyring.reload()).await
                && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
            {
                warned = Some(Instant::now());
                tracing::warn!("keeping the previous credentials: {}", error.message());
            }
            join_all(self.outdated().into_iter().map(|address| self.renew(address))).await;
        }
    }

    fn outdated(&self) -> Vec<Address> {
        let current = self.settings.keyring.current();
        let is_outdated = |open: &OpenConnection| {
            !Arc::ptr_eq(&open.credentials, &current) || open.since.elapsed() >= AGE_MAX
        };
        self.open
            .lock()
            .iter()
            .filter(|(_, open)| is_outdated(open))
            .map(|(address, _)| address.clone())
            .collect()
    }

    /// Replaces one connection. If the node does not accept a new one, the old one stays until the next round.
    async fn renew(&self, address: Address) {
        let Ok(endpoint) = self.endpoint(&address) else { return };
        let transfers = self.open.lock().get(&address).map(|old| old.transfers.clone()).unwrap_or_default();
        let connected = self.dial(self.connector(&address), transfers.clone()).now(endpoint).await;
        if let Ok(channel) = connected {
            self.replace(address, self.opened(channel, transfers));
        }
    }
}
