//! Reverse tunnels: connections to a peer that this node cannot dial, but that can dial this node.
//!
//! The node requests a tunnel on the control stream that the peer has opened. The peer dials, and the bytes of that
//! call carry an ordinary connection in the opposite direction. So lanes and snapshots work unchanged. The outer
//! connection authenticates both nodes, and the inner one may speak only for the node that the peer has dialled.

use super::dial::{DialError, Dialled, connect_in_tunnel, describe, dial};
use super::peer_stream::renewal::AGE_MAX;
use super::queue::Outbound;
use super::server::Caller;
use super::wire::Wire;
use super::{Peer, Shared};
use crate::accept::Origin;
use crate::tls::PortKind;
use bytes::BytesMut;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, WriteHalf};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

const CHUNK_BYTES_MAX: usize = 64 << 10;

/// The bytes that leave through a tunnel.
pub(super) type Chunks = BoxStream<'static, pb::TunnelChunk>;

/// The state for requesting tunnels from one peer.
#[derive(Debug, Default)]
pub(super) struct Tunnels {
    control: Mutex<Option<TunnelRequester>>,
    /// The pending requests, oldest first.
    wanted: Mutex<VecDeque<oneshot::Sender<DuplexStream>>>,
}

/// The channel on which to request a tunnel: the newest control stream that the peer has opened.
#[derive(Clone, Debug)]
pub(super) struct TunnelRequester {
    pub answers: Arc<Outbound>,
    pub closed: CancellationToken,
}

impl Tunnels {
    pub fn set_requester(&self, tunnel_requester: TunnelRequester) {
        *self.control.lock() = Some(tunnel_requester);
    }
}

impl Shared {
    /// Opens a connection for a snapshot. A firewall may stop new connections while the lanes keep theirs.
    pub(super) async fn dial_or_tunnel(&self, peer: &Peer, address: &str) -> Result<Dialled, DialError> {
        let time_limit = self.options.effective_connect_timeout();
        let direct = || dial(&self.options, peer.node, address, time_limit);
        let Some(tunnel_requester) = self.tunnel_requester(peer.node) else { return direct().await };
        if !peer.control.is_tunnelled() {
            match direct().await {
                Err(obstacle) if obstacle.is_network_error => {}
                dialled => return dialled,
            }
        }
        let tunnelled =
            tokio::time::timeout(2 * time_limit, self.dial_through(peer, &tunnel_requester)).await;
        tunnelled.unwrap_or_else(|_| Err("it cannot be dialled, and has opened no tunnel".to_owned().into()))
    }

    /// The channel for tunnel requests, if the peer supports tunnels and was heard recently.
    pub(super) fn tunnel_requester(&self, node: NodeId) -> Option<TunnelRequester> {
        let peer = self.peer(node)?;
        let silence_max = self.options.ping_interval * self.options.silent_pings_max;
        let tunnel_requester = peer.tunnels.control.lock().clone()?;
        if tunnel_requester.closed.is_cancelled() || peer.last_contact()? > silence_max {
            return None;
        }
        Some(tunnel_requester)
    }

    /// Opens a new connection to the peer, in a tunnel. The caller must limit the time.
    pub(super) async fn dial_through(
        &self,
        peer: &Peer,
        tunnel_requester: &TunnelRequester,
    ) -> Result<Dialled, DialError> {
        let (sender, tunnel) = oneshot::channel();
        {
            let mut wanted = peer.tunnels.wanted.lock();
            wanted.retain(|earlier| !earlier.is_closed());
            wanted.push_back(sender);
        }
        let request = pb::Message { body: Some(Body::TunnelRequest(true)), ..pb::Message::default() };
        let gone = || DialError::from("it has closed its own connection".to_owned());
        tunnel_requester.answers.push(request).map_err(|_| gone())?;
        let tunnel = tunnel_requester.closed.run_until_cancelled(tunnel).await;
        connect_in_tunnel(&self.options, tunnel.and_then(Result::ok).ok_or_else(gone)?).await
    }

    /// Takes a tunnel from a peer whose hello was admitted.
    pub(super) fn accept_tunnel(
        &self,
        from: NodeId,
        arriving: Streaming<pb::TunnelChunk>,
    ) -> Result<Chunks, Status> {
        let is_waiting = |request: &oneshot::Sender<_>| !request.is_closed();
        let request = self.peer(from).and_then(|peer| {
            let mut wanted = peer.tunnels.wanted.lock();
            std::iter::from_fn(|| wanted.pop_front()).find(is_waiting)
        });
        let (inner, leaving, inlet) = self.new_tunnel();
        request
            .and_then(|request| request.send(inner).ok())
            .ok_or_else(|| Status::failed_precondition("this node is not waiting for a tunnel"))?;
        self.spawn(fill(inlet, arriving, self.stop.clone().cancelled_owned()));
        Ok(leaving.boxed())
    }

    /// Opens a tunnel that a peer has requested, and serves the connection in it like one of the peer port.
    pub(super) async fn open_tunnel(self: Arc<Self>, to: NodeId) -> Result<(), DialError> {
        let address = self.book.peer_address(to).ok_or_else(|| "its address is not known".to_owned())?;
        let mut certificates = self.options.entrance.tls.changes();
        let time_limit = self.options.effective_connect_timeout();
        let Dialled { mut client, is_tls, .. } = dial(&self.options, to, &address, time_limit).await?;
        let (inner, leaving, inlet) = self.new_tunnel();
        let first = pb::TunnelChunk {
            hello: Some(self.introduction(&self.identity(), to, pb::Lane::Control)),
            ..Default::default()
        };
        let arriving = client.tunnel(stream::iter([first]).chain(leaving)).await.map_err(|s| describe(&s))?;
        let origin = Arc::new(Origin::new(PortKind::Peer, Ipv4Addr::UNSPECIFIED.into(), is_tls, None));
        let caller = Caller { origin, meter: Arc::default(), dialled: Some(to) };
        let wire = Wire::new(Box::new(inner), caller.meter.clone(), self.options.keep_alive_interval, caller);
        let port = self.tunnel_port.lock().clone();
        port.and_then(|port| port.unbounded_send(wire).ok())
            .ok_or_else(|| "the peer port is closed".to_owned())?;
        // As on a lane, the peer's certificate is checked again from time to time.
        let renewal = async { drop(tokio::time::timeout(AGE_MAX, certificates.changed()).await) };
        fill(inlet, arriving.into_inner(), renewal).await;
        Ok(())
    }

    /// The inner connection, the bytes that are written to it, and the inlet for those that it reads.
    fn new_tunnel(
        &self,
    ) -> (DuplexStream, impl Stream<Item = pb::TunnelChunk> + Send + use<>, WriteHalf<DuplexStream>) {
        let (inner, outer) = tokio::io::duplex(CHUNK_BYTES_MAX);
        let (outlet, inlet) = tokio::io::split(outer);
        let leaving = stream::unfold((outlet, BytesMut::new()), async |(mut outlet, mut buffer)| {
            buffer.reserve(CHUNK_BYTES_MAX / 4);
            outlet.read_buf(&mut buffer).await.ok().filter(|bytes| *bytes > 0)?;
            Some((pb::TunnelChunk { hello: None, bytes: buffer.split().freeze() }, (outlet, buffer)))
        });
        (inner, leaving.take_until(self.stop.clone().cancelled_owned()), inlet)
    }
}

/// Passes the arriving bytes to the inner connection, and closes that when they end, or at `end`.
async fn fill(
    mut inlet: WriteHalf<DuplexStream>,
    mut arriving: Streaming<pb::TunnelChunk>,
    end: impl Future<Output = ()>,
) {
    let pass = async {
        while let Ok(Some(chunk)) = arriving.message().await
            && inlet.write_all(&chunk.bytes).await.is_ok()
        {}
    };
    tokio::select! {
        () = pass => {}
        () = end => {}
    }
    drop(inlet.shutdown().await);
}
