//! Serves the peer port while the node starts, but only for probes.
//!
//! A starting node waits for the hellos of its peers, and they accept it once it answers at its address. That answer
//! distinguishes it from a clone that advertises the same address. All other streams wait until the node serves.

use crate::transport::{Shared, Transport};
use dtkv_host::network::Listener;
use tokio::task::JoinSet;
use tonic::Status;

/// A peer port that answers probes. Dropping it closes the port.
#[derive(Debug)]
pub struct EarlyPort {
    transport: Transport,
    server: JoinSet<Result<(), tonic::transport::Error>>,
}

impl Transport {
    /// Begins to answer probes on the peer port.
    pub fn answer_probes(&self, listener: impl Into<Listener>) -> EarlyPort {
        let transport = self.clone();
        let listener = listener.into();
        let mut server = JoinSet::new();
        server.spawn(async move { transport.run_server(listener).await });
        EarlyPort { transport: self.clone(), server }
    }
}

impl EarlyPort {
    /// Like [`Transport::serve`].
    ///
    /// # Errors
    /// When the listener fails.
    ///
    /// # Panics
    /// When the server has panicked.
    pub async fn serve(mut self) -> Result<(), tonic::transport::Error> {
        self.transport.0.serving.cancel();
        match self.server.join_next().await {
            Some(Ok(served)) => served,
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            _ => Ok(()),
        }
    }
}

impl Shared {
    /// Waits until the node serves.
    pub(in crate::transport) async fn until_serving(&self) -> Result<(), Status> {
        let serving = self.stop.run_until_cancelled(self.serving.cancelled()).await;
        serving.ok_or_else(|| Status::unavailable("the node is stopping"))
    }

    /// Fails until the id of this run is known. Without it, peers could mistake this process for another one.
    pub(in crate::transport) fn check_run_known(&self) -> Result<(), Status> {
        let is_known = self.serving.is_cancelled() || self.disks.stamp().is_some();
        if is_known { Ok(()) } else { Err(Status::unavailable("the node is starting")) }
    }
}
