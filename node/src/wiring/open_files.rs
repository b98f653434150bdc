//! Divides the file descriptors of the process between tables and connections. RocksDB treats a file that it cannot
//! open as a damaged disk, so connections must never use up the descriptors that it needs.

use super::NodeError;
use dtkv_node_base::config::Config;
use dtkv_node_engine::OPEN_TABLES_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files other than tables and counted connections: write-ahead logs, listeners, the runtime, and a few
/// connections of administrators.
const OWN: u32 = 40;
/// Tables that RocksDB can always keep open.
const TABLES_MIN: u32 = 32;
/// Maximum connections to the HTTP port.
const HTTP_MAX: u32 = 1_000;

/// How many files one node may open for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OpenFiles {
    pub(super) limit: u32,
    pub(super) tables: u32,
    pub(super) http: u32,
    /// Connections from other nodes; the same number is reserved for connections to them.
    pub(super) peers: u32,
    pub(super) clients: u32,
}

/// Raises the process's limit of open files as far as the system allows.
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    // On failure the old limit remains, and the node adapts to it.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

impl OpenFiles {
    /// The share of each of `nodes` in this process, within its configuration.
    pub(super) fn share(config: &Config, nodes: usize) -> Result<OpenFiles, NodeError> {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / nodes as u64;
        let files = OpenFiles::within(u32::try_from(limit).unwrap_or(u32::MAX), config)?;
        let OpenFiles { limit, tables, http, peers, clients } = files;
        tracing::info!(limit, tables, http, peers, clients, "limits for open files and connections");
        Ok(files)
    }

    fn within(limit: u32, config: &Config) -> Result<OpenFiles, NodeError> {
        let tables = (limit / 4).clamp(TABLES_MIN, OPEN_TABLES_MAX);
        let http = (limit / 16).min(HTTP_MAX);
        let peers = (limit / 8).min(config.peers.connections_max);
        let left = limit.saturating_sub(OWN + tables + http + 2 * peers);
        let clients = left.min(config.limits.connections_max);
        if clients == 0 {
            return Err(NodeError::OpenFiles { limit });
        }
        Ok(OpenFiles { limit, tables, http, peers, clients })
    }

    /// A warning if the node accepts fewer clients than configured.
    pub(super) fn notice(&self, config: &Config) -> Option<String> {
        let OpenFiles { limit, clients, .. } = self;
        let wanted = config.limits.connections_max;
        (*clients < wanted).then(|| {
            format!(
                "this node accepts {clients} client connections instead of {wanted} (limits.connections_max), because \
                 it may open only {limit} files. Raise that limit (ulimit -Hn, or LimitNOFILE= of systemd)"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_the_engine_what_it_needs() {
        let config = Config::default();
        for (limit, clients) in
            [(128, 16), (256, 72), (1_024, 408), (4_096, 2_264), (16_384, 10_000), (u32::MAX, 10_000)]
        {
            let files = OpenFiles::within(limit, &config).expect("enough");
            assert_eq!(files.clients, clients, "{files:?}");
            assert!(files.tables >= TABLES_MIN && files.peers >= 16 && files.http >= 8, "{files:?}");
            let all = u64::from(OWN) + u64::from(files.tables + files.http + 2 * files.peers + files.clients);
            assert!(all <= u64::from(limit), "{files:?}");
            assert_eq!(files.notice(&config).is_some(), clients < 10_000);
        }
    }

    #[test]
    fn too_few_files_for_a_node_are_refused() {
        let error = OpenFiles::within(100, &Config::default()).expect_err("too few").to_string();
        assert!(error.contains("may open 100 files") && error.contains("LimitNOFILE"), "{error}");
    }
}
