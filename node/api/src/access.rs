//! Authentication, authorization and audit. Rules are never applied from the Raft log, so they cannot make replicas
//! diverge.
//!
//! A `policy` is one version of the access file. It turns a caller's token (`jwt`) or certificate into an auth context
//! (`auth`), which has the `grants` of that identity. A `check` compares the `needs` of a call or `frame` with these
//! grants. Once the answer is known, `writes` audits the `effects`. A `veto` refuses a caller whatever the rules say,
//! and so does the `revocation` of its certificate.
//!
//! OpenID Connect tokens of users (`people`) are verified with keys from `discovery`.

mod auth;
mod check;
mod discovery;
pub(crate) mod effects;
mod frame;
mod grants;
mod jwt;
mod label;
mod needs;
mod people;
mod policy;
mod realm;
mod revocation;
mod veto;
mod writes;

pub use auth::AuthContext;
pub(crate) use frame::FrameOps;
pub use grants::Right;
pub use needs::{Need, needs};
pub(crate) use policy::Principal;
pub(crate) use realm::Realm;
pub(crate) use writes::Writes;

use discovery::{Discovery, Refresh};
use dtkv_contract::v1;
use dtkv_credentials::access_file::{AccessFile, Mode};
use dtkv_credentials::fingerprint;
use dtkv_node_base::config::Config;
use dtkv_node_base::peer_v1::AccessRules;
use dtkv_node_base::reload::LastReload;
use dtkv_node_base::telemetry::registered;
use dtkv_node_net::accept::Entrance;
use dtkv_node_net::audit::Line;
use dtkv_text::input;
use futures::future::join_all;
use policy::Policy;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// The access rules of one node, and the settings and metrics that belong to them.
pub struct AccessControl {
    /// The node's certificate, its open connections and its audit log.
    pub entrance: Arc<Entrance>,
    file: Option<PathBuf>,
    is_operate_open: bool,
    /// Whether `access.open_operate` is explicitly true, and not just by default.
    is_operate_open_by_choice: bool,
    loopback_operates: bool,
    loopback_overrides_rules: bool,
    connections_max: u32,
    policy: watch::Sender<Arc<Policy>>,
    find_realm: OnceLock<realm::FindRealm>,
    reading: LastReload,
    refused: IntCounterVec,
    key_refreshes: IntCounterVec,
    mode: IntGaugeVec,
    differing_peers: IntGauge,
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
        let key_refreshes = Opts::new(
            "dtkv_access_key_refreshes_total",
            "Attempts to fetch the keys of OpenID Connect providers.",
        );
        let key_refreshes = registered(registry, IntCounterVec::new(key_refreshes, &["outcome"]));
        for refresh in Refresh::ALL {
            key_refreshes.with_label_values(&[refresh.label()]).reset();
        }
        let mode = if config.access.file.is_some() { Mode::Enforce } else { Mode::Off };
        let limits = &config.limits;
        if config.access.file.is_some() {
            entrance.peers.set_own(AccessRules::default());
        } else if config.audit.file.is_some() {
            entrance.audit.write(rules_line("mode off, no file".to_owned()));
        }
        let modes = Opts::new("dtkv_access_mode", "1 for the mode of the access rules in effect, else 0.");
        let differing = IntGauge::new(
            "dtkv_access_differing_peers",
            "Other nodes that have last reported other access rules.",
        );
        AccessControl {
            entrance,
            file: config.access.file.clone(),
            is_operate_open: config.is_operate_open(),
            is_operate_open_by_choice: config.access.open_operate == Some(true),
            loopback_operates: config.access.loopback_operates,
            loopback_overrides_rules: config.access.loopback_overrides_rules == Some(true),
            mode: registered(registry, IntGaugeVec::new(modes, &["mode"])),
            differing_peers: registered(registry, differing),
            connections_max: limits
                .connections_per_identity_max
                .unwrap_or(limits.connections_max.div_ceil(2)),
            policy: watch::Sender::new(Arc::new(Policy::without_rules(mode))),
            find_realm: OnceLock::new(),
            reading: LastReload::new(registered(registry, failures)),
            refused,
            key_refreshes,
        }
    }

    /// Reloads the access file, with blocking I/O. If the file is missing or invalid, the previous rules stay in
    /// effect.
    pub fn reload(&self) {
        let Some(path) = &self.file else { return };
        let known = self.policy.borrow().clone();
        let loaded = load(path, &known).map(|policy| {
            let Some(policy) = policy else { return };
            tracing::info!(mode = policy.mode.name(), hash = policy.hash, "loaded the access file");
            policy.warnings().for_each(|warning| tracing::warn!("access.file: {warning}"));
            let rules = AccessRules { mode: policy.mode.name().to_owned(), file_hash: policy.hash.clone() };
            let describe = |policy: &Policy| format!("mode {}, file {}", policy.mode.name(), policy.hash);
            let mut detail = describe(&policy);
            let before = self.policy.send_replace(Arc::new(policy));
            if !known.hash.is_empty() {
                detail += &format!("; before: {}", describe(&before));
            }
            self.entrance.audit.write(rules_line(detail));
            self.close_revoked();
            self.entrance.peers.set_own(rules);
        });
        self.reading.record(loaded);
    }

    /// Keeps the signing keys of the configured OpenID Connect providers up to date. Never returns.
    pub async fn refresh_keys(self: Arc<Self>, interval: Duration) {
        let mut policies = self.policy.subscribe();
        loop {
            let current: Vec<Arc<Discovery>> = policies.borrow().discoveries().cloned().collect();
            let runs = join_all(current.iter().map(|it| it.run(interval, |refresh| self.apply(refresh))));
            let has_others = |policy: &Arc<Policy>| {
                !policy.discoveries().map(Arc::as_ptr).eq(current.iter().map(Arc::as_ptr))
            };
            tokio::select! {
                biased;
                _ = policies.wait_for(has_others) => {}
                _ = runs, if !current.is_empty() => {}
            }
        }
    }

    /// Records the result of a key refresh. If the keys have changed, all tokens are verified again, including those of
    /// open streams.
    fn apply(&self, refresh: Refresh) {
        if refresh == Refresh::Changed {
            self.policy.send_modify(|policy| policy.clear_token_cache());
        }
        self.key_refreshes.with_label_values(&[refresh.label()]).inc();
    }

    /// Updates the gauges and makes open streams authenticate again. Call it whenever [`Entrance::peers`] has changed.
    pub fn follow_peers(&self) {
        let own = self.policy.borrow().mode;
        for mode in [Mode::Off, Mode::Log, Mode::Enforce] {
            self.mode.with_label_values(&[mode.name()]).set((mode == own).into());
        }
        self.differing_peers.set(self.entrance.peers.differing() as i64);
        self.policy.send_modify(|_| {});
    }

    /// Whether the access file, if one is configured, has been loaded.
    pub fn is_ready(&self) -> bool {
        self.file.is_none() || !self.policy.borrow().hash.is_empty()
    }

    /// Why the last reload of the access file failed, if it did.
    pub fn problem(&self) -> Option<String> {
        self.reading.problem()
    }

    /// A warning about the first issuer whose keys cannot be fetched or used.
    pub fn warning(&self) -> Option<String> {
        let policy = self.policy.borrow();
        let warning = policy.unusable_issuers().next();
        if policy.mode == Mode::Off { None } else { warning }
    }

    /// The mode and file hash of the rules in effect, for status reports.
    pub fn state(&self) -> v1::AccessState {
        let policy = self.policy.borrow();
        v1::AccessState {
            mode: policy.mode.name().to_owned(),
            file_hash: policy.hash.clone(),
            problem: self.problem().unwrap_or_default(),
            open_operate: self.is_operate_open && policy.mode != Mode::Enforce,
            supports_oidc: true,
        }
    }
}

/// Checks an access file, and returns warnings.
///
/// # Errors
/// If the file cannot be read or is invalid.
pub fn check_file(path: &Path) -> Result<Vec<String>, String> {
    Ok(load(path, &Policy::without_rules(Mode::Off))?.iter().flat_map(Policy::warnings).collect())
}

fn rules_line(detail: String) -> Line {
    Line { verb: "rules", count: 1, outcome: "ok", detail: Some(detail), ..Line::default() }
}

/// Reads and parses the access file. Returns `None` if its hash is still that of `known`.
fn load(path: &Path, known: &Policy) -> Result<Option<Policy>, String> {
    let read = || -> anyhow::Result<Option<Policy>> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(input::TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        anyhow::ensure!(
            bytes.len() <= input::TEXT_BYTES_MAX,
            "it is larger than the limit of {} bytes",
            input::TEXT_BYTES_MAX
        );
        let hash = fingerprint(&bytes);
        if hash == known.hash {
            return Ok(None);
        }
        Ok(Some(Policy::new(AccessFile::parse(&input::read(&bytes[..])?)?, hash, known)?))
    };
    read().map_err(|problem| format!("cannot use access.file = {}: {problem}", path.display()))
}
