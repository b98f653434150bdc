//! Replaces the connection of a link, make-before-break, so that no call loses its answer. This happens when the
//! certificate has changed, or to leave a tunnel.

use super::{Basis, Link, Opened};
use crate::tls::Loaded;
use crate::transport::Shared;
use crate::transport::call::{Pending, unreachable};
use crate::transport::queue::Outbound;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A connection is replaced at this age as well, so that the peer's certificate is checked again.
pub const AGE_MAX: Duration = Duration::from_secs(3_600);
/// How often a link that has fallen back to plaintext tries TLS again.
const PLAINTEXT_AGE_MAX: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How often an old connection checks whether any call still waits on it.
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);

/// A guard that closes the stream of an attempt that has failed or was cancelled.
struct Attempt(Option<Arc<Outbound>>);

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.iter().for_each(|outbound| outbound.close());
    }
}

impl Link {
    /// Waits until the connection is due to be replaced, and opens the next one.
    pub(super) async fn successor(
        &self,
        shared: &Arc<Shared>,
        basis: &Basis,
        is_tls: bool,
        is_tunnel: bool,
        certificates: &mut watch::Receiver<Option<Arc<Loaded>>>,
    ) -> Opened {
        let age_max = if is_tls { AGE_MAX } else { PLAINTEXT_AGE_MAX };
        if is_tunnel {
            sleep(RETRY_DELAY).await;
        } else {
            while timeout(age_max, certificates.changed()).await.is_err() && certificates.borrow().is_none() {
            }
        }
        loop {
            let outbound = Outbound::new(self.queue_limits, self.metrics.clone());
            let mut attempt = Attempt(Some(outbound.clone()));
            match self.connect(shared, basis, outbound, None).await {
                Ok(next) => {
                    attempt.0 = None;
                    return next;
                }
                Err(obstacle) if shared.log_limit.allows(self.peer) => {
                    tracing::warn!(peer = %self.peer, "keeping the old connection: {}", obstacle.text);
                }
                Err(_) => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Sends new messages on `next`. Sessions never end by themselves, so they fail, and Raft opens new ones.
    pub(super) fn switch(self: &Arc<Self>, shared: &Shared, old: Opened, next: &Opened) {
        next.outbound.open();
        let first_new = {
            let mut state = self.state.lock();
            state.outbound = next.outbound.clone();
            state.meter = next.meter.clone();
            state.undialled = None;
            state.next_call
        };
        self.fail_calls(|id, pending| id < first_new && matches!(pending, Pending::Session(_)));
        let link = self.clone();
        let stop = shared.stop.clone();
        let mut old = old;
        shared.spawn(async move {
            stop.run_until_cancelled(link.drain(&mut old, first_new)).await;
            old.outbound.close();
            link.fail_calls(|id, _| id < first_new);
        });
    }

    /// Receives the answers to earlier calls on the old connection. Their timeouts, or the keep-alive of a silent
    /// connection, bound the wait.
    async fn drain(&self, old: &mut Opened, first_new: u64) {
        loop {
            match timeout(DRAIN_INTERVAL, old.answers.message()).await {
                Ok(Ok(Some(batch))) => self.dispatch(batch.messages),
                Err(_) if self.state.lock().pending.keys().any(|id| *id < first_new) => {}
                _ => return,
            }
        }
    }

    fn fail_calls(&self, is_old: impl Fn(u64, &Pending) -> bool) {
        let old: Vec<_> = self.state.lock().pending.extract_if(|id, pending| is_old(*id, pending)).collect();
        let failure = unreachable(self.peer, "the connection was replaced").unknown();
        old.into_iter().for_each(|(_, waiting)| waiting.fail(failure.clone()));
    }
}
