//! An accepted connection, in TLS or plaintext.

use super::tracker::Registration;
use super::{ConnectionPermit, Origin};
use bytes::Bytes;
use dtkv_credentials::Socket;
use dtkv_host::network::Duplex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Sleep;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

const AHEAD_BYTES_MAX: usize = 4 << 10;

/// The bytes of a connection.
pub(super) trait Stream: Duplex {
    /// The TCP socket. A simulated stream has none.
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Stream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Stream for TlsStream<Socket> {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0.tcp())
    }
}

impl Stream for Box<dyn Duplex> {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

/// A connection that has completed its handshake.
pub struct Connection {
    pub(super) stream: Box<dyn Stream>,
    /// Bytes that were taken off the stream, and that the protocol has yet to read.
    pub(super) replay: Bytes,
    /// Whether the caller speaks HTTP/1, not HTTP/2.
    pub is_http1: bool,
    /// With TLS and HTTP/2, the node speaks first. The caller must then send this many bytes before the timer fires.
    pub(super) awaited: Option<(usize, Pin<Box<Sleep>>)>,
    pub(super) registration: Registration,
    /// Declared after the stream, so that the permit is released only after the stream is closed.
    pub(super) permit: ConnectionPermit,
}

impl Connection {
    /// Whether the connection was accepted beyond `connections_max`.
    pub fn is_late(&self) -> bool {
        self.permit.late.is_some()
    }

    /// Counts the written bytes, and aborts a blocked write if the node has closed the connection. Otherwise a caller
    /// that does not read could keep it open.
    fn after_write(
        &self,
        context: &Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.registration.origin.record_sent(bytes);
        }
        if written.is_pending() && self.registration.origin.is_cut(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        written
    }

    /// Reads ahead to detect a disconnect. HTTP/1 does not read while it answers, and so would miss that the caller has
    /// gone.
    fn read_ahead(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let mut bytes = [0; AHEAD_BYTES_MAX / 4];
        let mut ahead = ReadBuf::new(&mut bytes);
        if self.replay.len() < AHEAD_BYTES_MAX && self.poll_stream(context, &mut ahead)?.is_ready() {
            if ahead.filled().is_empty() {
                return self.registration.origin.presence.end_input();
            }
            self.replay = [&self.replay, ahead.filled()].concat().into();
            context.waker().wake_by_ref();
        }
        Ok(())
    }

    fn poll_stream(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        let Some((bytes, timer)) = &mut self.awaited else { return read };
        *bytes = bytes.saturating_sub(buffer.filled().len() - before);
        if *bytes == 0 {
            self.awaited = None;
        } else if read.is_pending() && timer.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl Connected for Connection {
    type ConnectInfo = Arc<Origin>;

    fn connect_info(&self) -> Arc<Origin> {
        self.registration.origin.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.registration.origin.is_cut(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if self.replay.is_empty() {
            return self.poll_stream(context, buffer);
        }
        let length = self.replay.len().min(buffer.remaining());
        buffer.put_slice(&self.replay.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // While HTTP/1 sends a stream, it may never read.
        if self.is_http1 && self.registration.origin.is_cut(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let presence = &self.registration.origin.presence;
        self.stream.tcp().map_or(Ok(()), |socket| presence.adjust(socket, context))?;
        if self.is_http1 {
            self.read_ahead(context)?;
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
