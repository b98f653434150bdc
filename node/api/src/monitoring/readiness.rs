//! Whether this node is ready, and what keeps it from serving.

use crate::monitoring::statuses;
use crate::service::Service;
use dtkv_health::WAIT_MS_MAX;
use dtkv_node_base::ids::NodeId;
use dtkv_node_raft::group::Group;

/// Maximum number of groups that a reason names.
const NAMED_GROUPS_MAX: usize = 20;

impl Service {
    /// Whether this node can serve all of its groups.
    pub fn is_ready(&self) -> bool {
        self.unready_reason().is_none()
    }

    /// Whether this node serves as well as any other would. A group without a quorum does not count against it, unless
    /// this node is probably the one that is partitioned from that quorum.
    pub(crate) fn is_serving(&self) -> bool {
        let may_be_partitioned = self.is_in_minority() || !self.0.store.groups().iter().any(Group::is_ready);
        self.own_unready_reason().is_none()
            && self.0.store.is_ready_among(|group| may_be_partitioned || group.is_at_fault())
    }

    fn is_in_minority(&self) -> bool {
        let transport = &self.0.transport;
        let links = transport.links();
        let reached =
            links.iter().filter(|link| link.connected && transport.can_forward(NodeId(link.node_id))).count();
        reached + 1 < links.len() - reached
    }

    /// Why this node is not ready.
    pub(super) fn unready_reason(&self) -> Option<String> {
        self.own_unready_reason().or_else(|| self.awaited_groups())
    }

    fn awaited_groups(&self) -> Option<String> {
        let store = &self.0.store;
        if store.is_ready() {
            return None;
        }
        let waiting = statuses(store).into_iter().filter(|status| !status.ready).take(NAMED_GROUPS_MAX);
        let named: String = waiting.map(|status| format!(" g{}", status.group_id)).collect();
        Some(format!("waiting for{}", if named.is_empty() { " its groups" } else { &named }))
    }

    /// What keeps this node from serving any group.
    fn own_unready_reason(&self) -> Option<String> {
        let store = &self.0.store;
        if self.0.stopping.is_cancelled() {
            return Some("stopping".to_owned());
        }
        if let Some(file) = self.awaited_file() {
            return Some(format!("waiting for {file}"));
        }
        if self.0.transport.is_removed() {
            return Some("it was permanently removed from the cluster".to_owned());
        }
        if let Err(fence) = self.0.transport.check_fence() {
            return Some(fence.message);
        }
        if store.is_disk_stalled() {
            return Some("the disk is stalled".to_owned());
        }
        if self.is_cut_off() {
            return Some("it cannot open connections to any other node".to_owned());
        }
        None
    }

    /// Whether the node needs others but can call none. Its replicas may still receive entries, and so be ready, but it
    /// cannot forward a call.
    fn is_cut_off(&self) -> bool {
        let links = self.0.transport.links();
        let groups = self.0.store.groups();
        !links.is_empty()
            && links.iter().all(|link| !link.connected && link.unanswered_ms > WAIT_MS_MAX)
            && (groups.is_empty() || !groups.iter().all(Group::is_leader))
    }

    /// The certificate or rules that the node lacks, and why.
    fn awaited_file(&self) -> Option<String> {
        let access = &self.0.access;
        let tls = &self.0.access.entrance.tls;
        if !tls.is_ready() {
            return Some(format!("a certificate: {}", tls.problem().unwrap_or_default()));
        }
        if let Some(peer) = access.entrance.peers.stricter_peer() {
            return Some(format!("rules: access.file is not set, but {peer} enforces some"));
        }
        (!access.is_ready()).then(|| format!("rules: {}", access.problem().unwrap_or_default()))
    }
}
