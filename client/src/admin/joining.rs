//! Decides whether empty nodes may join. An initialization continues the cluster that some of its nodes already have, so a
//! wrong address, or a name with a second one, would otherwise put empty nodes into a running cluster.

use super::Admin;
use super::init::{Member, address_of};
use super::known::ClusterSurvey;
use crate::channel::{Address, admin_over};
use crate::error::Error;
use crate::v1::failure::Reason;
use crate::v1::{IdentityRequest, NodeStatus};
use futures::future::{join_all, try_join_all};
use std::time::Duration;
use tokio::time::timeout;

/// A load balancer hides its nodes, so only further connections show where a name leads.
const CONNECTIONS_PER_NAME: usize = 8;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Admin {
    /// Checks that the endpoints do not lead to both an empty node and a member with its id. Lists of nodes show only
    /// one of the two.
    ///
    /// # Errors
    /// `Precondition` if they do.
    #[doc(hidden)]
    pub async fn check_node_ids(&self) -> Result<(), Error> {
        let found = self.find_nodes(self.shared().router.endpoints()).await?;
        check_pairs(&found, |empty, member| empty.node_id == member.node_id)
    }

    /// Like [`Admin::check_node_ids`]. An initialization also needs names that do not lead to both kinds of node.
    pub(super) async fn check_addresses(&self, listed: &[Member]) -> Result<(), Error> {
        let mut found = self.find_nodes(listed.iter().map(|node| node.asked.clone()).collect()).await?;
        found.extend_from_slice(listed);
        check_pairs(&found, |empty, member| empty.node_id == member.node_id || empty.asked == member.asked)
    }

    /// Finds the nodes at all known addresses, and further ones behind these endpoints. Returns none if the client has
    /// met no cluster, because no conflict is possible then.
    async fn find_nodes(&self, mut endpoints: Vec<Address>) -> Result<Vec<Member>, Error> {
        let channels = &self.shared().channels;
        if !channels.has_met_cluster() {
            return Ok(Vec::new());
        }
        endpoints.retain(|endpoint| channels.is_name(endpoint));
        let mut probes = Vec::new();
        for name in &endpoints {
            probes.extend((0..CONNECTIONS_PER_NAME).map(|_| self.probe(name.clone())));
        }
        let behind_names = join_all(probes).await.into_iter().flatten();
        let round = self.ask_all(|node| async move { node.identity().await }).await?;
        let known = round.answers.into_iter().map(|(asked, identity)| Member::new(asked, identity));
        Ok(known.chain(behind_names).collect())
    }

    async fn probe(&self, name: Address) -> Option<Member> {
        let mut admin = admin_over(self.shared().channels.open_another(&name).ok()?.connection);
        let answer = timeout(PROBE_TIMEOUT.min(self.timeout), admin.identity(IdentityRequest {})).await;
        Some(Member::new(name, answer.ok()?.ok()?.into_inner()))
    }

    /// Checks that the empty nodes are those that an interrupted initialization of this cluster has left out.
    pub(super) async fn check_interrupted(
        &self,
        listed: &[Member],
        survey: &ClusterSurvey,
    ) -> Result<(), Error> {
        let (empty, joined): (Vec<&Member>, Vec<&Member>) = listed.iter().partition(|node| node.is_empty());
        if empty.is_empty() {
            return Ok(());
        }
        let Some(member) = joined.first() else { return Ok(()) };
        let mut lists = Vec::new();
        for node in &joined {
            let node = self.node(&*node.asked);
            lists.push(async move { node.list_nodes().await });
        }
        let known = Vec::from_iter(try_join_all(lists).await?.into_iter().flat_map(|list| list.nodes));
        for node in empty {
            let Some(why) = objection(node, listed, &known, survey.has_no_groups()) else { continue };
            // A concurrent call may have let it join meanwhile.
            if self.node(&*node.asked).identity().await?.cluster_id.is_empty() {
                let cluster_id = &member.identity.cluster_id;
                return Err(refused(format!(
                    "{node} is empty, but {member} belongs to cluster {cluster_id}, which {why}"
                )));
            }
        }
        Ok(())
    }
}

/// Why an empty node may not join the cluster whose members know these nodes. An initialization introduces only its own
/// nodes, and creates no group before all have joined.
fn objection(empty: &Member, listed: &[Member], known: &[NodeStatus], has_no_groups: bool) -> Option<String> {
    for status in known {
        let Some(address) = &status.address else { continue };
        let id = address.node_id;
        // Members have no contact with a node before it has joined.
        let has_joined = status.tombstone || status.last_contact_ms < u64::MAX;
        if id == empty.node_id && (has_joined || *address != address_of(&empty.asked, &empty.identity)) {
            return Some(format!("has had another n{id}"));
        }
        if listed.iter().all(|node| node.node_id != id) {
            return Some(format!("also has n{id} at {}", address.client_address));
        }
    }
    (!has_no_groups).then(|| "is in use".to_owned())
}

/// Refuses an empty node and a member that are in conflict. With the same incarnation, they are one node that has just
/// joined.
fn check_pairs(found: &[Member], are_in_conflict: impl Fn(&Member, &Member) -> bool) -> Result<(), Error> {
    let (empty, members): (Vec<&Member>, Vec<&Member>) = found.iter().partition(|node| node.is_empty());
    for node in empty {
        let is_other = |member: &Member| member.identity.incarnation != node.identity.incarnation;
        if let Some(member) = members.iter().find(|it| is_other(it) && are_in_conflict(node, it)) {
            let cluster_id = &member.identity.cluster_id;
            return Err(refused(format!("{node} is empty, but {member} belongs to cluster {cluster_id}")));
        }
    }
    Ok(())
}

fn refused(why: String) -> Error {
    let message = format!(
        "{why}; nothing was changed. For a new cluster, give addresses that each lead to one of its nodes only. To add a \
         node to a cluster, start it with a new id, and run dtkv cluster add-nodes"
    );
    Error::did_not_happen(Reason::Precondition, message)
}
