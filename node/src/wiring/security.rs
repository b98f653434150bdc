//! Reloads the certificate and the rules of a node, and warns about insecure settings.

use super::Reloads;
use dtkv_node_api::access::AccessControl;
use dtkv_node_base::clock;
use dtkv_node_base::config::{Config, TlsMode};
use dtkv_node_base::supervisor::{Supervisor, Task};
use dtkv_node_net::accept::Entrance;
use dtkv_node_raft::store::Store;
use dtkv_node_raft::store::identity::NodeIdentity;
use prometheus::Registry;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Reads certificate and rules for the first time.
pub(super) fn open(
    config: &Config,
    identity: &NodeIdentity,
    registry: &Registry,
    supervisor: &Supervisor,
) -> Arc<AccessControl> {
    let entrance = Entrance::supervised(config, registry, supervisor);
    let access = AccessControl::new(config, Arc::new(entrance), registry);
    access.entrance.peers.recall(&identity.access);
    access.entrance.tls.reload(&identity.cluster_id);
    access.reload();
    Arc::new(access)
}

/// Starts the loops that reload the certificate and the rules, refresh the keys of issuers, and follow the rules of the
/// peers.
pub(super) fn spawn_loops(
    config: &Config,
    access: &Arc<AccessControl>,
    store: &Store,
    reloads: &Reloads,
    loops: &mut JoinSet<()>,
) {
    let supervisor = store.supervisor();
    let own_access = access.clone();
    let own_store = store.clone();
    let certificate = move || {
        own_access.entrance.tls.reload(&own_store.cluster_id());
        own_access.check_connections(clock::wall_seconds());
        own_access.entrance.tls.problem().is_none()
    };
    let interval = Duration::from_millis(config.tls.reload_interval_ms);
    loops.spawn(reloads.every(supervisor, "certificate-reload", interval, certificate));

    let own_access = access.clone();
    let rules = move || {
        own_access.reload();
        own_access.problem().is_none()
    };
    let interval = Duration::from_millis(config.access.reload_interval_ms);
    loops.spawn(reloads.every(supervisor, "access-reload", interval, rules));

    let interval = Duration::from_millis(config.access.oidc_refresh_interval_ms);
    loops.spawn(supervisor.guard("issuer-keys", access.clone().refresh_keys(interval)));

    let access = access.clone();
    let store = store.clone();
    loops.spawn(supervisor.run("peer-access", move |task| follow_peers(access, store, task)));
}

/// Acts on what the other nodes report, and stores it for the next start.
async fn follow_peers(access: Arc<AccessControl>, store: Store, task: Task) -> Infallible {
    let mut changes = access.entrance.peers.changes();
    loop {
        access.follow_peers();
        if let Some(peer) = access.entrance.peers.stricter_peer() {
            tracing::error!(
                "access.file is not set, but {peer} enforces rules; this node serves no keys until it has them too"
            );
        }
        match store.save_known_access().await {
            Ok(_) => task.succeeded(),
            Err(failure) => tracing::warn!(%failure, "cannot store what the other nodes report about access"),
        }
        changes.changed().await.expect("this function keeps the sender alive");
    }
}

pub(super) fn notices(config: &Config) -> impl Iterator<Item = String> {
    let mode = config.tls.mode;
    let has_rules = config.access.file.is_some();
    let is_plain = config.listen.insecure_plaintext;
    let all = [
        (
            is_plain && mode == TlsMode::Off,
            "listen.insecure_plaintext = true: traffic is neither encrypted nor authenticated; anyone who can reach the \
             ports can read and write everything",
        ),
        (
            mode == TlsMode::Optional,
            "tls.mode = \"optional\": anyone who can reach listen.peer can act as a node; set it to \"peers\" or \
             \"required\" once all nodes have TLS",
        ),
        (
            mode != TlsMode::Off && !has_rules,
            "access.file is not set: TLS alone keeps nobody out; anyone who can reach listen.client can read and write \
             every key",
        ),
        (
            (is_plain || mode != TlsMode::Off) && config.is_operate_open(),
            "unless access is enforced, anyone who can reach listen.client can destroy groups and change members; set \
             access.open_operate = false",
        ),
    ];
    all.into_iter().filter(|(applies, _)| *applies).map(|(_, notice)| notice.to_owned())
}
