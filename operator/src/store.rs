//! The connection pool for store nodes: one connection for each node, to the current address of its pod.

use crate::metrics::Metrics;
use dtkv_client::admin::{Admin, NodeAdmin};
use dtkv_client::{Client, Error};
use dtkv_credentials::Credentials;
use dtkv_credentials::names::{Name, Role};
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Port for clients and administration on every node.
pub const CLIENT_PORT: u16 = 9332;
/// A node that does not answer within this time counts as silent.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of calls that change something. The store's own deadlines are shorter.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Identifies a node: the uid of the cluster's object, and the node's id.
type Key = (String, u64);

/// All connections of the process.
pub struct Stores {
    metrics: Metrics,
    connections: Mutex<HashMap<Key, Connection>>,
    /// The TLS settings of each cluster, by the uid of its object.
    tls: Mutex<HashMap<String, Tls>>,
}

/// How to reach the nodes of a cluster that have TLS.
#[derive(Default)]
struct Tls {
    cluster_id: String,
    nodes: BTreeSet<u64>,
    credentials: Option<Arc<Credentials>>,
}

struct Connection {
    address: String,
    endpoint: String,
    credentials: Option<Arc<Credentials>>,
    admin: Admin,
}

impl Stores {
    /// Connections are opened on first use.
    pub fn new(metrics: Metrics) -> Stores {
        Stores { metrics, connections: Mutex::default(), tls: Mutex::default() }
    }

    /// Sets which nodes of a cluster are called over TLS. Without new credentials, the last ones stay in use.
    pub fn secure(
        &self,
        cluster: &str,
        cluster_id: &str,
        nodes: BTreeSet<u64>,
        credentials: Option<Credentials>,
    ) {
        let mut all = self.tls.lock();
        let tls = all.entry(cluster.to_owned()).or_default();
        tls.cluster_id = cluster_id.to_owned();
        tls.nodes = nodes;
        if let Some(new) =
            credentials.filter(|new| tls.credentials.as_ref().is_none_or(|old| old.files() != new.files()))
        {
            tls.credentials = Some(Arc::new(new));
        }
    }

    /// Drops the connections and credentials of a cluster.
    pub fn forget(&self, cluster: &str) {
        self.retain(cluster, |_| false);
        self.tls.lock().remove(cluster);
    }

    /// An admin client for the node at `address` (`host:port`). Its timeout is [`QUERY_TIMEOUT`], or [`CHANGE_TIMEOUT`]
    /// with an epoch. Its leader transfers do not pin the new leader, because only users pin leaders.
    ///
    /// # Errors
    /// If the address is invalid, or the node has TLS and the operator no credentials.
    pub fn node(
        &self,
        cluster: &str,
        node: u64,
        address: &str,
        epoch: Option<u64>,
    ) -> Result<NodeAdmin, Error> {
        let (endpoint, admin) = self.admin(cluster, node, address)?;
        let admin = match epoch {
            Some(epoch) => admin.with_epoch(epoch).with_timeout(CHANGE_TIMEOUT).with_pin(Duration::ZERO),
            None => admin.with_timeout(QUERY_TIMEOUT),
        };
        let calls = admin.node(endpoint.as_str());
        // Without TLS, another pod may have the address by now, so changes name the expected node. Queries need not: an
        // observation checks the node's identity itself.
        Ok(if epoch.is_some() { calls.expecting(node) } else { calls })
    }

    /// The endpoint and the pooled client of a node. With TLS, the endpoint is the node's identity, so that no other
    /// pod can answer at its address. A node with TLS is never called in plaintext.
    fn admin(&self, cluster: &str, node: u64, address: &str) -> Result<(String, Admin), Error> {
        let (scheme, endpoint, credentials) =
            match self.tls.lock().get(cluster).filter(|tls| tls.nodes.contains(&node)) {
                Some(tls) => {
                    let name = Name::new(Role::Node(node), &tls.cluster_id);
                    ("https", format!("{name}:{CLIENT_PORT}"), tls.credentials.clone())
                }
                None => ("http", address.to_owned(), None),
            };
        let mut connections = self.connections.lock();
        let key = (cluster.to_owned(), node);
        if let Some(connection) = connections.get(&key)
            && (connection.address.as_str(), &connection.endpoint) == (address, &endpoint)
            && connection.credentials.as_ref().map(Arc::as_ptr) == credentials.as_ref().map(Arc::as_ptr)
        {
            return Ok((endpoint, connection.admin.clone()));
        }
        let admin = Client::builder()
            .connect_timeout(QUERY_TIMEOUT)
            .fixed_credentials(credentials.clone().unwrap_or_default())
            .address_map([(endpoint.clone(), address.to_owned())])
            .connect_lazily([format!("{scheme}://{endpoint}")])?
            .admin();
        let address = address.to_owned();
        connections.insert(
            key,
            Connection { address, endpoint: endpoint.clone(), credentials, admin: admin.clone() },
        );
        Ok((endpoint, admin))
    }

    /// Admin clients for the nodes of a cluster that its last reconcile has queried.
    pub fn connected(&self, cluster: &str) -> Vec<NodeAdmin> {
        let connections = self.connections.lock();
        let ours = connections.iter().filter(|((of, _), _)| of == cluster);
        ours.map(|(_, it)| it.admin.clone().with_timeout(QUERY_TIMEOUT).node(it.endpoint.as_str())).collect()
    }

    /// Closes the connections to the nodes of a cluster for which `keep` is false.
    pub fn retain(&self, cluster: &str, keep: impl Fn(u64) -> bool) {
        self.connections.lock().retain(|(of, node), _| of != cluster || keep(*node));
    }

    /// Awaits a call, and counts its outcome in the metrics.
    pub async fn count<T>(
        &self,
        method: &str,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let answer = call.await;
        let outcome = match &answer {
            Ok(_) => "ok",
            Err(error) if error.is_definite() => "refused",
            Err(_) => "unknown",
        };
        self.metrics.called(method, outcome);
        answer
    }
}

/// The `host:port` of a node whose pod has this IP address.
pub fn address(pod_ip: &str) -> String {
    if pod_ip.contains(':') { format!("[{pod_ip}]:{CLIENT_PORT}") } else { format!("{pod_ip}:{CLIENT_PORT}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_both_families_are_written_with_their_port() {
        assert_eq!(address("10.0.0.7"), "10.0.0.7:9332");
        assert_eq!(address("fd00::7"), "[fd00::7]:9332");
    }

    #[tokio::test]
    async fn a_node_that_moved_gets_a_new_connection_and_one_that_left_none() {
        let stores = Stores::new(Metrics::default());
        let count = || stores.connections.lock().len();
        let address_of =
            |node| stores.connections.lock().get(&("c".to_owned(), node)).map(|c| c.address.clone());
        stores.node("c", 1, "10.0.0.1:9332", None).expect("an address");
        stores.node("c", 1, "10.0.0.2:9332", Some(3)).expect("an address");
        stores.node("c", 2, "10.0.0.1:9332", None).expect("an address");
        stores.node("d", 1, "10.0.0.9:9332", None).expect("an address");
        assert_eq!((count(), address_of(1).as_deref()), (3, Some("10.0.0.2:9332")));
        stores.retain("c", |node| node == 2);
        assert_eq!((count(), address_of(1)), (2, None));
    }

    #[tokio::test]
    async fn refused_connection_is_a_definite_failure_and_counted() {
        let stores = Stores::new(Metrics::default());
        let node = stores.node("c", 1, "127.0.0.1:1", None).expect("an address");
        let error = stores.count("Identity", node.identity()).await.expect_err("nobody is there");
        assert!(error.is_definite(), "{error}");
        let text = String::from_utf8(stores.metrics.render()).expect("text");
        assert!(
            text.contains("dtkv_operator_store_calls_total{method=\"Identity\",outcome=\"refused\"} 1"),
            "{text}"
        );
    }
}
