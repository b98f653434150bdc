//! The ports of a node. They are bound before its replicas start, so that an address in use is reported at once.

use super::NodeError;
use dtkv_host::network::Listener;
use dtkv_node_base::config::Config;
use dtkv_node_net::accept::{AcceptLimits, AcceptMetrics, Entrance, Port};
use dtkv_node_net::tls::PortKind;
use dtkv_node_net::transport::{EarlyPort, Transport};
use prometheus::{IntCounter, IntGauge, Registry};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// The ports of a node. Those for clients are reserved first, and listen when the replicas have been started.
pub(super) struct Listeners<Client = Listener> {
    pub peer: EarlyPort,
    pub client: Client,
    pub external: Option<Client>,
    pub http: Port,
}

impl Listeners<Reserved> {
    pub async fn bind(
        config: &Config,
        transport: &Transport,
        http_max: u32,
        entrance: Arc<Entrance>,
        registry: &Registry,
    ) -> Result<Self, NodeError> {
        let listen = &config.listen;
        let limits = AcceptLimits {
            connections_max: http_max,
            late_max: 0,
            handshakes_max: http_max,
            handshake_timeout: Duration::from_millis(config.limits.handshake_timeout_ms),
        };
        Ok(Listeners {
            peer: transport.answer_probes(bind("listen.peer", listen.peer).await?),
            client: Reserved::bind("listen.client", listen.client)?,
            external: listen
                .external
                .map(|address| Reserved::bind("listen.external", address))
                .transpose()?,
            http: Port::new(
                bind("listen.http", listen.http).await?,
                PortKind::Http,
                entrance,
                limits,
                http_metrics(registry)?,
            ),
        })
    }

    pub fn listen(self) -> Result<Listeners, NodeError> {
        Ok(Listeners {
            peer: self.peer,
            client: self.client.listen()?,
            external: self.external.map(Reserved::listen).transpose()?,
            http: self.http,
        })
    }
}

/// A port that is bound but refuses connections, so that clients try another node while this one starts.
pub(super) struct Reserved {
    setting: &'static str,
    address: SocketAddr,
    /// The bound socket. `None` in a simulation.
    socket: Option<TcpSocket>,
}

impl Reserved {
    fn bind(setting: &'static str, address: SocketAddr) -> Result<Reserved, NodeError> {
        if dtkv_host::is_simulated() {
            return Ok(Reserved { setting, address, socket: None });
        }
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let bound = socket.and_then(|socket| {
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            Ok(socket)
        });
        let socket = bound.map_err(|cause| NodeError::Bind { setting, address, cause })?;
        Ok(Reserved { setting, address, socket: Some(socket) })
    }

    fn listen(self) -> Result<Listener, NodeError> {
        let Reserved { setting, address, socket } = self;
        let listener = match socket {
            Some(socket) => socket.listen(BACKLOG).map(Listener::Tcp),
            None => Listener::simulated(address).ok_or_else(|| std::io::ErrorKind::Unsupported.into()),
        };
        listener.map_err(|cause| NodeError::Bind { setting, address, cause })
    }
}

async fn bind(setting: &'static str, address: SocketAddr) -> Result<Listener, NodeError> {
    if let Some(listener) = Listener::simulated(address) {
        return Ok(listener);
    }
    TcpListener::bind(address).await.map(Listener::Tcp).map_err(|cause| NodeError::Bind {
        setting,
        address,
        cause,
    })
}

fn http_metrics(registry: &Registry) -> Result<AcceptMetrics, prometheus::Error> {
    let open = IntGauge::new("dtkv_http_connections", "Open connections to the HTTP port.")?;
    let refused = IntCounter::new(
        "dtkv_http_connections_refused_total",
        "Connections to the HTTP port that were closed because there were too many or no request arrived in time.",
    )?;
    registry.register(Box::new(open.clone()))?;
    registry.register(Box::new(refused.clone()))?;
    Ok(AcceptMetrics { open, refused })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn a_port_for_clients_is_taken_at_once_but_refuses_until_the_node_serves() {
        let address = dtkv_checker::ports::free_address();
        let reserved = Reserved::bind("listen.client", address).unwrap();
        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        let listener = reserved.listen().unwrap();
        TcpStream::connect(address).await.unwrap();
        let Err(taken) = Reserved::bind("listen.client", address) else {
            panic!("{address} was bound twice")
        };
        assert!(taken.to_string().contains("listen.client"), "{taken}");
        drop(listener);
    }
}
