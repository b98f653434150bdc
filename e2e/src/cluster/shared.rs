//! A cluster for all tests that do not start, stop or configure nodes. Each test gets separate groups, and
//! may create keyspaces.

use super::{Cluster, ClusterOptions, NodeProcess, Ports, security};
use anyhow::{Context, Result};
use dtkv_client::admin::NewKeyspace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Environment variable with the path of a file that describes the shared cluster.
pub const SHARED: &str = "DTKV_TEST_STORE";

const NODES: u64 = 3;
/// No test uses more groups than this.
const GROUPS_MAX: u32 = 8;
/// Above the ids of the initial groups.
const FIRST_GROUP: u32 = 1_000;
/// Each test takes one of this many ranges of ids.
const ID_RANGES: u32 = 10_000_000;

/// Addresses and files of a cluster that another program started.
#[derive(Debug, Serialize, Deserialize)]
struct Description {
    cluster_id: String,
    credentials: Option<PathBuf>,
    nodes: Vec<(u64, Ports, PathBuf)>,
}

/// The settings of the shared cluster. None of them may change what other tests observe.
fn options(groups: u32) -> ClusterOptions {
    ClusterOptions::new(NODES, groups).with("access.browser_hosts", r#"["kv.example"]"#)
}

impl Cluster {
    /// Starts the cluster that tests share.
    pub(crate) async fn start_shared() -> Result<Cluster> {
        Cluster::launch_shareable("shared", 1).await
    }

    /// Starts a cluster with a catalog, like those of users, by creating the unused keyspace `shared`. Otherwise the
    /// order of the tests would decide whether one runs beside a catalog.
    async fn launch_shareable(name: &str, groups: u32) -> Result<Cluster> {
        let cluster = Cluster::launch(name, options(groups)).await?;
        cluster
            .client
            .admin()
            .keyspace_create(&NewKeyspace::new("shared"))
            .await
            .context("create a keyspace")?;
        Ok(cluster)
    }

    /// Creates groups for this test on the shared cluster that `DTKV_TEST_STORE` describes. If the variable is not set,
    /// starts a cluster for this test. The test must not start, stop or configure nodes.
    ///
    /// # Errors
    /// When the cluster cannot be reached or started.
    pub async fn share(name: &str, groups: u32) -> Result<Cluster> {
        let Some(file) = std::env::var_os(SHARED) else {
            eprintln!("{name}: starting a separate cluster because {SHARED} is not set");
            return Cluster::launch_shareable(name, groups).await;
        };
        let text = std::fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        let Description { cluster_id, credentials, nodes } = serde_json::from_str(&text)?;
        let foreign = |(id, ports, path)| (id, NodeProcess::foreign(id, ports, path));
        let nodes: BTreeMap<u64, NodeProcess> = nodes.into_iter().map(foreign).collect();
        let client = security::builder(credentials.as_deref())
            .connect(nodes.values().map(NodeProcess::client_address))
            .await?;
        // Random, and not from the process id: those repeat within one run, and the groups of earlier tests remain.
        let first = FIRST_GROUP + rand::random_range(0..ID_RANGES) * GROUPS_MAX;
        let cluster = Cluster {
            name: name.to_owned(),
            options: options(groups),
            nodes,
            client,
            cluster_id,
            groups: (first..first + groups).collect(),
            keyspace: None,
            directory: None,
            cuts: None,
            keys: None,
            credentials,
        };
        for &group in &cluster.groups {
            // At index 0, like the groups of a cluster that a test starts itself. The leader comes last.
            let leader = u64::from(group) % NODES + 1;
            for node in (1..=NODES).filter(|node| *node != leader).chain([leader]) {
                let admin = cluster.admin(node);
                let members = Vec::from_iter(1..=NODES);
                let created = admin.bootstrap(&cluster.cluster_id, group, members, "shared", Some(leader));
                created.await.context("create a group for this test")?;
            }
        }
        cluster.wait_ready().await?;
        Ok(cluster)
    }

    /// The first group of this test.
    pub fn group(&self) -> u32 {
        self.groups[0]
    }

    /// A name for a keyspace that no other test uses.
    pub fn keyspace_name(&self) -> String {
        format!("{}-{}", self.name, self.group())
    }

    /// The id after the groups of this test, which no other test uses.
    ///
    /// # Panics
    /// When the test already uses all ids that it has on the shared cluster.
    pub fn spare_group(&self) -> u32 {
        let count = self.groups.len() as u32;
        assert!(count < GROUPS_MAX, "a test has only {GROUPS_MAX} group ids; use fewer groups");
        self.group() + count
    }

    /// Writes a description of this cluster that [`Cluster::share`] reads in other programs.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn describe(&self, file: &Path) -> Result<()> {
        let node = |node: &NodeProcess| (node.id, node.ports, node.directory().to_owned());
        let nodes = self.nodes.values().map(node).collect();
        let text = serde_json::to_vec(&Description {
            cluster_id: self.cluster_id.clone(),
            credentials: self.credentials.clone(),
            nodes,
        })?;
        std::fs::write(file, text).with_context(|| format!("write {}", file.display()))
    }
}
