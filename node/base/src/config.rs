//! The node's configuration, read from defaults, a file, the environment and flags, in this order. It is
//! validated as a whole before a port is bound or a directory is touched.

mod address;
mod log_filter;
mod sources;
mod validate;
mod value;

pub use address::is_host_and_port;
pub use log_filter::LogFilter;
pub use sources::{ConfigError, ConfigErrors, Sources};
pub use value::{ByteSize, Durability, LogFormat, TlsMode};

use std::net::SocketAddr;
use std::path::PathBuf;
use value::SettingValue;

/// One setting: its place in the file, its documentation, and how it is read and shown.
pub(crate) struct Setting {
    section: &'static str,
    key: &'static str,
    doc: &'static [&'static str],
    set: fn(&mut Config, &toml::Value) -> Result<(), String>,
    show: fn(&Config) -> Option<String>,
}

impl Setting {
    /// `section.key`.
    fn name(&self) -> String {
        format!("{}.{}", self.section, self.key)
    }

    /// Documentation and default, as in the default file.
    fn default_lines(&self, config: &Config) -> String {
        let line = format!("#{} = {}", self.key, (self.show)(config).unwrap_or_default());
        format!("{}{}\n", comment(self.doc), line.trim_end())
    }

    /// The environment variable that sets it.
    fn variable(&self) -> String {
        format!("DTKV_{}_{}", self.section, self.key).to_ascii_uppercase()
    }
}

/// Declares every section and setting once. The structs, their defaults and documentation, the readers of all
/// sources and the printed default file are generated from the same lines.
macro_rules! settings {
    ($( $(#[doc = $section_doc:literal])* $section:ident: $name:ident {
        $( $(#[doc = $doc:literal])* $key:ident: $kind:ty = $default:expr, )*
    } )*) => {
        $(
            $(#[doc = $section_doc])*
            #[derive(Clone, Debug, PartialEq)]
            pub struct $name { $( $(#[doc = $doc])* pub $key: $kind, )* }

            impl Default for $name {
                fn default() -> $name {
                    $name { $( $key: $default, )* }
                }
            }
        )*

        /// The whole configuration of a node.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Config { $( $(#[doc = $section_doc])* pub $section: $name, )* }

        const SECTIONS: &[(&str, &[&str])] = &[ $( (stringify!($section), &[$($section_doc),*]), )* ];

        const SETTINGS: &[Setting] = &[ $( $( Setting {
            section: stringify!($section),
            key: stringify!($key),
            doc: &[$($doc),*],
            set: |config, value| {
                config.$section.$key = SettingValue::read(value)?;
                Ok(())
            },
            show: |config| config.$section.$key.show(),
        }, )* )* ];
    };
}

settings! {
    /// This node's identity and storage.
    node: NodeConfig {
        /// Id of this node: positive, and never used by another node of the cluster, not even by one that has
        /// been removed. Required.
        id: Option<u64> = None,
        /// Directory for this node's data. No other node or process may use it.
        data_dir: PathBuf = PathBuf::from("dtkv-data"),
        /// When a write is acknowledged. "fsync": a majority has synced it to disk. "os": a majority has
        /// passed it to its operating system; a power failure of a majority can lose acknowledged writes.
        durability: Durability = Durability::Fsync,
        /// Free space on the data directory's disk to keep in reserve. With less, writes that grow the data
        /// are refused as OVERLOADED until space is available again; reads and removes continue. Not set:
        /// what flushes, checkpoints and compactions may still need, and a margin; at least 512MiB or 5 % of the
        /// disk, whichever is less. With a lower value, or 0 for no reserve, a full disk can stop the node.
        disk_reserve_bytes: Option<ByteSize> = None,
        /// Memory for this node. Buffers, caches and histories shrink to fit into it, and when little is left
        /// (an eighth, at least 64MiB), writes that grow the data are refused as OVERLOADED; reads and removes
        /// continue.
        /// Not set: the limit of its container (also memory.high), or else the memory of the machine; the node
        /// follows changes of these. 0: no limit.
        memory_bytes: Option<ByteSize> = None,
        /// A write or sync that takes longer than this (ms) marks the disk as stalled. Until it recovers, the
        /// node transfers its leaderships and reports not ready; the process keeps running. 0: never.
        /// Leaders of groups that are in use resign earlier; see raft.election_timeout_max_ms.
        disk_stall_ms: u64 = 10_000,
        /// The cluster is about to be restored from a backup. Until then, clients of other clusters are asked to retry
        /// instead of being refused, so that those of the lost cluster keep their watches.
        awaits_restore: bool = false,
        /// How long a stopping node may take to hand over its leaderships, in ms.
        handover_timeout_ms: u64 = 5_000,
        /// Where leaders belong, from 0 to 100: each group is led by a voter with the highest priority among those
        /// that can lead it. A node with a lower priority still leads when no other can. Ignored in a cluster with an
        /// operator, which has spec.leaders.
        leader_priority: u32 = dtkv_contract::leaders::PRIORITY_DEFAULT,
        /// The rack or data centre of this node. `dtkv cluster rebalance` keeps the majority of a group out of any one
        /// zone. The operator uses the labels of machines instead.
        zone: Option<String> = None,
        /// Worker threads for requests and Raft. 0: one per processor.
        worker_threads: u32 = 0,
    }
    /// Ports and advertised addresses.
    listen: ListenConfig {
        /// Address for connections from other nodes.
        peer: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9331)),
        /// Address for clients and administrators (gRPC with reflection and health checks, the HTTP API
        /// and the console).
        client: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9332)),
        /// Address for /metrics, /healthz, /readyz and the status page.
        http: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9333)),
        /// A second address for clients that cannot reach the nodes at their advertised addresses, such as
        /// clients outside a Kubernetes cluster. Responses on this port contain the external addresses of
        /// nodes, which `dtkv cluster external-addresses` sets. Not set: there is no such port.
        external: Option<SocketAddr> = None,
        /// host:port that this node advertises to other nodes. Default: listen.peer. Required if that is
        /// 0.0.0.0 or `[::]`.
        advertised_peer: Option<String> = None,
        /// host:port that this node advertises to clients. Default: listen.client. Required if that is
        /// 0.0.0.0 or `[::]`.
        advertised_client: Option<String> = None,
        /// Allow addresses beyond loopback although tls.mode is not "required".
        insecure_plaintext: bool = false,
    }
    /// Encryption, and the identity of this node.
    tls: TlsConfig {
        /// "off": plaintext only. "optional": all ports take both, and this node falls back to plaintext for
        /// nodes without TLS; this is the step between "off" and the others. "peers": TLS only between nodes,
        /// both for clients. "required": TLS only. listen.http takes both unless this is "off".
        mode: TlsMode = TlsMode::Off,
        /// Directory with tls.crt, tls.key and ca.crt; `dtkv cert node` makes one. Required unless tls.mode
        /// is "off".
        dir: Option<PathBuf> = None,
        /// How often the directory is read again, in ms.
        reload_interval_ms: u64 = 10_000,
    }
    /// Who may do what.
    access: AccessConfig {
        /// File with the rules. Not set: everybody may read and write every key. Required if tls.mode is "required" and
        /// the node listens beyond loopback; the mode in the file may be "off".
        file: Option<PathBuf> = None,
        /// How often the file is read again, in ms.
        reload_interval_ms: u64 = 10_000,
        /// How often the keys of OpenID Connect providers are fetched again, in ms. A withdrawn key is accepted for up to
        /// this time.
        oidc_refresh_interval_ms: u64 = 300_000,
        /// Everybody may operate the cluster (create and destroy groups, change members), unless the file's
        /// mode is "enforce". Not set: true if tls.mode is "off", otherwise false.
        open_operate: Option<bool> = None,
        /// Callers from 127.0.0.1 and ::1 may operate the cluster. Turn this off if a proxy on this machine
        /// passes on the calls of others.
        loopback_operates: bool = true,
        /// They may do so even while rules are enforced. Not set: only if access.loopback_operates is set to
        /// true explicitly.
        loopback_overrides_rules: Option<bool> = None,
        /// Host names under which browsers may use the HTTP API and the console, like "kv.example.com". Always
        /// allowed: IP addresses, localhost, the advertised and the external name of this node, and the names
        /// in its certificate. Other programs may use any name, unless tls.mode is "off" and the node listens only on
        /// loopback.
        browser_hosts: Vec<String> = Vec::new(),
    }
    /// The record of changes and refusals.
    audit: AuditConfig {
        /// File for its JSON lines. Not set: they go to the log, with the target `audit` at level info.
        file: Option<PathBuf> = None,
        /// At this size the file is renamed to FILE.1, which replaces the one before.
        file_bytes_max: ByteSize = ByteSize::mib(64),
    }
    /// Other nodes of the cluster.
    cluster: ClusterConfig {
        /// Addresses of other nodes, as "ID=PEER_HOST:PORT,CLIENT_HOST:PORT". Optional: nodes learn each
        /// other's addresses when the cluster is created and whenever they connect. This helps if all
        /// addresses change at once.
        nodes: Vec<String> = Vec::new(),
    }
    /// Consensus.
    raft: RaftConfig {
        /// Shortest election timeout, in ms. A leader answers `LEASE` reads alone for 40 % of this time, and
        /// after its loss, voters wait for half of it.
        election_timeout_min_ms: u64 = 1_000,
        /// Longest election timeout, in ms: the time within which a failed election is repeated, and after
        /// which a leader that gets no answer has lost its quorum. A leader that commits nothing for 1.25 times as long
        /// resigns if the other voters can work without it.
        election_timeout_max_ms: u64 = 2_000,
        /// Time between two heartbeats of a leader, in ms. They are only sent when something was lost, or to
        /// nodes of earlier releases. Stale reads return data of about this age at most while the leader can
        /// be reached.
        heartbeat_interval_ms: u64 = 250,
        /// A replica that is not used for this long (ms) is parked and uses no CPU time. 0: never.
        park_after_ms: u64 = 10_000,
        /// How often (ms) the replicas of a group compare their states, if it was written to since the last time. They
        /// always do after a snapshot and after an upgrade. 0: only then.
        compare_interval_ms: u64 = 300_000,
        /// Maximum rate at which this node sends snapshots and backups, for all receivers together.
        snapshot_bytes_per_second: ByteSize = ByteSize::mib(100),
        /// Maximum log that a group keeps for a slow follower. A follower that is further behind gets a
        /// snapshot.
        log_bytes_max: ByteSize = ByteSize::mib(64),
        /// The same limit for all groups of this node together. Groups that need much log get equal parts, but
        /// always 1MiB.
        log_total_bytes_max: ByteSize = ByteSize::mib(1_024),
        /// Log that this node keeps after checkpoints, shared by its groups (at most 4MiB each). Replicas
        /// that lag a little when leadership moves can then catch up without a snapshot.
        log_tail_bytes: ByteSize = ByteSize::mib(32),
    }
    /// Connections between nodes.
    peers: PeersConfig {
        /// Time between two pings to another node, in ms. At most raft.election_timeout_max_ms. They replace
        /// the heartbeats of all groups.
        ping_interval_ms: u64 = 300,
        /// A node counts as lost after this many ping intervals of silence, but not before
        /// raft.election_timeout_min_ms. The groups that it leads then elect new leaders. A node whose process
        /// has ended is lost at once.
        silent_pings_max: u32 = 5,
        /// Timeout for connecting to another node and exchanging hellos, in ms.
        connect_timeout_ms: u64 = 1_000,
        /// Maximum bytes queued for one node in each lane. Messages beyond that are dropped, and Raft sends
        /// them again.
        queue_bytes_max: ByteSize = ByteSize::mib(64),
        /// Maximum bytes of log sent to one node and not yet answered.
        append_bytes_max: ByteSize = ByteSize::mib(64),
        /// Maximum snapshots received at the same time. Others are refused and retried.
        snapshots_incoming_max: u32 = 4,
        /// Maximum connections to the peer port.
        connections_max: u32 = 1_000,
        /// Maximum connections to the peer port that are still in their handshake.
        handshakes_max: u32 = 100,
        /// Timeout for this handshake, and for the hello of each stream, in ms.
        handshake_timeout_ms: u64 = 5_000,
    }
    /// The storage engine, shared by all groups.
    engine: EngineConfig {
        /// Memory for log that has not been flushed to a table file. The buffer for the state and the cache
        /// for reads have a quarter of it each.
        write_buffer_bytes: ByteSize = ByteSize::mib(128),
        /// Size of a batch for the disk. Behind a backlog, the writes of other keyspaces may add as much again.
        batch_bytes_max: ByteSize = ByteSize::mib(2),
        /// Maximum bytes that wait for the disk. Beyond that, writes are refused as OVERLOADED.
        queue_bytes_max: ByteSize = ByteSize::mib(64),
    }
    /// Limits for clients.
    limits: LimitsConfig {
        /// Maximum size of a request.
        request_bytes_max: ByteSize = ByteSize::of(dtkv_contract::limits::REQUEST_BYTES_MAX),
        /// Maximum number of groups that this node streams to backups at the same time.
        backups_max: u32 = 2,
        /// Has no effect. To slow a busy keyspace, give it a rate limit with `dtkv keyspace set`.
        pace_keyspaces: bool = true,
        /// Maximum bytes of admitted requests and their answers on this node. Beyond that, requests are refused
        /// as OVERLOADED, with a time to wait before a retry. Requests that are still arriving, and responses that
        /// clients have not read, each have a separate pool, whose size follows from this setting.
        inflight_bytes_max: ByteSize = ByteSize::mib(256),
        /// Maximum frames in flight on one stream. The node stops reading a stream that has more.
        frames_per_stream_max: u32 = 4_096,
        /// Maximum concurrent calls on one client connection.
        streams_per_connection_max: u32 = 1_000,
        /// Maximum client connections. Fewer if the process may not open that many files (ulimit -n).
        connections_max: u32 = 10_000,
        /// Maximum client connections of one identity, or without credentials from one IP address, while
        /// access is enforced. Not set: half of all client connections.
        connections_per_identity_max: Option<u32> = None,
        /// Maximum client connections that are still in their handshake.
        handshakes_max: u32 = 1_000,
        /// Timeout for this handshake, in ms.
        handshake_timeout_ms: u64 = 5_000,
        /// Deadline for requests that do not set one, in ms.
        request_timeout_ms: u64 = 5_000,
    }
    /// Watches.
    watch: WatchConfig {
        /// Maximum bytes of recent events kept for watches, for all groups of this node together. No group
        /// takes more than it leaves free for the others. A sixteenth is set aside for events that wait to be sent;
        /// they may always take 6 MiB.
        history_bytes_max: ByteSize = ByteSize::mib(256),
        /// The same limit for a single group.
        history_group_bytes_max: ByteSize = ByteSize::mib(16),
        /// Maximum age of these events, in ms. A group that has not been watched on this node for as long keeps
        /// 30 seconds.
        history_age_ms: u64 = 300_000,
        /// Maximum time between two progress reports on a watch stream, in ms. Clients that hear nothing for
        /// twice as long switch to another node.
        progress_interval_ms: u64 = 5_000,
        /// Maximum bytes sent on a watch stream before the client acknowledges some.
        window_bytes: ByteSize = ByteSize::mib(1),
        /// Maximum watches on one stream.
        watches_per_stream_max: u32 = 10_000,
        /// Maximum watches on this node.
        watches_max: u32 = 1_000_000,
    }
    /// The node's log output.
    log: LogConfig {
        /// error, warn, info or off, or a list like "info,dtkv_node_raft=warn". The Raft library logs
        /// errors only, unless the list names it, like "info,openraft=info". debug and trace are accepted but
        /// log the same as info, because release builds contain no lines below info.
        level: LogFilter = "info".parse().expect("info is a level"),
        /// "text" for people, "json" for log collectors.
        format: LogFormat = LogFormat::Text,
    }
    /// Prometheus metrics.
    metrics: MetricsConfig {
        /// Export metrics for each group, labelled with its id. Their number grows with the number of groups.
        per_group: bool = true,
    }
}

impl ListenConfig {
    /// Setting and address of each port.
    fn addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        let mut all =
            vec![("listen.peer", self.peer), ("listen.client", self.client), ("listen.http", self.http)];
        all.extend(self.external.map(|address| ("listen.external", address)));
        all
    }

    /// The setting of the first port that other machines can reach.
    fn beyond_loopback(&self) -> Option<&'static str> {
        self.addresses().into_iter().find(|(_, address)| !address.ip().is_loopback()).map(|(name, _)| name)
    }
}

impl Config {
    /// The address that this node advertises to other nodes.
    pub fn peer_address(&self) -> String {
        self.listen.advertised_peer.clone().unwrap_or_else(|| self.listen.peer.to_string())
    }

    /// The address that this node advertises to clients.
    pub fn client_address(&self) -> String {
        self.listen.advertised_client.clone().unwrap_or_else(|| self.listen.client.to_string())
    }

    /// Whether everybody may operate the cluster while access is not enforced.
    pub fn is_operate_open(&self) -> bool {
        self.access.open_operate.unwrap_or(self.tls.mode == TlsMode::Off)
    }

    /// Whether the node has no TLS, and only this machine can reach its ports.
    pub fn is_plaintext_on_loopback(&self) -> bool {
        self.tls.mode == TlsMode::Off && self.listen.beyond_loopback().is_none()
    }

    /// Id, peer address and client address of each node in `cluster.nodes`.
    pub fn known_nodes(&self) -> impl Iterator<Item = (u64, &str, &str)> {
        self.cluster.nodes.iter().filter_map(|entry| address::parse_node(entry).ok())
    }

    /// The default file: every setting with its documentation and default, commented out.
    pub fn default_file() -> String {
        let config = Config::default();
        let mut text = String::from(
            "# Configuration of a DtKV node. Every line is optional except node.id; the values shown are the\n\
             # defaults. Settings can also come from the environment (DTKV_SECTION_KEY) and from flags\n\
             # (--set section.key=value). Flags override the environment, and the environment overrides this\n\
             # file. Sizes are in bytes, or like \"64MiB\".\n",
        );
        for (section, doc) in SECTIONS {
            text.push_str(&format!("\n{}[{section}]\n", comment(doc)));
            let settings = SETTINGS.iter().filter(|setting| setting.section == *section);
            let lines: Vec<String> = settings.map(|setting| setting.default_lines(&config)).collect();
            text.push_str(&lines.join("\n"));
        }
        text
    }
}

fn comment(lines: &[&str]) -> String {
    lines.iter().map(|line| format!("#{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;

    fn load(file: &str, environment: &[(&str, &str)], flags: &[&str]) -> Result<Config, ConfigErrors> {
        let mut sources = Sources::default();
        sources.file("dtkv.toml", file);
        sources.environment(environment.iter().map(|(k, v)| (k.into(), v.into())));
        for flag in flags {
            sources.flag(flag);
        }
        sources.load()
    }

    fn errors(file: &str, environment: &[(&str, &str)], flags: &[&str]) -> String {
        load(file, environment, flags).expect_err("must be refused").to_string()
    }

    #[test]
    fn defaults_are_valid_once_the_node_has_an_id() {
        let config = load("", &[], &["node.id=7"]).expect("valid");
        let expected =
            Config { node: NodeConfig { id: Some(7), ..Default::default() }, ..Default::default() };
        assert_eq!(config, expected);
    }

    #[test]
    fn later_sources_win() {
        let file = "[node]\nid = 1\n[raft]\nheartbeat_interval_ms = 100\n[log]\nlevel = \"warn\"\n";
        let environment = [("DTKV_RAFT_HEARTBEAT_INTERVAL_MS", "200"), ("DTKV_LOG_LEVEL", "debug")];
        let config = load(file, &environment, &["log.level=error"]).expect("valid");
        assert_eq!(config.node.id, Some(1));
        assert_eq!(config.raft.heartbeat_interval_ms, 200);
        assert_eq!(config.log.level.directives(), "error");
    }

    #[test]
    fn the_default_file_says_exactly_the_defaults() {
        let text = Config::default_file();
        let uncommented: String = text
            .lines()
            .map(|line| match line.strip_prefix('#') {
                Some(setting) if !setting.starts_with(' ') && !setting.ends_with('=') => setting,
                _ => line,
            })
            .map(|line| format!("{line}\n"))
            .collect();
        assert!(uncommented.contains("\nelection_timeout_min_ms = 1000\n"), "{uncommented}");
        let config = load(&uncommented, &[], &["node.id=7"]).expect("valid");
        // Only this setting means more if it is given explicitly.
        assert_eq!(config, load("", &[], &["node.id=7", "access.loopback_operates=true"]).expect("valid"));
        let [commented, empty] =
            [text.as_str(), ""].map(|text| load(text, &[], &["node.id=7"]).expect("valid"));
        assert_eq!(commented, empty);
    }

    #[test]
    fn all_faults_are_told_at_once_with_key_value_and_origin() {
        let file = "[raft]\nheartbeat_interval_ms = 900\nelection_timeout_min_ms = \"soon\"\n\
                    [listen]\nclient = \"0.0.0.0:9332\"\n[log]\nfromat = \"json\"\n";
        let text = errors(file, &[("DTKV_LIMITS_CONNECTIONS_MAX", "0")], &["node.id=0", "nonsense"]);
        for expected in [
            "raft.heartbeat_interval_ms = 900 (dtkv.toml)",
            "raft.election_timeout_min_ms = \"soon\" (dtkv.toml)",
            "listen.client",
            "insecure_plaintext",
            "log.fromat",
            "did you mean log.format?",
            "limits.connections_max = \"0\" (environment DTKV_LIMITS_CONNECTIONS_MAX)",
            "node.id = \"0\" (--set)",
            "nonsense",
        ] {
            assert!(text.contains(expected), "no {expected:?} in\n{text}");
        }
    }

    #[test]
    fn the_connections_between_nodes_are_validated_with_everything_else() {
        let text = errors(
            "[node]\nid = 1\n[peers]\nping_interval_ms = 3000\nsilent_pings_max = 1\nqueue_bytes_max = \"1MiB\"\n\
             handshake_timeout_ms = 0\n",
            &[("DTKV_PEERS_CONNECTIONS_MAX", "1")],
            &["peers.snapshots_incoming_max=0", "limits.handshakes_max=0"],
        );
        for expected in [
            "peers.ping_interval_ms = 3000",
            "raft.election_timeout_max_ms (2000)",
            "peers.silent_pings_max",
            "peers.queue_bytes_max",
            "peers.handshake_timeout_ms",
            "peers.connections_max",
            "peers.snapshots_incoming_max",
            "limits.handshakes_max",
        ] {
            assert!(text.contains(expected), "no {expected:?} in\n{text}");
        }
    }

    #[test]
    fn only_required_tls_replaces_insecure_plaintext() {
        let file = "[node]\nid = 1\n[listen]\nhttp = \"0.0.0.0:9333\"\n";
        load(file, &[], &["tls.mode=required", "tls.dir=tls", "access.file=rules"]).expect("valid");
        assert!(errors(file, &[], &["tls.mode=peers", "tls.dir=tls"]).contains("insecure_plaintext"));
        assert!(errors(file, &[], &["tls.mode=required"]).contains("tls.dir"));
    }

    #[test]
    fn required_tls_beyond_loopback_needs_an_access_file() {
        let file = "[node]\nid = 1\n[tls]\nmode = \"required\"\ndir = \"tls\"\n";
        load(file, &[], &[]).expect("valid on loopback");
        let insecure = "listen.insecure_plaintext=true";
        for name in ["listen.peer", "listen.client", "listen.http", "listen.external"] {
            let exposed = format!("{name}=10.0.0.1:9000");
            let exposed = exposed.as_str();
            let expected = format!("access.file: is required, because {name} is not");
            assert!(errors(file, &[], &[exposed]).contains(&expected), "{name}");
            assert!(errors(file, &[], &[exposed, insecure]).contains(&expected), "{name}");
            load(file, &[("DTKV_ACCESS_FILE", "rules")], &[exposed]).expect("valid with a file");
            for mode in ["tls.mode=off", "tls.mode=optional", "tls.mode=peers"] {
                load(file, &[], &[exposed, insecure, mode]).expect("accepted explicitly");
            }
        }
    }

    #[test]
    fn tls_or_one_port_beyond_loopback_ends_plaintext_on_loopback() {
        let file = "[node]\nid = 1\n[listen]\ninsecure_plaintext = true\n[tls]\ndir = \"tls\"\n";
        for (flag, expected) in [
            ("listen.client=[::1]:9332", true),
            ("listen.external=0.0.0.0:9334", false),
            ("tls.mode=optional", false),
        ] {
            assert_eq!(
                load(file, &[], &[flag]).expect("valid").is_plaintext_on_loopback(),
                expected,
                "{flag}"
            );
        }
    }

    #[test]
    fn a_missing_id_says_where_to_set_it() {
        let text = errors("", &[], &[]);
        assert!(text.contains("node.id") && text.contains("DTKV_NODE_ID") && text.contains("--id"), "{text}");
    }

    #[test]
    fn unknown_keys_are_faults_in_every_source() {
        let text = errors(
            "[rafft]\nx = 1\n",
            &[("DTKV_RAFT_HARTBEAT", "1")],
            &["node.id=1", "engine.writebuffer=1"],
        );
        for expected in ["rafft", "DTKV_RAFT_HARTBEAT", "engine.writebuffer"] {
            assert!(text.contains(expected), "no {expected:?} in\n{text}");
        }
    }

    #[test]
    fn an_empty_variable_is_not_set_and_a_wrong_one_is_named() {
        let file = "[node]\nid = 1\n[listen]\nadvertised_peer = \"n1:9331\"\n";
        let empty = [
            ("DTKV_LISTEN_ADVERTISED_PEER", ""),
            ("DTKV_LISTEN_PEER", ""),
            ("DTKV_RAFT_PARK_AFTER_MS", ""),
            ("DTKV_NODE_NAME", ""),
        ];
        assert_eq!(load(file, &empty, &[]).expect("valid"), load(file, &[], &[]).expect("valid"));
        let text = errors(file, &[("DTKV_RAFT_PARK_AFTER_MS", "soon")], &[]);
        assert!(text.contains("(environment DTKV_RAFT_PARK_AFTER_MS): expected a whole number"), "{text}");
        let mut sources = Sources::default();
        sources.file("dtkv.toml", file);
        sources.environment([("DTKV_NODE_DATA_DIR".into(), OsString::from_vec(vec![b'd', 0xff]))]);
        let text = sources.load().expect_err("must be refused").to_string();
        assert!(text.contains("environment DTKV_NODE_DATA_DIR: is not UTF-8"), "{text}");
    }

    #[test]
    fn variables_that_are_not_settings_are_left_alone() {
        // The command line's own variables, and what Kubernetes sets for services named dtkv-node.
        let environment = [
            ("DTKV_ENDPOINTS", "a:1"),
            ("DTKV_NODE_SERVICE_HOST", "10.0.0.1"),
            ("DTKV_NODE_PORT_9332_TCP_ADDR", "10.0.0.1"),
            ("DTKV_NODE_SERVICE_PORT_CLIENT", "9332"),
            ("HOME", "/"),
        ];
        load("", &environment, &["node.id=1"]).expect("valid");
    }

    #[test]
    fn a_file_that_is_not_toml_is_a_fault_with_its_line() {
        let text = errors("[node]\nid == 3\n", &[], &[]);
        assert!(text.contains("dtkv.toml") && text.contains("line 2"), "{text}");
    }

    #[test]
    fn addresses_that_nobody_can_use_are_refused() {
        let text = errors(
            "[node]\nid = 1\n[listen]\ninsecure_plaintext = true\npeer = \"0.0.0.0:9331\"\nhttp = \"127.0.0.1:9332\"\n",
            &[],
            &["listen.advertised_client=nowhere"],
        );
        for expected in ["listen.advertised_peer", "listen.advertised_client", "listen.http"] {
            assert!(text.contains(expected), "no {expected:?} in\n{text}");
        }
    }

    #[test]
    fn the_external_port_keeps_to_the_rules_of_the_others() {
        let config = load("", &[("DTKV_LISTEN_EXTERNAL", "[::1]:9334")], &["node.id=1"]).expect("valid");
        assert_eq!(config.listen.external, "[::1]:9334".parse().ok());
        for (address, expected) in [
            ("0.0.0.0:9334", "insecure_plaintext"),
            ("127.0.0.1:9332", "is also listen.client"),
            ("127.0.0.1:0", "needs a port"),
        ] {
            let text = errors("", &[], &["node.id=1", &format!("listen.external={address}")]);
            assert!(text.contains("listen.external = ") && text.contains(expected), "{address}: {text}");
        }
    }

    #[test]
    fn an_ipv6_address_without_brackets_is_refused_wherever_an_address_is_set() {
        for flag in [
            "listen.peer=::1:9331",
            "listen.client=::1:9332",
            "listen.http=::1:9333",
            "listen.advertised_peer=::1:9331",
            "listen.advertised_client=::1:9332",
            "cluster.nodes=2=n2:9331,::1:9332",
            "cluster.nodes=2=::1:9331,n2:9332",
        ] {
            let text = errors("[node]\nid = 1\n", &[], &[flag]);
            assert!(text.contains("\"[::1]:933"), "{flag}: {text}");
        }
    }
}
