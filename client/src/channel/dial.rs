//! Opens the stream below a channel.

use dtkv_credentials::connect::Connector;
use dtkv_host::network::{Duplex, connect_lazily_over, connect_over, open_within};
use dtkv_host::wire::{KeepAlive, PING_WAIT_MAX, Transfers, Wire};
use http::Uri;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint, Error};
use tower::{BoxError, ServiceExt};

const KEEP_ALIVE: KeepAlive = KeepAlive { interval: Duration::from_secs(2), timeout: Duration::from_secs(3) };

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
        connect_lazily_over(&self.configure(endpoint), move |uri| self.clone().open(uri))
    }

    pub async fn now(self, endpoint: Endpoint) -> Result<Channel, Error> {
        connect_over(&self.configure(endpoint), move |uri| self.clone().open(uri)).await
    }

    fn configure(&self, endpoint: Endpoint) -> Endpoint {
        let endpoint = endpoint
            .http2_keep_alive_interval(KEEP_ALIVE.interval)
            .keep_alive_timeout(PING_WAIT_MAX)
            .keep_alive_while_idle(true);
        // A plain socket has a timeout of its own, whose error shows that nothing was sent.
        match self.tls.is_some() || dtkv_host::is_simulated() {
            true => endpoint.connect_timeout(self.timeout),
            false => endpoint,
        }
    }

    async fn open(self, uri: Uri) -> Result<Wire<Box<dyn Duplex>>, BoxError> {
        let stream: Box<dyn Duplex> = match self.tls {
            Some(tls) => Box::new(tls.oneshot(uri).await?.into_inner()),
            None => open_within(uri, Some(self.timeout)).await?,
        };
        Ok(Wire::of_client(stream, KEEP_ALIVE, self.transfers))
    }
}
