//! Access control. Rules are never applied from the log, so they cannot make replicas diverge.
//!
//! A `policy` is one version of the access file. It turns a caller's token (`jwt`) or certificate into a `pass`, which
//! has the `grants` of that identity. A `check` compares the `needs` of a call or `frame` with these grants, and
//! collects its `writes` for the audit.

mod check;
mod frame;
mod grants;
mod jwt;
mod needs;
mod pass;
mod policy;
mod writes;

pub use grants::Right;
pub use needs::{Need, needs};
pub use pass::Pass;
pub use writes::Writes;

use dtkv_client::input;
use dtkv_contract::v1;
use dtkv_credentials::access_file::{AccessFile, Mode};
use dtkv_credentials::fingerprint;
use dtkv_node_base::config::Config;
use dtkv_node_base::reload::LastReading;
use dtkv_node_base::telemetry::registered;
use dtkv_node_net::accept::Entrance;
use policy::Policy;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

/// The rules of one node.
pub struct AccessControl {
    /// Certificate, connections and audit.
    pub entrance: Arc<Entrance>,
    file: Option<PathBuf>,
    is_operate_open: bool,
    loopback_operates: bool,
    connections_max: u32,
    policy: watch::Sender<Arc<Policy>>,
    reading: LastReading,
    refused: IntCounterVec,
}

impl AccessControl {
    /// With an access file, everything is denied until [`AccessControl::reload`] has succeeded once.
    pub fn new(config: &Config, entrance: Arc<Entrance>, registry: &Registry) -> AccessControl {
        let failures =
            IntCounter::new("dtkv_access_reload_failures_total", "Readings of access.file that failed.");
        let refused =
            Opts::new("dtkv_access_refused_total", "Calls and operations that were refused, or only logged.");
        let refused = registered(registry, IntCounterVec::new(refused, &["reason"]));
        for reason in ["unauthenticated", "forbidden", "logged", "connections"] {
            refused.with_label_values(&[reason]).reset();
        }
        let mode = if config.access.file.is_some() { Mode::Enforce } else { Mode::Off };
        let limits = &config.limits;
        AccessControl {
            entrance,
            file: config.access.file.clone(),
            is_operate_open: config.is_operate_open(),
            loopback_operates: config.access.loopback_operates,
            connections_max: limits
                .connections_per_identity_max
                .unwrap_or(limits.connections_max.div_ceil(2)),
            policy: watch::Sender::new(Arc::new(Policy::without_rules(mode))),
            reading: LastReading::new(registered(registry, failures)),
            refused,
        }
    }

    /// Reads the file; blocks. If it is missing or invalid, the previous rules stay in effect.
    pub fn reload(&self) {
        let Some(path) = &self.file else { return };
        let known = self.policy.borrow().hash.clone();
        let loaded = load(path, &known).map(|policy| {
            let Some(policy) = policy else { return };
            tracing::info!(mode = policy.mode.name(), hash = policy.hash, "loaded the access file");
            self.policy.send_replace(Arc::new(policy));
        });
        self.reading.note(loaded);
    }

    /// Whether the rules are known.
    pub fn is_ready(&self) -> bool {
        self.file.is_none() || !self.policy.borrow().hash.is_empty()
    }

    /// Why the current file is not in use.
    pub fn problem(&self) -> Option<String> {
        self.reading.problem()
    }

    /// What is loaded.
    pub fn state(&self) -> v1::AccessState {
        let policy = self.policy.borrow();
        v1::AccessState {
            mode: policy.mode.name().to_owned(),
            file_hash: policy.hash.clone(),
            problem: self.problem().unwrap_or_default(),
            open_operate: self.is_operate_open && policy.mode != Mode::Enforce,
        }
    }
}

/// Checks an access file.
///
/// # Errors
/// What is wrong with it.
pub fn check_file(path: &Path) -> Result<(), String> {
    load(path, "").map(drop)
}

/// None if the file still has the known hash.
fn load(path: &Path, known: &str) -> Result<Option<Policy>, String> {
    let read = || -> anyhow::Result<Option<Policy>> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(input::TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        anyhow::ensure!(
            bytes.len() <= input::TEXT_BYTES_MAX,
            "it is larger than the limit of {} bytes",
            input::TEXT_BYTES_MAX
        );
        let hash = fingerprint(&bytes);
        if hash == known {
            return Ok(None);
        }
        Ok(Some(Policy::new(AccessFile::parse(&input::read(&bytes[..])?)?, hash)?))
    };
    read().map_err(|problem| format!("cannot use access.file = {}: {problem}", path.display()))
}
