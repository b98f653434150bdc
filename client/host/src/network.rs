//! Connections in plaintext. TLS is not simulated.

use crate::{is_simulated, simulation};
use http::Uri;
use hyper_util::rt::TokioIo;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tonic::transport::{Channel, Endpoint, Error};
use tower::service_fn;

/// A stream of bytes in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The connections that arrive at a simulated port, each with its origin.
pub type Incoming = mpsc::UnboundedReceiver<(Box<dyn Duplex>, SocketAddr)>;

/// A port that accepts connections.
pub enum Listener {
    /// Of the operating system.
    Tcp(TcpListener),
    /// Of a simulation.
    Simulated(Incoming),
}

/// A connection that a [`Listener`] has accepted.
pub enum Accepted {
    /// Of the operating system.
    Tcp(TcpStream),
    /// Of a simulation.
    Simulated(Box<dyn Duplex>),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Listener {
        Listener::Tcp(listener)
    }
}

impl Listener {
    /// Listens in the simulation of this thread; None if there is none.
    pub fn simulated(address: SocketAddr) -> Option<Listener> {
        simulation().map(|simulation| Listener::Simulated(simulation.listen(address)))
    }

    /// Waits for a connection. Cancel safe.
    ///
    /// # Errors
    /// As [`TcpListener::accept`].
    pub async fn accept(&mut self) -> io::Result<(Accepted, SocketAddr)> {
        match self {
            Listener::Tcp(listener) => {
                listener.accept().await.map(|(stream, from)| (Accepted::Tcp(stream), from))
            }
            Listener::Simulated(incoming) => {
                let (stream, from) = incoming.recv().await.ok_or(io::ErrorKind::NotConnected)?;
                Ok((Accepted::Simulated(stream), from))
            }
        }
    }
}

/// Like [`Endpoint::connect`].
///
/// # Errors
/// When the endpoint cannot be reached.
pub async fn connect(endpoint: &Endpoint) -> Result<Channel, Error> {
    match is_simulated() {
        true => endpoint.connect_with_connector(service_fn(dial)).await,
        false => endpoint.connect().await,
    }
}

/// Like [`Endpoint::connect_lazy`].
pub fn connect_lazily(endpoint: &Endpoint) -> Channel {
    match is_simulated() {
        true => endpoint.connect_with_connector_lazy(service_fn(dial)),
        false => endpoint.connect_lazy(),
    }
}

async fn dial(uri: Uri) -> io::Result<TokioIo<Box<dyn Duplex>>> {
    let address = uri.authority().ok_or(io::ErrorKind::InvalidInput)?.as_str();
    let connecting = simulation().ok_or(io::ErrorKind::Unsupported)?.connect(address);
    connecting.await.map(TokioIo::new)
}
