//! Options of the transport.

use super::queue::QueueLimits;
use crate::accept::{AcceptLimits, Entrance};
use dtkv_node_base::config::Config;
use dtkv_node_base::peer_v1::Lane;
use dtkv_node_base::supervisor::Supervisor;
use std::sync::Arc;
use std::time::Duration;

/// Limits and intervals of the transport.
#[derive(Clone, Debug)]
pub struct TransportOptions {
    /// Time between two checks of each lane. A quiet lane gets a ping.
    pub ping_interval: Duration,
    /// A peer is lost after this many ping intervals of silence.
    pub silent_pings_max: u32,
    /// Timeout for a connection and its hello.
    pub connect_timeout: Duration,
    /// Timeout for an answer, unless the caller sets another one.
    pub call_timeout: Duration,
    /// Longest pause between two attempts to connect.
    pub reconnect_delay_max: Duration,
    /// How long a peer must be absent before a process that does not answer at its address replaces it. Nodes that
    /// are started together with their clones get this head start.
    pub move_delay: Duration,
    /// How long a peer must be absent before its duplicate replaces it. A reboot takes less.
    pub takeover_delay: Duration,
    /// A batch is sent as one gRPC message when it has this size.
    pub batch_bytes_max: usize,
    /// A batch is also sent when it contains this many messages.
    pub batch_messages_max: usize,
    /// Maximum bytes queued for one stream.
    pub queue_bytes_max: usize,
    /// Maximum bytes of append requests in flight to one peer.
    pub append_bytes_max: usize,
    /// Maximum append requests of one group in flight to one peer.
    pub session_requests_max: usize,
    /// Maximum bytes of these requests.
    pub session_bytes_max: usize,
    /// Maximum size of a gRPC message.
    pub message_bytes_max: usize,
    /// Rate limit for all outgoing snapshots together; 0: no limit.
    pub snapshot_bytes_per_second: u64,
    /// Maximum snapshots received at the same time. Others are refused and retried.
    pub snapshots_incoming_max: usize,
    /// Maximum snapshots sent at the same time, besides one to each peer.
    pub extra_snapshots_max: usize,
    /// A snapshot that makes no progress for this long is given up.
    pub snapshot_idle_timeout: Duration,
    /// HTTP/2 flow control window of a connection.
    pub connection_window_bytes: u32,
    /// HTTP/2 flow control window of a stream.
    pub stream_window_bytes: u32,
    /// Maximum size of an HTTP/2 frame.
    pub frame_bytes_max: u32,
    /// A silent connection gets a ping of HTTP/2 after this time, and ends after twice as long.
    pub keep_alive_interval: Duration,
    /// Limits for connections to the peer port.
    pub accept: AcceptLimits,
    /// The certificate, and the handshake of the peer port.
    pub entrance: Arc<Entrance>,
    /// Stops the node if a task of the transport dies.
    pub supervisor: Supervisor,
}

impl Default for TransportOptions {
    fn default() -> Self {
        TransportOptions::of(&Config::default(), Arc::default())
    }
}

impl TransportOptions {
    /// Options from the configuration. All others have fixed values.
    pub fn of(config: &Config, entrance: Arc<Entrance>) -> TransportOptions {
        let peers = &config.peers;
        TransportOptions {
            ping_interval: Duration::from_millis(peers.ping_interval_ms),
            silent_pings_max: peers.silent_pings_max,
            connect_timeout: Duration::from_millis(peers.connect_timeout_ms),
            call_timeout: Duration::from_secs(30),
            reconnect_delay_max: Duration::from_secs(1),
            move_delay: Duration::from_secs(3),
            takeover_delay: Duration::from_secs(600),
            batch_bytes_max: 1 << 20,
            batch_messages_max: 1024,
            queue_bytes_max: peers.queue_bytes_max.0,
            append_bytes_max: peers.append_bytes_max.0,
            session_requests_max: 64,
            session_bytes_max: 8 << 20,
            message_bytes_max: 64 << 20,
            snapshot_bytes_per_second: config.raft.snapshot_bytes_per_second.0 as u64,
            snapshots_incoming_max: peers.snapshots_incoming_max as usize,
            extra_snapshots_max: 1_000,
            snapshot_idle_timeout: Duration::from_secs(60),
            connection_window_bytes: 16 << 20,
            stream_window_bytes: 8 << 20,
            frame_bytes_max: 1 << 20,
            keep_alive_interval: Duration::from_secs(5),
            entrance,
            supervisor: Supervisor::default(),
            accept: AcceptLimits {
                connections_max: peers.connections_max,
                late_max: 0,
                handshakes_max: peers.handshakes_max,
                handshake_timeout: Duration::from_millis(peers.handshake_timeout_ms),
            },
        }
    }

    /// How long a connection and its hello may take. TLS doubles their round trips, from two to four.
    pub(super) fn effective_connect_timeout(&self) -> Duration {
        self.connect_timeout * if self.entrance.tls.loaded().is_some() { 2 } else { 1 }
    }

    pub(super) fn queue_limits(&self, lane: Lane) -> QueueLimits {
        QueueLimits {
            bytes_max: self.queue_bytes_max,
            batch_bytes_max: self.batch_bytes_max,
            batch_messages_max: self.batch_messages_max,
            is_fair: lane == Lane::Forward,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::config::ByteSize;

    #[test]
    fn what_the_transport_can_be_told_reaches_it() {
        let mut config = Config::default();
        config.peers.ping_interval_ms = 70;
        config.peers.silent_pings_max = 9;
        config.peers.connect_timeout_ms = 80;
        config.peers.queue_bytes_max = ByteSize::mib(11);
        config.peers.append_bytes_max = ByteSize::mib(12);
        config.peers.snapshots_incoming_max = 13;
        config.peers.connections_max = 14;
        config.peers.handshakes_max = 15;
        config.peers.handshake_timeout_ms = 16;
        config.raft.snapshot_bytes_per_second = ByteSize::mib(17);
        let options = TransportOptions::of(&config, Arc::default());
        assert_eq!(options.ping_interval, Duration::from_millis(70));
        assert_eq!((options.silent_pings_max, options.connect_timeout), (9, Duration::from_millis(80)));
        assert_eq!((options.queue_bytes_max, options.append_bytes_max), (11 << 20, 12 << 20));
        assert_eq!((options.snapshots_incoming_max, options.snapshot_bytes_per_second), (13, 17 << 20));
        let accept = options.accept;
        assert_eq!((accept.connections_max, accept.handshakes_max), (14, 15));
        assert_eq!(accept.handshake_timeout, Duration::from_millis(16));
    }
}
