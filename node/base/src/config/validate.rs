//! Validates the configuration: the range of each setting, and the rules between settings.

use super::address::{HOST_AND_PORT, is_host_and_port, parse_node};
use super::{ByteSize, Config, TlsMode};
use std::fmt::Display;
use std::net::SocketAddr;

/// Setting and problem.
type Problems = Vec<(&'static str, String)>;

/// The access file that the error for a missing one offers.
const FIRST_ACCESS_FILE: &str = r#"
    mode = "enforce"  # in a cluster that is in use: "off"

    [[allow]]
    who = ["cert:app.client.my-cluster.dtkv.internal"]  # printed by `dtkv cert client`
    keyspaces = ["config"]
    prefix = ""  # every key
    verbs = ["read", "write"]"#;

impl Config {
    /// All broken rules.
    pub(super) fn validate(&self) -> Problems {
        let mut problems = Problems::new();
        self.validate_node(&mut problems);
        self.validate_addresses(&mut problems);
        self.validate_security(&mut problems);
        self.validate_raft(&mut problems);
        self.validate_peers(&mut problems);
        self.validate_sizes(&mut problems);
        self.validate_watch(&mut problems);
        problems
    }

    fn validate_node(&self, problems: &mut Problems) {
        match self.node.id {
            None => problems.push((
                "node.id",
                "is required: set it in the file, with DTKV_NODE_ID or with --id".to_owned(),
            )),
            Some(0) => problems.push(("node.id", "must be 1 or more".to_owned())),
            Some(_) => {}
        }
        if self.node.data_dir.as_os_str().is_empty() {
            problems.push(("node.data_dir", "must name a directory".to_owned()));
        }
        within(problems, "node.handover_timeout_ms", self.node.handover_timeout_ms, 0, 600_000);
        within(problems, "node.disk_stall_ms", self.node.disk_stall_ms, 0, 600_000);
        let priority_max = dtkv_contract::leaders::PRIORITY_MAX;
        within(problems, "node.leader_priority", self.node.leader_priority, 0, priority_max);
        within(problems, "node.worker_threads", self.node.worker_threads, 0, 1_024);
        for entry in &self.cluster.nodes {
            if let Err(problem) = parse_node(entry) {
                problems.push(("cluster.nodes", problem));
            }
        }
    }

    fn validate_addresses(&self, problems: &mut Problems) {
        let listen = &self.listen;
        let all = listen.addresses();
        for (i, (name, address)) in all.iter().copied().enumerate() {
            if address.port() == 0 {
                problems
                    .push((name, "needs a port above 0, because others must know it in advance".to_owned()));
            }
            if !address.ip().is_loopback() && !listen.insecure_plaintext && self.tls.mode != TlsMode::Required
            {
                let problem = "is not a loopback address, and plaintext is accepted: set tls.mode = \"required\" \
                               and access.file, use 127.0.0.1, or accept that with listen.insecure_plaintext = true";
                problems.push((name, problem.to_owned()));
            }
            for (other, taken) in &all[..i] {
                if clash(address, *taken) {
                    problems
                        .push((name, format!("{address} is also {other}; use a different port for each")));
                }
            }
        }
        let advertised = [
            ("listen.advertised_peer", &listen.advertised_peer, listen.peer),
            ("listen.advertised_client", &listen.advertised_client, listen.client),
        ];
        for (name, advertised, address) in advertised {
            match advertised {
                Some(text) if !is_host_and_port(text) => {
                    problems.push((name, format!("expected {HOST_AND_PORT}")));
                }
                None if address.ip().is_unspecified() => {
                    problems.push((name, format!("is required, because others cannot connect to {address}")));
                }
                _ => {}
            }
        }
    }

    fn validate_security(&self, problems: &mut Problems) {
        for host in self.access.browser_hosts.iter().filter(|host| !is_host_and_port(&format!("{host}:1"))) {
            let problem = format!("{host:?} is not a host name; leave out scheme, port and wildcards");
            problems.push(("access.browser_hosts", problem));
        }
        if self.tls.mode != TlsMode::Off && self.tls.dir.is_none() {
            let problem = "is required unless tls.mode is \"off\"; `dtkv cert node` makes such a directory";
            problems.push(("tls.dir", problem.to_owned()));
        }
        // The other modes leave loopback only with listen.insecure_plaintext, which accepts strangers explicitly. In this
        // mode that setting has no effect, and may be left over from a migration.
        if self.tls.mode == TlsMode::Required
            && self.access.file.is_none()
            && let Some(exposed) = self.listen.beyond_loopback()
        {
            let problem = format!(
                "is required, because {exposed} is not a loopback address, and TLS alone keeps nobody out. Give every \
                 node a file like the one below. If the cluster is in use, write mode = \"off\", which lets everybody \
                 read and write as before. Once all nodes have the file, change it to \"log\", and then to \
                 \"enforce\"; that needs no restart.\n{FIRST_ACCESS_FILE}"
            );
            problems.push(("access.file", problem));
        }
        within(problems, "tls.reload_interval_ms", self.tls.reload_interval_ms, 10, 600_000);
        within(problems, "access.reload_interval_ms", self.access.reload_interval_ms, 10, 600_000);
        within(
            problems,
            "access.oidc_refresh_interval_ms",
            self.access.oidc_refresh_interval_ms,
            100,
            86_400_000,
        );
        within(
            problems,
            "audit.file_bytes_max",
            self.audit.file_bytes_max,
            ByteSize(64 << 10),
            ByteSize(64 << 30),
        );
        if let Some(limit) = self.limits.connections_per_identity_max {
            within(problems, "limits.connections_per_identity_max", limit, 1, 1_000_000);
        }
    }

    fn validate_raft(&self, problems: &mut Problems) {
        let raft = &self.raft;
        within(problems, "raft.election_timeout_min_ms", raft.election_timeout_min_ms, 50, 60_000);
        within(problems, "raft.election_timeout_max_ms", raft.election_timeout_max_ms, 50, 120_000);
        within(problems, "raft.heartbeat_interval_ms", raft.heartbeat_interval_ms, 10, 20_000);
        within(problems, "raft.park_after_ms", raft.park_after_ms, 0, 86_400_000);
        let min = raft.election_timeout_min_ms;
        let max = raft.election_timeout_max_ms;
        if max < min + min / 4 {
            let problem = format!(
                "must exceed raft.election_timeout_min_ms ({min}) by at least a quarter, or followers start elections at the same time"
            );
            problems.push(("raft.election_timeout_max_ms", problem));
        }
        if raft.heartbeat_interval_ms * 3 > min {
            let problem = format!(
                "must be at most a third of raft.election_timeout_min_ms ({min}), or one lost heartbeat starts an election"
            );
            problems.push(("raft.heartbeat_interval_ms", problem));
        }
        let kib = ByteSize(1 << 10);
        let gib = ByteSize(1 << 30);
        within(
            problems,
            "raft.snapshot_bytes_per_second",
            raft.snapshot_bytes_per_second,
            kib,
            ByteSize(100 << 30),
        );
        within(problems, "raft.log_bytes_max", raft.log_bytes_max, ByteSize::mib(1), ByteSize(gib.0 * 64));
        within(
            problems,
            "raft.log_total_bytes_max",
            raft.log_total_bytes_max,
            ByteSize::mib(1),
            ByteSize(gib.0 * 1_024),
        );
        within(problems, "raft.compare_interval_ms", raft.compare_interval_ms, 0, 30 * 86_400_000);
        within(problems, "raft.log_tail_bytes", raft.log_tail_bytes, ByteSize(0), ByteSize(gib.0 * 64));
    }

    fn validate_peers(&self, problems: &mut Problems) {
        let peers = &self.peers;
        let gib = 1 << 30;
        within(problems, "peers.ping_interval_ms", peers.ping_interval_ms, 10, 60_000);
        within(problems, "peers.silent_pings_max", peers.silent_pings_max, 2, 1_000);
        within(problems, "peers.connect_timeout_ms", peers.connect_timeout_ms, 10, 60_000);
        let longest = self.raft.election_timeout_max_ms;
        if peers.ping_interval_ms > longest {
            let problem = format!(
                "must be at most raft.election_timeout_max_ms ({longest}), or groups consider their leader lost"
            );
            problems.push(("peers.ping_interval_ms", problem));
        }
        // A log entry as large as a request must fit.
        let bytes = [
            ("peers.queue_bytes_max", peers.queue_bytes_max),
            ("peers.append_bytes_max", peers.append_bytes_max),
        ];
        for (name, value) in bytes {
            let min = ByteSize::mib(8).max(self.limits.request_bytes_max);
            within(problems, name, value, min, ByteSize(16 * gib));
        }
        within(problems, "peers.snapshots_incoming_max", peers.snapshots_incoming_max, 1, 1_000);
        within(problems, "peers.connections_max", peers.connections_max, 8, 1_000_000);
        within(problems, "peers.handshakes_max", peers.handshakes_max, 1, 1_000_000);
        within(problems, "peers.handshake_timeout_ms", peers.handshake_timeout_ms, 10, 600_000);
    }

    fn validate_sizes(&self, problems: &mut Problems) {
        let engine = &self.engine;
        let limits = &self.limits;
        let gib = 1 << 30;
        within(
            problems,
            "engine.write_buffer_bytes",
            engine.write_buffer_bytes,
            ByteSize::mib(1),
            ByteSize(4 * gib),
        );
        within(
            problems,
            "engine.batch_bytes_max",
            engine.batch_bytes_max,
            ByteSize(64 << 10),
            ByteSize::mib(64),
        );
        within(
            problems,
            "engine.queue_bytes_max",
            engine.queue_bytes_max,
            ByteSize::mib(8),
            ByteSize(16 * gib),
        );
        let request_min = ByteSize::of(dtkv_contract::limits::REQUEST_BYTES_MAX);
        within(
            problems,
            "limits.request_bytes_max",
            limits.request_bytes_max,
            request_min,
            ByteSize::mib(64),
        );
        within(
            problems,
            "limits.inflight_bytes_max",
            limits.inflight_bytes_max,
            ByteSize::mib(8),
            ByteSize(64 * gib),
        );
        if limits.inflight_bytes_max < limits.request_bytes_max {
            let problem = format!("must be at least limits.request_bytes_max ({})", limits.request_bytes_max);
            problems.push(("limits.inflight_bytes_max", problem));
        }
        within(problems, "limits.backups_max", limits.backups_max, 1, 64);
        within(problems, "limits.frames_per_stream_max", limits.frames_per_stream_max, 1, 1_000_000);
        within(
            problems,
            "limits.streams_per_connection_max",
            limits.streams_per_connection_max,
            1,
            1_000_000,
        );
        within(problems, "limits.connections_max", limits.connections_max, 1, 1_000_000);
        within(problems, "limits.handshakes_max", limits.handshakes_max, 1, 1_000_000);
        within(problems, "limits.handshake_timeout_ms", limits.handshake_timeout_ms, 10, 600_000);
        within(problems, "limits.request_timeout_ms", limits.request_timeout_ms, 1, 3_600_000);
    }

    fn validate_watch(&self, problems: &mut Problems) {
        let watch = &self.watch;
        let zero = ByteSize(0);
        let kib64 = ByteSize(64 << 10);
        let gib64 = ByteSize(64 << 30);
        within(problems, "watch.history_bytes_max", watch.history_bytes_max, zero, gib64);
        within(problems, "watch.history_group_bytes_max", watch.history_group_bytes_max, zero, gib64);
        within(problems, "watch.history_age_ms", watch.history_age_ms, 0, 86_400_000);
        within(problems, "watch.progress_interval_ms", watch.progress_interval_ms, 100, 60_000);
        within(problems, "watch.window_bytes", watch.window_bytes, kib64, ByteSize(1 << 30));
        within(problems, "watch.watches_per_stream_max", watch.watches_per_stream_max, 1, 1_000_000);
        within(problems, "watch.watches_max", watch.watches_max, 1, 100_000_000);
    }
}

fn within<T: PartialOrd + Display>(problems: &mut Problems, name: &'static str, value: T, min: T, max: T) {
    if value < min || value > max {
        problems.push((name, format!("must be between {min} and {max}, is {value}")));
    }
}

fn clash(a: SocketAddr, b: SocketAddr) -> bool {
    let same_host = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    a.port() != 0 && a.port() == b.port() && same_host
}
