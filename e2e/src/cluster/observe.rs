//! Queries about the state of a cluster, and waiting for a state.

use super::Cluster;
use crate::checker::promise;
use crate::checker::wait::wait_until;
use anyhow::{Context, Result};
use dtkv_client::v1::{GroupStatus, Role, TreeDigestResponse};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const HTTP_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends an HTTP GET request, and returns status and body.
///
/// # Errors
/// When the server does not respond.
pub async fn http_get(address: &str, path: &str) -> Result<(u16, String)> {
    timeout(HTTP_TIMEOUT, exchange(address, path)).await.context("no HTTP answer in time")?
}

async fn exchange(address: &str, path: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").context("an HTTP head")?;
    let status = head.split_whitespace().nth(1).context("a status")?.parse()?;
    Ok((status, body.to_owned()))
}

impl Cluster {
    /// Waits until the nodes store the labels of owners. They begin a moment after the cluster was formed.
    ///
    /// # Errors
    /// When one does not.
    pub async fn wait_for_labels(&self) -> Result<()> {
        for id in self.running() {
            let has_format = async || Ok(self.admin(id).identity().await?.disk_format_version >= 6);
            wait_until("data format 6", crate::checker::wait::WAIT_TIMEOUT, has_format).await?;
        }
        Ok(())
    }

    /// Waits until every group has a leader that serves requests.
    ///
    /// # Errors
    /// When that takes longer than half a minute.
    pub async fn wait_ready(&self) -> Result<()> {
        let groups = self.groups();
        Ok(self.client().admin().wait_ready(&groups, Duration::from_secs(30), |_, _| {}).await?)
    }

    /// Waits until the group has a leader that a quorum confirms, and returns its node id.
    ///
    /// # Errors
    /// When that takes longer than half a minute.
    pub async fn leader(&self, group: u32) -> Result<u64> {
        let what = format!("a leader of g{group}");
        wait_until(&what, Duration::from_secs(30), async || {
            let status = self.client().admin().group_status(group, true).await?;
            Ok(if status.confirmed { Ok(status.node_id) } else { Err(status) })
        })
        .await
    }

    /// The status of the group according to one replica.
    ///
    /// # Errors
    /// When the node does not respond.
    pub async fn status(&self, node: u64, group: u32) -> Result<GroupStatus> {
        Ok(self.admin(node).group_status(group, false).await?)
    }

    /// A running follower of the group.
    ///
    /// # Errors
    /// When there is none.
    pub async fn follower(&self, group: u32) -> Result<u64> {
        let leader = self.leader(group).await?;
        let voters = self.status(leader, group).await?.voters;
        let is_follower = |node: &u64| *node != leader && voters.contains(node);
        self.running().find(is_follower).with_context(|| format!("a follower of g{group}"))
    }

    /// The groups that a node leads.
    ///
    /// # Errors
    /// When the node does not respond.
    pub async fn groups_led_by(&self, node: u64) -> Result<Vec<u32>> {
        let groups = self.admin(node).list_groups().await?.groups;
        Ok(groups.iter().filter(|group| group.role() == Role::Leader).map(|group| group.group_id).collect())
    }

    /// Waits until these replicas of a group have applied the same index, and checks that their trees are equal.
    ///
    /// # Errors
    /// When two trees differ at the same index, or the replicas do not reach the same index in time.
    pub async fn same_digest(&self, group: u32, nodes: &[u64]) -> Result<TreeDigestResponse> {
        let what = format!("the replicas of g{group} to reach the same index");
        let digests = wait_until(&what, Duration::from_secs(30), async || {
            let mut digests = Vec::new();
            for &node in nodes {
                digests.push((node, self.admin(node).tree_digest(group).await?));
            }
            let are_level = digests.windows(2).all(|pair| pair[0].1.applied_index == pair[1].1.applied_index);
            Ok(if are_level { Ok(digests) } else { Err(digests) })
        })
        .await?;
        let (_, first) = digests.first().context("no nodes to compare")?;
        let is_same = digests.iter().all(|(_, digest)| digest == first);
        promise!(is_same, "the trees of g{group} differ at the same index: {digests:#?}");
        Ok(first.clone())
    }

    /// The sum of all samples of a node's metrics whose line starts with `name`.
    ///
    /// # Errors
    /// When the node has no such metric.
    pub async fn metric(&self, node: u64, name: &str) -> Result<f64> {
        let (_, body) = http_get(&self.node(node).http_address(), "/metrics").await?;
        let lines = body.lines().filter(|line| line.starts_with(name));
        let values = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
        values.reduce(|a, b| a + b).with_context(|| format!("n{node} has no metric {name}"))
    }
}
