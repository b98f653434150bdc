//! Plaintext connections, over TCP or a simulated network. TLS is not simulated.

mod resolver;

pub use resolver::Resolver;

use crate::{is_simulated, simulation};
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tonic::transport::{Channel, Endpoint, Error};
use tower::{BoxError, ServiceExt, service_fn};

/// A stream of bytes in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The connections that arrive at a simulated port, each with its origin.
pub type Incoming = mpsc::UnboundedReceiver<(Box<dyn Duplex>, SocketAddr)>;

/// A port that accepts connections.
pub enum Listener {
    /// A TCP port of the operating system.
    Tcp(TcpListener),
    /// A port in a simulation.
    Simulated(Incoming),
}

/// A connection that a [`Listener`] has accepted.
pub enum Accepted {
    /// A TCP connection of the operating system.
    Tcp(TcpStream),
    /// A connection in a simulation.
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
    if is_simulated() {
        endpoint.connect_with_connector(service_fn(dial)).await
    } else {
        endpoint.connect().await
    }
}

/// Like [`Endpoint::connect`], over the stream that `open` returns.
///
/// # Errors
/// When `open` fails.
pub async fn connect_over<S, F>(
    endpoint: &Endpoint,
    mut open: impl FnMut(Uri) -> F + Send + 'static,
) -> Result<Channel, Error>
where
    S: Duplex + 'static,
    F: Future<Output = Result<S, BoxError>> + Send + 'static,
{
    let connector = service_fn(move |uri| {
        let opening = open(uri);
        async move { opening.await.map(TokioIo::new) }
    });
    endpoint.connect_with_connector(connector).await
}

/// Like [`Endpoint::connect_lazy`], over the streams that `open` returns.
pub fn connect_lazily_over<S, F>(
    endpoint: &Endpoint,
    mut open: impl FnMut(Uri) -> F + Send + 'static,
) -> Channel
where
    S: Duplex + 'static,
    F: Future<Output = Result<S, BoxError>> + Send + 'static,
{
    endpoint.connect_with_connector_lazy(service_fn(move |uri| {
        let opening = open(uri);
        async move { opening.await.map(TokioIo::new) }
    }))
}

/// Opens a connection with `TCP_NODELAY`.
///
/// # Errors
/// When the address cannot be reached.
pub async fn open(uri: Uri) -> Result<Box<dyn Duplex>, BoxError> {
    open_within(uri, None).await
}

/// Like [`open`]. The addresses of a name share the timeout; a simulation ignores it.
///
/// # Errors
/// When the address cannot be reached in time.
pub async fn open_within(uri: Uri, timeout: Option<Duration>) -> Result<Box<dyn Duplex>, BoxError> {
    if is_simulated() {
        return Ok(dial(uri).await?.into_inner());
    }
    Ok(Box::new(open_tcp(uri, timeout).await?))
}

/// Like [`open_within`], but never simulated.
///
/// # Errors
/// When the address cannot be reached in time.
pub async fn open_tcp(uri: Uri, timeout: Option<Duration>) -> Result<TcpStream, BoxError> {
    let mut tcp = HttpConnector::new_with_resolver(service_fn(resolve));
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(timeout);
    Ok(tcp.oneshot(uri).await?.into_inner())
}

/// Waits until the host of `host:port` has known addresses, so that the lookup does not count against the timeout of
/// the connection that follows. A lookup goes on after the timeout, and later calls get its answer.
///
/// # Errors
/// When the name has no known address, and its lookup fails or takes longer.
pub async fn resolve_ahead(address: &str, timeout: Duration) -> io::Result<()> {
    let Some((name, resolver)) = name_in(address).zip(Resolver::current()) else { return Ok(()) };
    let Ok(resolved) = tokio::time::timeout(timeout, resolver.resolve(name)).await else {
        let text =
            format!("the DNS lookup of {name} has had no answer within {timeout:?}; check the name servers");
        return Err(io::Error::new(io::ErrorKind::TimedOut, text));
    };
    resolved.map(drop)
}

/// Resolves the host of `host:port` again, in the background.
pub fn refresh_lookup(address: &str) {
    if let Some((name, resolver)) = name_in(address).zip(Resolver::current()) {
        // At the limit of lookups, the next connection reports the error.
        drop(resolver.refresh(name));
    }
}

/// Why the last lookup of the host of `host:port` has failed or was slow; None if DNS works or is not needed.
pub fn lookup_problem(address: &str) -> Option<String> {
    let name = name_in(address)?;
    Resolver::current()?.problem(name)
}

/// The host, unless it is an IP address.
fn name_in(address: &str) -> Option<&str> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let is_ip = address.starts_with('[') || host.parse::<IpAddr>().is_ok();
    (!is_ip).then_some(host)
}

/// Resolves a name, and shuffles its addresses, so that a node that accepts connections and then hangs does not get all
/// of them.
async fn resolve(name: Name) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    let mut addresses = resolver::SYSTEM.resolve(name.as_str()).await?;
    shuffle(&mut addresses);
    Ok(addresses.into_iter())
}

/// Shuffles addresses, but keeps the address family that the system prefers in front.
fn shuffle(addresses: &mut [SocketAddr]) {
    let prefers_ipv4 = addresses.first().is_some_and(SocketAddr::is_ipv4);
    let random = RandomState::new();
    addresses.sort_by_key(|address| (address.is_ipv4() != prefers_ipv4, random.hash_one(address)));
}

async fn dial(uri: Uri) -> io::Result<TokioIo<Box<dyn Duplex>>> {
    let address = uri.authority().ok_or(io::ErrorKind::InvalidInput)?.as_str();
    let address = match name_in(address).zip(Resolver::current()) {
        Some((name, resolver)) => {
            let host = resolver.resolve(name).await?[0].ip();
            SocketAddr::new(host, uri.port_u16().unwrap_or_default()).to_string()
        }
        None => address.to_owned(),
    };
    let connecting = simulation().ok_or(io::ErrorKind::Unsupported)?.connect(&address);
    connecting.await.map(TokioIo::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn only_names_need_a_lookup() {
        let names = ["n1.kv:1", "n1", "127.0.0.1:1", "[::1]:1"].map(name_in);
        assert_eq!(names, [Some("n1.kv"), Some("n1"), None, None]);
    }

    #[test]
    fn every_address_of_the_preferred_family_comes_first_at_times() {
        let all = ["127.0.0.1:1", "[::1]:1", "127.0.0.2:1"].map(|text| text.parse::<SocketAddr>().unwrap());
        let first = |_| {
            let mut addresses = all;
            shuffle(&mut addresses);
            addresses[0]
        };
        assert_eq!(BTreeSet::from_iter((0..100).map(first)), BTreeSet::from([all[0], all[2]]));
    }
}
