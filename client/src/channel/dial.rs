//! Opens the TCP or TLS stream under a gRPC channel.

use dtkv_credentials::connect::Connector;
use dtkv_host::network::{Duplex, connect_lazily_over, connect_over, open_within, resolve_ahead};
use dtkv_host::wire::{KeepAlive, PING_WAIT_MAX, Transfers, Wire};
use http::Uri;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint, Error};
use tower::{BoxError, ServiceExt};

const KEEP_ALIVE: KeepAlive = KeepAlive { interval: Duration::from_secs(2), timeout: Duration::from_secs(3) };
/// A lookup has its own timeout, because a resolver takes 5 s for each silent name server. Callers leave at their deadline.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// An attempt that ends this long after its timeout has been suspended, or has waited for a lookup.
const SUSPENDED_AFTER: Duration = Duration::from_millis(100);

/// How to connect to one node.
#[derive(Clone)]
pub(super) struct Dial {
    /// `None` for plaintext.
    pub tls: Option<Connector>,
    pub timeout: Duration,
    pub transfers: Transfers,
}

impl Dial {
    /// A channel that connects with its first request, and again after a failure.
    pub fn lazily(self, endpoint: Endpoint) -> Channel {
        connect_lazily_over(&with_keep_alive(endpoint), move |uri| self.clone().open_fresh(uri))
    }

    pub async fn now(self, endpoint: Endpoint) -> Result<Channel, Error> {
        connect_over(&with_keep_alive(endpoint), move |uri| self.clone().open(uri)).await
    }

    /// Opens a stream, and starts again if the attempt was suspended. A channel suspends its attempt to connect when
    /// the caller gives up, and the next call inherits it, however much later. That call would fail with an old error
    /// or an expired timeout, although the node is back.
    async fn open_fresh(self, uri: Uri) -> Result<Wire<Box<dyn Duplex>>, BoxError> {
        let began = Instant::now();
        let opened = self.clone().open(uri.clone()).await;
        if began.elapsed() < self.timeout + SUSPENDED_AFTER {
            return opened;
        }
        drop(opened);
        self.open(uri).await
    }

    async fn open(self, uri: Uri) -> Result<Wire<Box<dyn Duplex>>, BoxError> {
        if let Some(address) = uri.authority() {
            resolve_ahead(address.as_str(), LOOKUP_TIMEOUT).await?;
        }
        let stream: Box<dyn Duplex> = match self.tls {
            Some(tls) => Box::new(timeout(self.timeout, tls.oneshot(uri)).await??.into_inner()),
            None if dtkv_host::is_simulated() => timeout(self.timeout, open_within(uri, None)).await??,
            None => open_within(uri, Some(self.timeout)).await?,
        };
        Ok(Wire::of_client(stream, KEEP_ALIVE, self.transfers))
    }
}

fn with_keep_alive(endpoint: Endpoint) -> Endpoint {
    endpoint
        .http2_keep_alive_interval(KEEP_ALIVE.interval)
        .keep_alive_timeout(PING_WAIT_MAX)
        .keep_alive_while_idle(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpSocket;

    #[tokio::test]
    async fn a_suspended_attempt_does_not_fail_a_later_call() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let uri = format!("http://{}", socket.local_addr().unwrap()).parse().unwrap();
        let dial = Dial { tls: None, timeout: Duration::from_secs(1), transfers: Transfers::default() };
        let mut attempt = Box::pin(dial.clone().open_fresh(uri));
        assert!(futures::FutureExt::now_or_never(&mut attempt).is_none());

        // The socket is real, so the clock must run again while the attempt waits for it.
        tokio::time::pause();
        tokio::time::advance(dial.timeout + SUSPENDED_AFTER).await;
        tokio::time::resume();
        let _listener = socket.listen(1).unwrap();
        attempt.await.unwrap();
    }
}
