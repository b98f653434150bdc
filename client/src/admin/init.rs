//! Idempotent procedures of several requests: initialize a cluster, create or destroy a group.

use super::beginning::FirstIndexPlan;
use super::known::{ClusterSurvey, no_member_answers};
use super::placing::place_group;
use super::{Admin, NodeAdmin, planner_input};
use crate::channel::{Address, parse_address};
use crate::error::Error;
use crate::keyspace::CATALOG_GROUP;
use crate::placement::first_index::beginning_at;
use crate::placement::{self, GroupPlacement, Layout, PlacementError};
use crate::v1::failure::Reason;
use crate::v1::{IdentityResponse, NodeAddress};
use futures::future::{join_all, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const GROUPS_AT_ONCE: usize = 16;
/// Maximum number of times that a group can be created again with the same members.
pub(super) const LIVES_MAX: u32 = 10_000;

/// Options of [`Admin::cluster_init`].
#[derive(Clone, Debug)]
pub struct ClusterInit {
    /// Addresses of all nodes, `host:port`. If empty, the endpoints of the client are used.
    pub endpoints: Vec<String>,
    /// Number of groups. Their ids start at 1.
    pub groups: u32,
    /// Replicas of each group: 1, or 3 to tolerate the loss of one node.
    pub replicas: usize,
    /// Id of the cluster. By default, the id that some of the nodes already have, the one in their certificates, or a
    /// new one.
    pub cluster_id: Option<String>,
    /// How long to wait for the leaders of all groups.
    pub ready_timeout: Duration,
}

impl ClusterInit {
    /// Uses the endpoints of the client and the default cluster id, and waits 30 s for leaders.
    pub fn new(groups: u32, replicas: usize) -> ClusterInit {
        ClusterInit {
            endpoints: Vec::new(),
            groups,
            replicas,
            cluster_id: None,
            ready_timeout: Duration::from_secs(30),
        }
    }
}

/// Progress of [`Admin::cluster_init`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitProgress {
    /// A node has returned its id.
    Identified {
        /// Id of the node.
        node_id: u64,
        /// Address of the node.
        address: String,
    },
    /// The id of the cluster is determined.
    ClusterId {
        /// Id of the cluster.
        cluster_id: String,
        /// Whether no node had this id before.
        is_new: bool,
    },
    /// A node has joined the cluster.
    Joined {
        /// Id of the node.
        node_id: u64,
    },
    /// All members of a group have their replicas.
    Bootstrapped {
        /// Id of the group.
        group_id: u32,
        /// Whether a replica was missing before.
        created: bool,
    },
    /// Leaders were elected.
    Ready {
        /// Number of groups with a leader.
        ready: usize,
        /// Number of all groups.
        total: usize,
    },
}

/// Result of [`Admin::cluster_init`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitReport {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Nodes of the groups.
    pub layout: Layout,
    /// Whether the cluster is new, or a node or a replica was missing before.
    pub created: bool,
}

/// A node, and the address at which it has answered.
#[derive(Clone)]
pub(super) struct Member {
    pub node_id: u64,
    pub asked: Address,
    pub identity: IdentityResponse,
}

impl Member {
    pub fn new(asked: Address, identity: IdentityResponse) -> Member {
        Member { node_id: identity.node_id, asked, identity }
    }

    pub fn is_empty(&self) -> bool {
        self.identity.cluster_id.is_empty()
    }
}

impl std::fmt::Display for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "n{} at {}", self.node_id, self.asked)
    }
}

/// The advertised addresses of a node, or the one at which it answered.
pub(super) fn address_of(asked: &str, identity: &IdentityResponse) -> NodeAddress {
    let NodeAddress { client_address, peer_address, .. } = identity.address.clone().unwrap_or_default();
    let client_address = if client_address.is_empty() { asked.to_string() } else { client_address };
    NodeAddress { node_id: identity.node_id, client_address, peer_address }
}

fn cluster_id_of(survey: &ClusterSurvey) -> Result<String, Error> {
    let Some(cluster_id) = survey.nodes.iter().map(|node| &node.cluster_id).min() else {
        let message = "no node belongs to a cluster yet; initialize the cluster first";
        return Err(Error::did_not_happen(Reason::Precondition, message));
    };
    Ok(cluster_id.clone())
}

impl Admin {
    /// Creates a cluster from empty nodes: sets its id, introduces the nodes to each other, distributes the groups
    /// evenly, and waits until each has a leader.
    ///
    /// # Errors
    /// - `InvalidArgument`: there are fewer nodes than replicas, or two nodes have the same id.
    /// - `Precondition`: a node belongs to another cluster, or a repeated call would add a group while the nodes that
    ///   answer are no majority. Or only some nodes are empty, and that is not the result of an
    ///   interrupted call with the same nodes.
    /// - `GroupNotReady`: a group has no leader after [`ClusterInit::ready_timeout`].
    pub async fn cluster_init(
        &self,
        init: ClusterInit,
        mut progress: impl FnMut(InitProgress) + Send,
    ) -> Result<InitReport, Error> {
        // Stop searching for a member behind an endpoint's name: once the nodes have joined, any of them would match.
        self.shared().router.end_search();
        let members = self.identify(&init.endpoints).await?;
        for member in &members {
            let address = member.asked.to_string();
            progress(InitProgress::Identified { node_id: member.node_id, address });
        }
        let ids: Vec<u64> = members.iter().map(|member| member.node_id).collect();
        let groups: Vec<u32> = (1..=init.groups).collect();
        let layout = placement::initial_layout(&ids, &groups, init.replicas).map_err(refused_plan)?;
        let (cluster_id, is_new) = choose_cluster_id(&members, init.cluster_id.as_deref())?;
        Box::pin(self.check_addresses(&members)).await?;
        progress(InitProgress::ClusterId { cluster_id: cluster_id.clone(), is_new });
        let mut survey = if is_new { None } else { Some(self.survey_cluster().await?) };
        let has_joined = members.iter().any(|member| !member.identity.cluster_id.is_empty());
        if has_joined && survey.as_ref().is_some_and(|survey| survey.nodes.is_empty()) {
            return Err(no_member_answers());
        }
        // An interrupted call may have left some of these nodes empty, but it creates no group before all have joined.
        if let Some(survey) = survey.as_mut().filter(|survey| survey.has_no_groups()) {
            survey.empty.retain(|id| !ids.contains(id));
        }
        let missing = match &survey {
            Some(survey) => Admin::to_bootstrap(survey, &layout)?,
            None => layout.clone(),
        };
        if let Some(survey) = &survey {
            Box::pin(self.check_interrupted(&members, survey)).await?;
        }
        self.join_all_nodes(&cluster_id, &members).await?;
        for member in &members {
            progress(InitProgress::Joined { node_id: member.node_id });
        }
        let unfinished = |error: Error| {
            error.after(format!("the nodes have joined cluster {cluster_id}, but it is not ready"))
        };
        let at = members.iter().map(|member| (member.node_id, member.asked.clone())).collect();
        let created = self
            .bootstrap_groups(&cluster_id, &missing, &at, survey.as_ref(), &mut progress)
            .await
            .map_err(unfinished)?;
        let shared = self.shared();
        shared.router.discover(&shared.channels, &[]).await;
        let new: Vec<u32> = missing.groups.iter().map(|group| group.group_id).collect();
        self.record_groups(&new, Some(init.replicas)).await;
        let ready = |ready, total| progress(InitProgress::Ready { ready, total });
        self.wait_ready(&groups, init.ready_timeout, ready).await.map_err(unfinished)?;
        Ok(InitReport { cluster_id, layout, created: created || members.iter().any(Member::is_empty) })
    }

    /// The part of a layout that a repeated initialization may create. It must never create a second, empty generation
    /// of an existing group.
    fn to_bootstrap(survey: &ClusterSurvey, layout: &Layout) -> Result<Layout, Error> {
        let mut layout = layout.clone();
        // A group that was restored or revived since has another layout.
        let replicas = survey.report.groups.iter().flat_map(|group| &group.replicas);
        let restored: BTreeSet<u32> =
            replicas.filter(|it| it.origin.is_some()).map(|it| it.group_id).collect();
        layout.groups.retain(|group| !restored.contains(&group.group_id));
        layout.groups.iter().try_for_each(|group| survey.check_bootstrap(group))?;
        Ok(layout)
    }

    async fn identify(&self, endpoints: &[String]) -> Result<Vec<Member>, Error> {
        let addresses: Vec<Address> = if endpoints.is_empty() {
            self.shared().router.endpoints()
        } else {
            endpoints.iter().map(|endpoint| parse_address(endpoint)).collect::<Result<_, _>>()?
        };
        let asked = addresses.into_iter().map(|asked| async move {
            let identity = self.node(&*asked).identity().await?;
            Ok::<_, Error>(Member::new(asked, identity))
        });
        let mut members = try_join_all(asked).await?;
        members.sort_by_key(|member| member.node_id);
        match members.windows(2).find(|pair| pair[0].node_id == pair[1].node_id) {
            Some(pair) => Err(Error::invalid(format!(
                "{} and {} both have the node id {}; list each node once, and give each its own id",
                pair[0].asked, pair[1].asked, pair[0].node_id
            ))),
            None => Ok(members),
        }
    }

    async fn join_all_nodes(&self, cluster_id: &str, members: &[Member]) -> Result<(), Error> {
        let nodes: Vec<NodeAddress> =
            members.iter().map(|member| address_of(&member.asked, &member.identity)).collect();
        let joins = members.iter().map(|member| {
            let nodes = nodes.clone();
            async move {
                let joined = self.node(&*member.asked).join_cluster(cluster_id, nodes).await;
                joined.map_err(|error| error.context(format!("n{} cannot join", member.node_id)))
            }
        });
        let answers = join_all(joins).await;
        let is_new = |(member, answer): (&Member, &Result<(), Error>)| {
            answer.is_ok() && member.identity.cluster_id.is_empty()
        };
        let some_have_joined = members.iter().zip(&answers).any(is_new);
        let partly = |error: Error| error.after(format!("only some nodes have joined cluster {cluster_id}"));
        answers
            .into_iter()
            .collect::<Result<(), Error>>()
            .map_err(|error| if some_have_joined { partly(error) } else { error })
    }

    /// Creates the groups of a layout. Returns whether any replica is new.
    async fn bootstrap_groups(
        &self,
        cluster_id: &str,
        layout: &Layout,
        at: &BTreeMap<u64, Address>,
        survey: Option<&ClusterSurvey>,
        progress: &mut (impl FnMut(InitProgress) + Send),
    ) -> Result<bool, Error> {
        let tasks = layout.groups.iter().map(|group| async move {
            let beginning = survey.map(|survey| survey.first_index_plan(group)).unwrap_or_default();
            let created = self.bootstrap_group_at(cluster_id, group, at, beginning).await?;
            Ok::<_, Error>((group.group_id, created))
        });
        let mut any = false;
        let mut done = stream::iter(tasks.collect::<Vec<_>>()).buffer_unordered(GROUPS_AT_ONCE);
        while let Some((group_id, created)) = done.try_next().await? {
            any |= created;
            progress(InitProgress::Bootstrapped { group_id, created });
        }
        Ok(any)
    }

    /// Creates a group on the nodes of a placement. Returns false if it exists. Also works for a group that was
    /// destroyed: the indexes of the new one are higher.
    ///
    /// # Errors
    /// `Precondition` if the group exists with other members, or may have replicas on nodes that do not answer. A new
    /// group also needs a majority of the nodes, as in [`Admin::group_create`].
    pub async fn bootstrap_group(&self, cluster_id: &str, group: &GroupPlacement) -> Result<bool, Error> {
        let survey = self.survey_cluster().await?;
        let at = BTreeMap::new();
        survey.check_bootstrap(group)?;
        let beginning = survey.first_index_plan(group);
        let created = match self.bootstrap_group_at(cluster_id, group, &at, beginning).await {
            // Another caller may have been first, with another index.
            Err(error) if error.is_definite() && !beginning.has_begun => {
                match self.survey_cluster().await?.first_index_plan(group) {
                    other if other.has_begun => {
                        self.bootstrap_group_at(cluster_id, group, &at, other).await?
                    }
                    _ => return Err(error),
                }
            }
            outcome => outcome?,
        };
        self.record_groups(&[group.group_id], created.then_some(group.members.len())).await;
        Ok(created)
    }

    async fn bootstrap_group_at(
        &self,
        cluster_id: &str,
        group: &GroupPlacement,
        at: &BTreeMap<u64, Address>,
        beginning: FirstIndexPlan,
    ) -> Result<bool, Error> {
        for life in 0..LIVES_MAX {
            let hash = beginning_at(placement::layout_hash(cluster_id, group, life), beginning.first_index);
            let is_over = |answer: &Result<bool, Error>| {
                answer.as_ref().is_err_and(|error| error.reason() == Reason::GroupDestroyed)
            };
            let decided =
                self.bootstrap_members(cluster_id, group, beginning.arbiter.as_slice(), at, &hash).await;
            if decided.iter().any(is_over) {
                continue;
            }
            let is_begun_now = decided.into_iter().next().transpose()? == Some(true);
            let answers = self.bootstrap_members(cluster_id, group, &group.members, at, &hash).await;
            if !answers.iter().any(is_over) {
                let created = is_begun_now || answers.iter().any(|answer| matches!(answer, Ok(true)));
                if created && beginning.first_index > 0 {
                    // Now the others can vote. If this fails, any member begins the election a little later.
                    self.bootstrap_members(cluster_id, group, &[group.preferred_leader], at, &hash).await;
                }
                return match answers.into_iter().find_map(Result::err) {
                    Some(error) if created => Err(error.after("only some replicas were created")),
                    Some(error) => Err(error),
                    None => Ok(created),
                };
            }
            // The group was destroyed with this hash. Remove the replicas that this attempt has created, and try the
            // next.
            for (member, _) in group.members.iter().zip(&answers).filter(|(_, a)| matches!(a, Ok(true))) {
                self.at(*member, at).destroy_group(group.group_id, cluster_id).await?;
            }
            if beginning.has_begun {
                let id = group.group_id;
                let message = format!(
                    "group {id} is destroyed on only some nodes; finish that with dtkv group destroy"
                );
                return Err(Error::did_not_happen(Reason::Precondition, message));
            }
        }
        let message = format!(
            "group {} was destroyed {LIVES_MAX} times with the same members; use another id or other members",
            group.group_id
        );
        Err(Error::did_not_happen(Reason::Precondition, message))
    }

    fn at(&self, member: u64, at: &BTreeMap<u64, Address>) -> NodeAdmin {
        at.get(&member).map_or_else(|| self.node(member), |address| self.node(&**address))
    }

    async fn bootstrap_members(
        &self,
        cluster_id: &str,
        group: &GroupPlacement,
        nodes: &[u64],
        at: &BTreeMap<u64, Address>,
        hash: &str,
    ) -> Vec<Result<bool, Error>> {
        let calls = nodes.iter().map(|member| {
            let members = group.members.clone();
            async move {
                let node = self.at(*member, at);
                let leader = Some(group.preferred_leader);
                let created = node.bootstrap(cluster_id, group.group_id, members, hash, leader).await;
                created.map_err(|error| {
                    error.context(format!("group {} cannot be created on n{member}", group.group_id))
                })
            }
        });
        join_all(calls).await
    }

    /// Creates a group on the least loaded nodes that are neither draining nor full, in different zones where that is
    /// possible, and waits until it has a leader.
    ///
    /// # Errors
    /// - `InvalidArgument`: too few nodes can take a replica.
    /// - `Precondition`: the group may exist on nodes that do not answer, or no node belongs to a cluster. Or the group is
    ///   new, and the nodes that answer and have replicas do not outnumber the silent and empty ones: a later majority
    ///   might not know of it. Or too many nodes are full.
    /// - `GroupNotReady`: the group has no leader in time.
    pub async fn group_create(&self, group_id: u32, replicas: usize) -> Result<GroupPlacement, Error> {
        let survey = self.survey_cluster().await?;
        let cluster_id = cluster_id_of(&survey)?;
        if survey.group(group_id).is_none() {
            // Before the placement, which would only report too few nodes.
            survey.check_new(group_id)?;
        }
        let existing = survey.group(group_id).filter(|group| group.is_numbered());
        let placement = match existing {
            Some(group) if !group.voters.is_empty() => GroupPlacement {
                group_id,
                members: group.voters.clone(),
                preferred_leader: group.leader.unwrap_or(group.voters[0]),
            },
            _ => place_group(planner_input::placement_input(&survey), group_id, replicas)?,
        };
        if existing.is_none_or(|group| group.leader.is_none()) {
            self.bootstrap_group(&cluster_id, &placement).await?;
        }
        let ready = self.wait_ready(&[group_id], self.change_timeout, |_, _| {}).await;
        ready.map_err(|error| error.after(format!("group {group_id} is created")))?;
        Ok(placement)
    }

    /// Checks that [`Admin::group_destroy`] accepts this id, once the nodes of [`Admin::with_lost`] are removed.
    ///
    /// # Errors
    /// The refusals of that call.
    #[doc(hidden)]
    pub async fn check_group_destroy(&self, group_id: u32) -> Result<(), Error> {
        self.check_generations(|group| group.group_id == group_id).await?;
        if group_id < CATALOG_GROUP {
            return Ok(());
        }
        let nodes = self.nodes().await?.into_iter().filter(|node| !node.tombstone);
        if !nodes.flat_map(|node| node.identity).any(|node| node.knows_catalog) {
            return Ok(());
        }
        let numbered = Admin { lists_shards: false, ..self.clone() }.groups().await?.groups;
        if numbered.iter().any(|group| group.group_id == group_id) {
            return Ok(());
        }
        self.check_left_over(group_id).await
    }

    /// Destroys a group with all its data, on every node. Returns the number of destroyed replicas.
    ///
    /// # Errors
    /// `OutcomeUnknown` if a node does not answer: only its replica remains. Repeat the call when the node is back.
    /// `InvalidArgument` for the catalog or a shard with an intact replica, unless the shard has outlived its keyspace or
    /// its majority; and for one that has a part of its data, without [`Admin::with_given_up`].
    /// `Precondition` if the id has rival generations; see [`Admin::give_up_generation`].
    pub async fn group_destroy(&self, group_id: u32) -> Result<usize, Error> {
        self.check_group_destroy(group_id).await?;
        let nodes: Vec<_> = self.nodes().await?.into_iter().filter(|node| !node.tombstone).collect();
        let identities = nodes.iter().filter_map(|node| node.identity.as_ref().ok());
        let cluster_id = identities.map(|identity| identity.cluster_id.clone()).max().unwrap_or_default();
        let calls = nodes.iter().map(|node| {
            let cluster_id = &cluster_id;
            async move {
                // Do not wait again for a node that has just not answered.
                node.identity.as_ref().map_err(Error::clone)?;
                self.node(&*node.address.client_address).destroy_group(group_id, cluster_id).await
            }
        });
        let answers = join_all(calls).await;
        let destroyed = answers.iter().filter(|answer| matches!(answer, Ok(true))).count();
        // Even a node without a replica has recorded that the group is destroyed.
        let has_begun = answers.iter().any(|answer| !answer.as_ref().is_err_and(Error::is_definite));
        match answers.into_iter().find_map(Result::err) {
            Some(error) if has_begun => Err(error.after(format!(
                "{} of group {group_id} destroyed, but a node may still have one; repeat this when it is back or \
                 removed for good, unless you want to keep the data that it may bring",
                crate::text::count(destroyed, "replica")
            ))),
            Some(error) => Err(error),
            None => Ok(destroyed),
        }
    }
}

/// Chooses the cluster id, and returns whether it is new. Prefers the id that some nodes already have, to complete an
/// interrupted initialization.
fn choose_cluster_id(members: &[Member], wanted: Option<&str>) -> Result<(String, bool), Error> {
    let mut chosen = wanted.map(|id| (id, "was requested".to_string()));
    for member in members {
        let id = member.identity.cluster_id.as_str();
        if id.is_empty() {
            continue;
        }
        match &chosen {
            Some((other, origin)) if *other != id => {
                let message = format!(
                    "{member} belongs to cluster {id}, but cluster {other} {origin}; leave this node out, or give \
                     it an empty data directory and a new node id"
                );
                return Err(Error::did_not_happen(Reason::Precondition, message));
            }
            _ => chosen = Some((id, format!("is that of {member}"))),
        }
    }
    let is_new = members.iter().all(|member| member.identity.cluster_id.is_empty());
    let mut certified =
        members.iter().filter_map(|member| Some(member.identity.tls.as_ref()?.cluster.as_str()));
    let chosen = chosen.map(|(id, _)| id).or_else(|| certified.find(|id| !id.is_empty()));
    Ok((chosen.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned), is_new))
}

fn refused_plan(error: PlacementError) -> Error {
    Error::invalid(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node_id: u64, cluster_id: &str) -> Member {
        let identity =
            IdentityResponse { node_id, cluster_id: cluster_id.to_string(), ..IdentityResponse::default() };
        Member { node_id, asked: format!("n{node_id}:9332").into(), identity }
    }

    #[test]
    fn half_joined_cluster_keeps_its_id() {
        let members = [member(1, ""), member(2, "abc"), member(3, "")];
        assert_eq!(choose_cluster_id(&members, None).unwrap(), ("abc".to_string(), false));
    }

    #[test]
    fn empty_nodes_get_a_new_id_each_time() {
        let members = [member(1, ""), member(2, "")];
        let (first, is_new) = choose_cluster_id(&members, None).unwrap();
        assert!(is_new && !first.is_empty());
        assert_ne!(first, choose_cluster_id(&members, None).unwrap().0);
        assert_eq!(choose_cluster_id(&members, Some("mine")).unwrap().0, "mine");
    }

    #[test]
    fn nodes_of_two_clusters_are_refused_and_named() {
        let error = choose_cluster_id(&[member(1, "a"), member(2, "b")], None).unwrap_err();
        assert!(error.message().contains("n2 at n2:9332"), "{error}");
        assert!(choose_cluster_id(&[member(1, "a")], Some("b")).is_err());
    }
}
