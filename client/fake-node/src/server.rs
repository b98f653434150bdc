//! The gRPC server of a node, which a test can stop with all its connections.

use crate::network::Port;
use crate::node::Service;
use dtkv_checker::ports::free_address;
use dtkv_contract::v1::admin_server::AdminServer;
use dtkv_contract::v1::kv_server::KvServer;
use futures::Stream;
use futures::future::{Either, pending};
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::service::InterceptorLayer;
use tonic::transport::server::{Connected, TcpIncoming};
use tower::util::{MapFutureLayer, MapResponseLayer};

/// The owner of a node's connections.
pub enum Server {
    Tcp(tokio::runtime::Runtime),
    InMemory(tokio::task::JoinHandle<()>),
}

impl Server {
    pub fn stop(self) {
        match self {
            Server::Tcp(runtime) => runtime.shutdown_background(),
            Server::InMemory(relay) => relay.abort(),
        }
    }
}

impl Service {
    /// Serves on a runtime of its own.
    pub fn serve_tcp(self, port: u16) -> (SocketAddr, Server) {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let port = if port == 0 { free_address().port() } else { port };
        let listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            self.serve(TcpIncoming::from(listener).with_nodelay(Some(true))).await;
        });
        (address, Server::Tcp(runtime))
    }

    /// Serves on the runtime of the caller.
    pub fn serve_in_memory(self, port: u16) -> (SocketAddr, Server) {
        let port = Port::bind(port);
        let (connections, incoming) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(self.serve(UnboundedReceiverStream::new(incoming)));
        (port.address, Server::InMemory(tokio::spawn(port.relay(connections))))
    }

    async fn serve<S>(self, incoming: impl Stream<Item = io::Result<S>>)
    where
        S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    {
        let kv = KvServer::new(self.clone()).max_decoding_message_size(8 << 20);
        let asked = self.0.clone();
        let answering = self.0.clone();
        let node = self.0.clone();
        let mut server = tonic::transport::Server::builder()
            .layer(MapFutureLayer::new(move |answer| match node.settings.lock().answers_only_pings {
                true => Either::Left(pending()),
                false => Either::Right(answer),
            }))
            .layer(InterceptorLayer::new(move |request| {
                asked.record_timeout(&request);
                asked.check_cluster(request)
            }))
            .layer(MapResponseLayer::new(move |response| answering.name_cluster(response)));
        let router = server.add_service(kv).add_service(AdminServer::new(self));
        router.serve_with_incoming(incoming).await.unwrap();
    }
}
