//! Detects that a caller has disconnected while its request is open: by the end of its input, or by TCP keep-alive
//! probes.

use dtkv_node_base::counter::Subtract;
use futures::task::AtomicWaker;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::Context;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBES_MAX: u32 = 4;

/// The disconnect detection of one connection, shared by its open requests.
#[derive(Debug, Default)]
pub struct Presence {
    ends_with_input: AtomicBool,
    input_end: CancellationToken,
    /// Number of requests that want probes.
    probing: AtomicU32,
    /// Whether TCP keep-alive is on for the socket.
    is_probed: AtomicBool,
    connection: AtomicWaker,
}

/// See [`Presence::probe`].
pub struct Probing<'a>(&'a Presence);

impl Presence {
    /// For HTTP/1: sets whether the end of the input closes the connection at once. A caller that has disconnected
    /// looks the same as one that has only half-closed.
    pub fn set_ends_with_input(&self, ends: bool) {
        self.ends_with_input.store(ends, Ordering::Relaxed);
    }

    /// For HTTP/1: waits for the end of the input.
    pub async fn input_ended(&self) {
        self.input_end.cancelled().await;
    }

    pub(super) fn end_input(&self) -> io::Result<()> {
        self.input_end.cancel();
        if self.ends_with_input.load(Ordering::Relaxed) {
            Err(io::ErrorKind::UnexpectedEof.into())
        } else {
            Ok(())
        }
    }

    /// Until the result is dropped, the connection fails when the caller's machine has been silent for 5 s.
    pub fn probe(&self) -> Probing<'_> {
        self.probing.fetch_add(1, Ordering::Relaxed);
        self.connection.wake();
        Probing(self)
    }

    /// Turns TCP keep-alive on or off as the requests need it. To be called whenever the connection is flushed, which
    /// both protocols do each time they are woken.
    pub(super) fn adjust(&self, socket: &TcpStream, context: &Context<'_>) -> io::Result<()> {
        self.connection.register(context.waker());
        let socket = SockRef::from(socket);
        let is_wanted = self.probing.load(Ordering::Relaxed) > 0;
        if self.is_probed.swap(is_wanted, Ordering::Relaxed) == is_wanted {
            return Ok(());
        }
        // TCP sends no keep-alive probes while data, such as an HTTP/2 ping, is unacknowledged. The user timeout covers
        // that case.
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(is_wanted.then(|| PROBE_INTERVAL * (PROBES_MAX + 1)))?;
        let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL);
        if is_wanted {
            socket.set_tcp_keepalive(&probes.with_retries(PROBES_MAX))
        } else {
            socket.set_keepalive(false)
        }
    }
}

impl Drop for Probing<'_> {
    fn drop(&mut self) {
        self.0.probing.subtract(1, Ordering::Relaxed);
        self.0.connection.wake();
    }
}
