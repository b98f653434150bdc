//! One side of a connection.

use super::{Packet, with};
use bytes::{Buf, Bytes};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A write waits while the other side has this much to read.
const WINDOW_BYTES: usize = 256 << 10;
const PACKET_BYTES_MAX: usize = 16 << 10;

pub(super) struct Socket {
    pub id: u64,
    pub side: usize,
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        with(|network| {
            let connection = network.connections.get_mut(&self.id).expect("it is open");
            let [own, other] =
                connection.sides.get_disjoint_mut([self.side, 1 - self.side]).expect("two sides");
            if own.is_reset {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            if own.received.is_empty() && !own.has_received_end {
                own.reader = Some(context.waker().clone());
                return Poll::Pending;
            }
            while let Some(bytes) = own.received.front_mut()
                && into.remaining() > 0
            {
                let length = bytes.len().min(into.remaining());
                into.put_slice(&bytes[..length]);
                bytes.advance(length);
                other.unread_bytes -= length;
                if bytes.is_empty() {
                    own.received.pop_front();
                }
            }
            other.writer.take().into_iter().for_each(Waker::wake);
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        with(|network| {
            let connection = network.connections.get_mut(&self.id).expect("it is open");
            let own = &mut connection.sides[self.side];
            if own.is_reset {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            if own.unread_bytes >= WINDOW_BYTES + network.links.bytes_in_flight(connection.processes) {
                own.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            let length =
                bytes.len().min(PACKET_BYTES_MAX).min(network.links.quantum_bytes().unwrap_or(usize::MAX));
            if length > 0 {
                own.unread_bytes += length;
                network.send(self.id, self.side, Packet::Data(Bytes::copy_from_slice(&bytes[..length])));
            }
            Poll::Ready(Ok(length))
        })
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        with(|network| network.send(self.id, self.side, Packet::End));
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        with(|network| {
            let connection = network.connections.get_mut(&self.id).expect("it is open");
            let own = &mut connection.sides[self.side];
            own.is_closed = true;
            if network.rules.without_power.contains(connection.processes[self.side]) {
                own.forget_packets();
            } else if !connection.sides[1 - self.side].is_closed {
                return network.send(self.id, self.side, Packet::End);
            }
            if connection.sides[1 - self.side].is_closed {
                network.connections.remove(&self.id);
            }
        });
    }
}
