//! Leader discovery and the routing table: the known nodes, groups and leaders, merged from the answers of all nodes.

mod detours;
mod others;
mod search;

pub(crate) use detours::{Hop, Wanted};
pub(crate) use others::is_hung;

use crate::channel::connection::Connection;
use crate::channel::{Address, Channels, admin_over, call_error, no_answer, parse_address};
use crate::error::Error;
use crate::metadata::{DISCOVERY, DISCOVERY_ON, SHARDS, SHARDS_ON};
use crate::v1::failure::Reason;
use crate::v1::{GroupStatus, ListGroupsRequest, ListNodesRequest, NodeAddress, NodeStatus, Role};
use detours::Trouble;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use search::Search;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;

/// Timeout for one node.
const ASK_TIMEOUT: Duration = Duration::from_millis(1000);
/// How long to wait for further nodes once one has answered.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);
/// These errors carry no information about the node's groups.
const REFUSALS: [Reason; 7] = [
    // The node's process is fenced, because it is a clone of another.
    Reason::GroupNotReady,
    Reason::Stopping,
    Reason::Internal,
    Reason::ClusterMismatch,
    Reason::Unauthenticated,
    Reason::Forbidden,
    Reason::Overloaded,
];

/// The known nodes, groups and leaders. Pure.
#[derive(Default)]
pub(crate) struct Topology {
    endpoints: Vec<Address>,
    nodes: BTreeMap<u64, Address>,
    groups: FxHashMap<u32, GroupRoute>,
    /// The nodes that have answered and not failed since. The first one gets the calls that any node can answer.
    responsive: Vec<Address>,
    /// The nodes that have answered the last [review](Router::review).
    reviewed: Vec<Address>,
}

struct GroupRoute {
    leader: Option<ReportedLeader>,
    replicas: Vec<u64>,
    round_robin: usize,
    trouble: Trouble,
    /// While the client cannot reach the leader: the nodes that may forward requests. The first one does.
    relays: Vec<Address>,
    /// The term of the leader to which the last detour has led.
    relayed_term: u64,
}

impl Default for GroupRoute {
    /// Starts at a random replica, to distribute the reads of many clients.
    fn default() -> GroupRoute {
        let round_robin = rand::random_range(0..1024);
        let trouble = Trouble::default();
        GroupRoute {
            leader: None,
            replicas: Vec::new(),
            round_robin,
            trouble,
            relays: Vec::new(),
            relayed_term: 0,
        }
    }
}

/// A leader, as named by a node.
struct ReportedLeader {
    term: u64,
    /// The leader named itself.
    by_itself: bool,
    /// It also said that it is ready, which a deposed leader soon is not.
    is_ready: bool,
    address: Address,
}

impl Topology {
    /// The addresses of all endpoints and nodes.
    fn addresses(&self) -> Vec<Address> {
        let all: BTreeSet<&Address> = self.endpoints.iter().chain(self.nodes.values()).collect();
        all.into_iter().cloned().collect()
    }

    fn absorb(&mut self, asked: &Address, nodes: &[NodeStatus], groups: &[GroupStatus]) {
        if !nodes.is_empty() && !self.responsive.contains(asked) {
            self.responsive.push(asked.clone());
        }
        for status in nodes {
            self.absorb_node(status);
        }
        for status in groups {
            self.absorb_group(asked, status);
        }
    }

    fn absorb_node(&mut self, status: &NodeStatus) {
        let Some(node) = &status.address else { return };
        if status.tombstone {
            self.nodes.remove(&node.node_id);
        } else {
            self.learn_node(node);
        }
    }

    fn learn_node(&mut self, node: &NodeAddress) -> Option<Address> {
        let address = parse_address(&node.client_address).ok()?;
        if node.node_id != 0 {
            self.nodes.insert(node.node_id, address.clone());
        }
        Some(address)
    }

    fn absorb_group(&mut self, asked: &Address, status: &GroupStatus) {
        let route = self.groups.entry(status.group_id).or_default();
        for node in [&[status.node_id][..], &status.voters, &status.learners].concat() {
            if !route.replicas.contains(&node) {
                route.replicas.push(node);
            }
        }
        let by_itself = status.role() == Role::Leader;
        let leader = if by_itself { status.node_id } else { status.leader_id };
        let address = self.nodes.get(&leader).or(by_itself.then_some(asked)).cloned();
        let newer = route.leader.as_ref().is_none_or(|known| {
            status.term > known.term || (status.term == known.term && by_itself && !known.by_itself)
        });
        if newer && let Some(address) = address {
            let is_ready = by_itself && status.ready;
            route.leader = Some(ReportedLeader { term: status.term, by_itself, is_ready, address });
        }
    }

    fn leader(&self, group: u32) -> Option<&ReportedLeader> {
        self.groups.get(&group)?.leader.as_ref()
    }

    fn redirect(&mut self, group: u32, leader: &NodeAddress) -> Option<Address> {
        // A node that does not know the leader's address returns only its id.
        let address = self.learn_node(leader).or_else(|| self.nodes.get(&leader.node_id).cloned())?;
        let route = self.groups.entry(group).or_default();
        let term = route.leader.as_ref().map_or(0, |reported| reported.term);
        route.leader =
            Some(ReportedLeader { term, by_itself: false, is_ready: false, address: address.clone() });
        Some(address)
    }

    /// The next replica, by round robin.
    fn replica(&mut self, group: u32) -> Option<Address> {
        let route = self.groups.get_mut(&group)?;
        route.round_robin = route.round_robin.wrapping_add(1);
        let round_robin = route.round_robin;
        let known: Vec<&Address> = route.replicas.iter().filter_map(|node| self.nodes.get(node)).collect();
        (!known.is_empty()).then(|| known[round_robin % known.len()].clone())
    }

    /// All known replicas, and whether each one leads.
    fn replicas(&self, group: u32) -> Vec<(Address, bool)> {
        let Some(route) = self.groups.get(&group) else { return Vec::new() };
        let leads =
            |address: &Address| route.leader.as_ref().is_some_and(|reported| reported.address == *address);
        let known = route.replicas.iter().filter_map(|node| self.nodes.get(node));
        known.map(|address| (address.clone(), leads(address))).collect()
    }

    fn forget_leader(&mut self, group: u32, address: &Address) {
        if let Some(route) = self.groups.get_mut(&group)
            && route.leader.as_ref().is_some_and(|reported| reported.address == *address)
        {
            route.leader = None;
        }
    }

    fn forget_replicas(&mut self, group: u32) {
        if let Some(route) = self.groups.get_mut(&group) {
            route.replicas.clear();
        }
    }
}

/// The result of asking all nodes.
#[derive(Debug, Default)]
pub(crate) struct Discovery {
    /// Number of nodes that answered.
    pub answered: usize,
    /// Failures of the other nodes.
    pub failures: Vec<Error>,
    /// Addresses of nodes of another cluster, which are also in `failures`.
    pub foreign: Vec<Address>,
    /// The client did not wait for all nodes.
    pub is_partial: bool,
    /// The discovery began while the search behind an endpoint's name could still find further nodes.
    pub is_early: bool,
}

impl Discovery {
    /// The result if the caller's deadline passed first.
    pub fn late() -> Discovery {
        let failure = Error::did_not_happen(Reason::Timeout, "the nodes did not answer in time");
        Discovery { failures: vec![failure], is_partial: true, ..Discovery::default() }
    }

    /// Whether all known nodes answered.
    pub fn is_complete(&self) -> bool {
        !self.is_partial && self.failures.is_empty()
    }

    /// The failures in one line, for error messages.
    pub fn failure_text(&self) -> String {
        let failures: Vec<&str> = self.failures.iter().map(Error::message).collect();
        failures.join("; ")
    }

    /// The error if all known addresses lead to another cluster.
    pub fn mismatch(&self) -> Option<Error> {
        let is_all = !self.is_partial && self.answered == 0 && self.foreign.len() == self.failures.len();
        if self.foreign.is_empty() || !is_all {
            return None;
        }
        let advice = "check the endpoints, or create a new client to use the other cluster";
        let message = format!("{}; {advice}", self.failure_text());
        Some(Error::did_not_happen(Reason::ClusterMismatch, message))
    }

    /// The error if all known nodes refuse the credentials.
    pub fn refusal(&self) -> Option<Error> {
        let is_all = !self.is_partial && self.answered == 0 && self.failures.iter().all(is_refusal);
        if is_all { self.failures.first().cloned() } else { None }
    }

    fn failed(&mut self, address: Address, error: Error) {
        if error.reason() == Reason::ClusterMismatch {
            self.foreign.push(address);
        }
        self.failures.push(error);
    }
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.reason(), Reason::Unauthenticated | Reason::Forbidden)
}

/// Finds the nodes for requests.
pub(crate) struct Router {
    topology: Mutex<Topology>,
    /// Locked while the client asks the nodes.
    asking: tokio::sync::Mutex<()>,
    /// When the client last asked about nodes that do not answer. Locked while it asks.
    asked_others: tokio::sync::Mutex<Option<Instant>>,
    /// A group needs a [review](Router::review).
    pub troubled: Notify,
    search: Search,
    /// The last refusal of the credentials by any node. It outlasts a discovery that the deadline ends.
    refusal: Mutex<Option<Error>>,
    /// A node has refused the credentials.
    refused: Notify,
}

impl Router {
    pub fn new(endpoints: Vec<Address>) -> Router {
        let topology = Topology { endpoints, ..Topology::default() };
        Router {
            refusal: Mutex::default(),
            refused: Notify::new(),
            topology: Mutex::new(topology),
            asking: tokio::sync::Mutex::default(),
            asked_others: tokio::sync::Mutex::default(),
            troubled: Notify::new(),
            search: Search::default(),
        }
    }

    pub fn endpoints(&self) -> Vec<Address> {
        self.topology.lock().endpoints.clone()
    }

    pub fn last_refusal(&self) -> Option<Error> {
        self.refusal.lock().clone()
    }

    /// Waits until a node refuses the credentials in a discovery.
    pub async fn next_refusal(&self) -> Error {
        loop {
            self.refused.notified().await;
            if let Some(refusal) = self.last_refusal() {
                return refusal;
            }
        }
    }

    pub fn addresses(&self) -> Vec<Address> {
        self.topology.lock().addresses()
    }

    pub fn nodes(&self) -> BTreeMap<u64, Address> {
        self.topology.lock().nodes.clone()
    }

    pub fn node(&self, node: u64) -> Option<Address> {
        self.topology.lock().nodes.get(&node).cloned()
    }

    pub fn leader(&self, group: u32) -> Option<Address> {
        self.topology.lock().leader(group).map(|reported| reported.address.clone())
    }

    /// All known replicas, and whether each one leads.
    pub fn replicas(&self, group: u32) -> Vec<(Address, bool)> {
        self.topology.lock().replicas(group)
    }

    /// A node for calls that any node can answer; `None` if one has to be found.
    pub fn any_node(&self) -> Option<Address> {
        self.topology.lock().responsive.first().cloned()
    }

    /// Makes [`Router::any_node`] prefer a responsive node that has a replica of this group.
    pub fn prefer_replica(&self, group: u32) {
        let mut topology = self.topology.lock();
        let replicas = topology.replicas(group);
        topology.responsive.sort_by_key(|node| !replicas.iter().any(|(replica, _)| replica == node));
    }

    /// Stops [`Router::any_node`] from choosing a node at which a call has failed.
    pub fn mark_unresponsive(&self, address: &Address) {
        self.topology.lock().responsive.retain(|other| other != address);
    }

    pub fn knows_group(&self, group: u32) -> bool {
        self.topology.lock().groups.get(&group).is_some_and(|route| !route.replicas.is_empty())
    }

    /// Merges the nodes and groups that the node at an address has returned.
    pub fn absorb(&self, asked: &Address, nodes: &[NodeStatus], groups: &[GroupStatus]) {
        self.topology.lock().absorb(asked, nodes, groups);
    }

    /// Asks one node for its replicas.
    pub async fn visit(&self, channels: &Channels, address: &Address) -> Result<Vec<GroupStatus>, Error> {
        let (nodes, groups) = query_node(channels, address.clone()).await.1?;
        self.absorb(address, &nodes, &groups);
        Ok(groups)
    }

    /// Records the leader that a node has named. `None` if its address is unknown.
    pub fn redirect(&self, group: u32, leader: &NodeAddress) -> Option<Address> {
        self.topology.lock().redirect(group, leader)
    }

    /// Asks the nodes until the leader of each wanted group has answered, or all nodes have. A concurrent caller waits
    /// for that result, and asks again only if it still needs a leader.
    pub async fn discover(&self, channels: &Channels, wanted: &[u32]) -> Discovery {
        let busy = self.asking.try_lock().is_err();
        let _turn = self.asking.lock().await;
        if busy && !wanted.is_empty() && wanted.iter().all(|&group| self.leader(group).is_some()) {
            return Discovery { is_partial: true, ..Discovery::default() };
        }
        self.ask_all(channels, wanted).await
    }

    async fn ask_all(&self, channels: &Channels, wanted: &[u32]) -> Discovery {
        self.search.wanted.notify_one();
        let mut discovery = Discovery { is_early: self.is_searching(channels), ..Discovery::default() };
        let mut asked: BTreeSet<Address> = self.addresses().into_iter().collect();
        let mut answers: FuturesUnordered<_> =
            asked.iter().cloned().map(|address| query_node(channels, address)).collect();
        for &group in wanted {
            self.topology.lock().forget_replicas(group);
        }
        let mut wait_max = ASK_TIMEOUT * 2;
        loop {
            let (address, answer) = match tokio::time::timeout(wait_max, answers.next()).await {
                Ok(Some(answer)) => answer,
                Ok(None) => return discovery,
                Err(_) => {
                    discovery.is_partial = true;
                    return discovery;
                }
            };
            match answer {
                Ok((nodes, groups)) => {
                    wait_max = STRAGGLER_TIMEOUT;
                    discovery.answered += 1;
                    self.topology.lock().absorb(&address, &nodes, &groups);
                    if search::is_member(channels, &nodes, &groups) {
                        self.end_search();
                    }
                }
                Err(error) => {
                    if is_refusal(&error) {
                        *self.refusal.lock() = Some(error.clone());
                        self.refused.notify_waiters();
                    }
                    discovery.failed(address, error);
                }
            }
            if !wanted.is_empty() && self.all_leaders_confirmed(wanted) {
                discovery.is_partial = true;
                return discovery;
            }
            for address in self.addresses() {
                if asked.insert(address.clone()) {
                    answers.push(query_node(channels, address));
                }
            }
        }
    }

    /// Whether the replicas of all groups are known again, and each leader has confirmed its role.
    fn all_leaders_confirmed(&self, wanted: &[u32]) -> bool {
        let topology = self.topology.lock();
        wanted.iter().all(|group| {
            let route = topology.groups.get(group).filter(|route| !route.replicas.is_empty());
            route.and_then(|route| route.leader.as_ref()).is_some_and(|reported| reported.by_itself)
        })
    }
}

type Listing = Result<(Vec<NodeStatus>, Vec<GroupStatus>), Error>;

async fn query_node(channels: &Channels, address: Address) -> (Address, Listing) {
    let answer = match tokio::time::timeout(ASK_TIMEOUT, ask_node(channels, &address)).await {
        Ok(answer) => answer,
        Err(_) => Err(Error::did_not_happen(Reason::Timeout, no_answer(&address, ASK_TIMEOUT))),
    };
    (address, answer)
}

async fn ask_node(channels: &Channels, address: &Address) -> Listing {
    let connection = channels.get(address)?;
    let replaced = connection.replaced.clone();
    // The search replaces connections that hang, so ask again on the replacement.
    let over_the_next = async {
        replaced.cancelled().await;
        Box::pin(ask_over(channels, address, channels.get(address)?)).await
    };
    tokio::select! {
        biased;
        listing = ask_over(channels, address, connection) => listing,
        listing = over_the_next => listing,
    }
}

async fn ask_over(channels: &Channels, address: &Address, connection: Connection) -> Listing {
    let mut admin = admin_over(connection);
    let mut same = admin.clone();
    let mut with_shards = for_discovery(ListGroupsRequest {});
    with_shards.metadata_mut().insert(SHARDS, MetadataValue::from_static(SHARDS_ON));
    let nodes = for_discovery(ListNodesRequest {});
    let answers = tokio::try_join!(admin.list_nodes(nodes), same.list_groups(with_shards));
    let is_empty = |answer: &tonic::Response<crate::v1::ListGroupsResponse>| {
        answer.get_ref().groups.is_empty() && !answer.metadata().contains_key(crate::cluster_id::METADATA)
    };
    match answers {
        // An empty node does not prove that a group is gone: the cluster may be about to be restored.
        Ok((_, groups)) if channels.has_met_cluster() && is_empty(&groups) => Err(Error::did_not_happen(
            Reason::GroupNotReady,
            format!("{address} has not joined a cluster yet"),
        )),
        Ok((nodes, groups)) => Ok((nodes.into_inner().nodes, groups.into_inner().groups)),
        Err(status) => match call_error(address, &status).of_read() {
            error if status.details().is_empty() || REFUSALS.contains(&error.reason()) => Err(error),
            // A node that has not joined a cluster yet returns an error, but is reachable.
            _ => Ok((Vec::new(), Vec::new())),
        },
    }
}

/// Marks a request as discovery, which a node answers from memory. A node whose disk stalls can still serve reads, and
/// so must be found.
fn for_discovery<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(DISCOVERY, MetadataValue::from_static(DISCOVERY_ON));
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64) -> NodeStatus {
        let address =
            NodeAddress { node_id: id, client_address: format!("n{id}:9332"), ..NodeAddress::default() };
        NodeStatus { address: Some(address), ..NodeStatus::default() }
    }

    pub(super) fn status(node_id: u64, role: Role, term: u64, leader_id: u64) -> GroupStatus {
        GroupStatus { group_id: 1, node_id, role: role.into(), term, leader_id, ..GroupStatus::default() }
    }

    pub(super) fn topology(answers: &[GroupStatus]) -> Topology {
        let mut topology = Topology::default();
        for status in answers {
            let asked: Address = format!("n{}:9332", status.node_id).into();
            topology.absorb(&asked, &[node(1), node(2), node(3)], std::slice::from_ref(status));
        }
        topology
    }

    pub(super) fn leader(topology: &Topology) -> Option<&str> {
        topology.leader(1).map(|reported| &*reported.address)
    }

    #[test]
    fn leader_of_the_highest_term_wins_in_any_order() {
        let old = status(1, Role::Leader, 3, 1);
        let hearsay = status(3, Role::Follower, 4, 2);
        assert_eq!(leader(&topology(&[old.clone(), hearsay.clone()])), Some("n2:9332"));
        assert_eq!(leader(&topology(&[hearsay, old])), Some("n2:9332"));
    }

    #[test]
    fn group_without_leader_has_no_route_but_is_known() {
        let mut topology = topology(&[status(1, Role::Candidate, 3, 0)]);
        assert_eq!(leader(&topology), None);
        assert_eq!(topology.replica(1).as_deref(), Some("n1:9332"));
    }

    #[test]
    fn leader_is_forgotten_only_by_its_address() {
        let mut topology = topology(&[status(1, Role::Leader, 3, 1)]);
        topology.forget_leader(1, &"n2:9332".into());
        assert_eq!(leader(&topology), Some("n1:9332"));
        topology.forget_leader(1, &"n1:9332".into());
        assert_eq!(leader(&topology), None);
    }

    #[test]
    fn redirect_without_an_address_uses_the_known_one() {
        let mut topology = topology(&[status(1, Role::Leader, 3, 1)]);
        let hint = |node_id| NodeAddress { node_id, ..NodeAddress::default() };
        assert_eq!(topology.redirect(1, &hint(2)).as_deref(), Some("n2:9332"));
        assert_eq!(leader(&topology), Some("n2:9332"));
        assert_eq!(topology.redirect(1, &hint(9)), None);
    }

    #[test]
    fn discovery_continues_until_the_replicas_are_known_again() {
        let router = Router::new(Vec::new());
        *router.topology.lock() = topology(&[status(1, Role::Leader, 1, 1)]);
        assert!(router.all_leaders_confirmed(&[1]));
        router.topology.lock().forget_replicas(1);
        assert!(
            !router.all_leaders_confirmed(&[1]),
            "a node that cannot be reached may be the first to answer"
        );
    }

    #[test]
    fn replicas_take_turns() {
        let mut topology = topology(&[
            status(1, Role::Leader, 1, 1),
            status(2, Role::Follower, 1, 1),
            status(3, Role::Follower, 1, 1),
        ]);
        let mut seen: Vec<Address> = (0..3).filter_map(|_| topology.replica(1)).collect();
        seen.sort();
        seen.dedup();
        assert_eq!(seen.len(), 3);
    }

    #[test]
    fn tombstoned_node_is_dropped() {
        let mut topology = topology(&[status(1, Role::Leader, 1, 1)]);
        topology.absorb_node(&NodeStatus { tombstone: true, ..node(3) });
        assert_eq!(topology.addresses().len(), 2);
    }
}
