//! A survey of all nodes and groups, and the records of the groups that a cluster should have. Every node keeps these
//! records, so that a group whose nodes are down is not mistaken for one that does not exist.

use super::health::Reports;
use super::{Admin, GroupInfo, GroupsReport, NodeInfo};
use crate::error::Error;
use crate::keyspace::{CATALOG_GROUP, numbers_of};
use crate::placement::GroupPlacement;
use crate::text;
use crate::v1::failure::Reason;
use crate::v1::{self, IdentityResponse, KnownGroup};
use dtkv_health::KnownGroups;
use dtkv_planner::ReplicaCount;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;

/// The nodes and all groups of a cluster at one time.
pub(super) struct ClusterSurvey {
    /// The nodes of the cluster that answer.
    pub nodes: Vec<IdentityResponse>,
    /// The nodes that do not answer.
    pub silent: Vec<u64>,
    /// The nodes that answer, but have an empty disk.
    pub empty: Vec<u64>,
    pub report: GroupsReport,
    pub known: KnownGroups,
    /// The entries of the catalog, from the copies of the nodes.
    pub keyspaces: Vec<v1::Keyspace>,
}

impl ClusterSurvey {
    pub fn group(&self, id: u32) -> Option<&GroupInfo> {
        self.report.groups.iter().find(|group| group.group_id == id)
    }

    /// Whether no node that answers has a replica, or the record of a group.
    pub fn has_no_groups(&self) -> bool {
        self.report.groups.is_empty() && self.known.records.is_empty()
    }

    /// Checks that a bootstrap with these members cannot put an empty group in the place of one that has data.
    pub fn check_bootstrap(&self, wanted: &GroupPlacement) -> Result<(), Error> {
        let id = wanted.group_id;
        match self.group(id) {
            Some(group) if is_completed_by(group, wanted) => Ok(()),
            _ => self.check_new(id),
        }
    }

    /// Checks that no node can have a replica of a group with this id, and that a later majority will know of a new one.
    pub fn check_new(&self, id: u32) -> Result<(), Error> {
        let why = match self.group(id) {
            Some(group) => format!(
                "exists already, on {}; to give it other members, see dtkv group grow and dtkv group change",
                text::nodes(&Vec::from_iter(group.replicas.iter().map(|replica| replica.node_id)))
            ),
            None if id < CATALOG_GROUP && self.known.exists(id) => {
                "exists, but no node reports a replica; bring back its nodes, restore it from a backup, or give it up \
                 with dtkv group destroy"
                    .to_owned()
            }
            None if self.report.is_partial => {
                let silent: Vec<&str> = self.report.unreachable.iter().map(|(at, _)| at.as_str()).collect();
                format!(
                    "may exist on nodes that do not answer ({}); try again when they are back or removed for good",
                    silent.join(", ")
                )
            }
            // A leftover replica could later only be destroyed together with the new group.
            None if id < CATALOG_GROUP && self.known.records.contains_key(&id) && !self.silent.is_empty() => {
                format!(
                    "was destroyed, but may have a replica left on {}; use another id, or try again when every node is \
                     back or removed for good",
                    text::nodes(&self.silent)
                )
            }
            None => return self.majority_check().check_majority(&format!("group {id}")),
        };
        Err(Error::did_not_happen(Reason::Precondition, format!("group {id} {why}")))
    }

    /// Whether there may be groups that the nodes which answer neither have nor know of. A minority may have been away
    /// when they were created.
    pub fn may_miss_groups(&self) -> bool {
        !self.majority_check().is_majority() || self.report.is_partial && self.lacks_records()
    }

    /// The number of nodes that answer and have replicas.
    pub fn witnesses(&self) -> usize {
        self.majority_check().witnesses()
    }

    fn majority_check(&self) -> MajorityCheck<'_> {
        MajorityCheck {
            nodes: &self.nodes,
            silent: &self.silent,
            empty: &self.empty,
            groups: &self.report.groups,
        }
    }

    /// Whether there may be groups without a record, because an earlier release or an operator has created them.
    fn lacks_records(&self) -> bool {
        if self.nodes.iter().any(|node| node.operator_epoch > 0) {
            return true;
        }
        let mut numbered =
            self.report.groups.iter().map(|group| group.group_id).filter(|id| *id < CATALOG_GROUP);
        self.known.records.is_empty() || numbered.any(|id| !self.known.records.contains_key(&id))
    }

    /// The groups that may get a record now. While silent nodes may have further groups, the records must not look
    /// complete, so only the groups on a draining node get one. Shards need none, because the catalog lists them.
    fn to_record(&self) -> Vec<u32> {
        let is_draining = |id: u64| self.nodes.iter().any(|node| node.node_id == id && node.draining);
        let is_due = |group: &&GroupInfo| {
            !self.report.is_partial || group.replicas.iter().any(|it| is_draining(it.node_id))
        };
        let ids = self.report.groups.iter().filter(is_due).map(|group| group.group_id);
        ids.filter(|id| *id <= CATALOG_GROUP).collect()
    }
}

/// The inputs of the majority check: which nodes answer, and which replicas they have. The fields are those of
/// [`ClusterSurvey`].
pub(super) struct MajorityCheck<'a> {
    pub nodes: &'a [IdentityResponse],
    pub silent: &'a [u64],
    pub empty: &'a [u64],
    pub groups: &'a [GroupInfo],
}

impl MajorityCheck<'_> {
    /// Whether the nodes that answer outnumber the silent and the empty ones. A node without a replica counts on neither
    /// side: it may have just been added or wiped, and then knows only what a minority knows.
    fn is_majority(&self) -> bool {
        let absent = self.silent.len() + self.empty.len();
        absent == 0 || self.witnesses() > absent
    }

    fn witnesses(&self) -> usize {
        let replicas = self.groups.iter().flat_map(|group| &group.replicas);
        let hosts: BTreeSet<u64> = replicas.filter(|it| !it.voters.is_empty()).map(|it| it.node_id).collect();
        self.nodes.iter().filter(|node| hosts.contains(&node.node_id)).count()
    }

    /// Checks that a majority answers, so that any later majority will know of a group or keyspace that is created now.
    /// Passes if there is no cluster, because the create itself then gives better advice.
    pub fn check_majority(&self, new: &str) -> Result<(), Error> {
        if self.nodes.is_empty() || self.is_majority() {
            return Ok(());
        }
        let absent = text::nodes(&[self.silent, self.empty].concat());
        let message = format!(
            "{new} cannot be created: the nodes that answer and have replicas must outnumber those that are silent or \
             empty ({absent}); try again when more of these are back, added or removed for good"
        );
        Err(Error::did_not_happen(Reason::Precondition, message))
    }
}

/// Whether a bootstrap creates no replica, or only those that an interrupted one has left out.
fn is_completed_by(group: &GroupInfo, wanted: &GroupPlacement) -> bool {
    let has_replica = |node: &u64| group.replicas.iter().any(|replica| replica.node_id == *node);
    let is_member = |node: &u64| wanted.members.contains(node);
    let has_same_voters = group.voters.len() == wanted.members.len() && group.voters.iter().all(is_member);
    let began_here = group.replicas.iter().all(|replica| replica.origin.is_none())
        && (has_same_voters
            || group.voters.is_empty()
                && group.replicas.iter().all(|it| it.failure.is_empty() && is_member(&it.node_id)));
    began_here || wanted.members.iter().all(has_replica)
}

/// The error when only nodes without a cluster have answered, so that the cluster would seem to have no groups.
pub(super) fn no_member_answers() -> Error {
    Error::did_not_happen(Reason::GroupNotReady, "the nodes of the cluster have stopped answering; try again")
}

fn members(nodes: Vec<NodeInfo>) -> Vec<IdentityResponse> {
    let answers = nodes.into_iter().filter(|node| !node.tombstone).flat_map(|node| node.identity);
    answers.filter(|node| !node.cluster_id.is_empty()).collect()
}

impl Admin {
    pub(super) async fn survey_cluster(&self) -> Result<ClusterSurvey, Error> {
        let admin = self.clone().with_shards();
        let (nodes, (report, hosts)) = tokio::try_join!(admin.nodes(), admin.groups_and_hosts())?;
        let mut reports = Reports::new(&nodes, &report);
        let silent = nodes.iter().filter(|node| !node.tombstone && node.identity.is_err());
        let silent = silent.map(|node| node.address.node_id).collect();
        let answers = nodes.iter().filter(|node| !node.tombstone).flat_map(|node| &node.identity);
        let empty = answers.filter(|node| node.cluster_id.is_empty()).map(|node| node.node_id).collect();
        let nodes = members(nodes);
        if !nodes.is_empty() && !nodes.iter().any(|node| hosts.contains(&node.node_id)) {
            return Err(no_member_answers());
        }
        if report.groups.iter().any(|group| !group.is_numbered()) {
            // The copies have the replica counts, and need no quorum.
            reports = reports.with_keyspaces(Box::pin(admin.keyspaces_at(&nodes, false)).await?.1);
        }
        let known = KnownGroups::new(&reports);
        let keyspaces = reports.keyspaces.map(|listed| listed.keyspaces).unwrap_or_default();
        Ok(ClusterSurvey { nodes, silent, empty, report, known, keyspaces })
    }

    /// The replica count of a group, if a user has requested one and the nodes report it.
    #[doc(hidden)]
    pub async fn requested_replicas(&self, group_id: u32) -> Option<usize> {
        let replicas = Box::pin(self.survey_cluster()).await.ok()?.known.replica_count_by_id(group_id);
        replicas.is_requested.then_some(replicas.count)
    }

    /// Records groups that have just been created, with their number of voters if that is deliberate. Nodes that fail are
    /// left out, because the groups work without a record.
    #[doc(hidden)]
    pub async fn record_groups(&self, ids: &[u32], voters: Option<usize>) {
        if ids.is_empty() {
            return;
        }
        let Ok((nodes, known)) = self.records().await else { return };
        let eligible_nodes = nodes.iter().filter(|node| !node.draining).count();
        let is_request =
            |voters: &usize| !self.has_default_count && ReplicaCount::is_deliberate(*voters, eligible_nodes);
        let voters = voters.filter(is_request).unwrap_or(0) as u32;
        let records = ids.iter().map(|id| known.first_record(*id, voters));
        let _ = self.send_records(&nodes, records.collect()).await;
    }

    /// As [`Admin::record_groups`] for restored groups, each with its requested count. That replaces any earlier request.
    #[doc(hidden)]
    pub async fn record_restored(&self, groups: &[(u32, Option<usize>)]) {
        let Ok((nodes, known)) = self.records().await else { return };
        let records = groups.iter().map(|&(id, count)| match count {
            Some(count) => known.request_record(id, count as u32),
            None => known.first_record(id, 0),
        });
        let _ = self.send_records(&nodes, records.collect()).await;
    }

    /// The nodes of the cluster that answer, and their records.
    async fn records(&self) -> Result<(Vec<IdentityResponse>, KnownGroups), Error> {
        let nodes = self.nodes().await?;
        let known = KnownGroups::new(&Reports::new(&nodes, &GroupsReport::default()));
        Ok((members(nodes), known))
    }

    /// Records a request for this many replicas: for each of these numbered groups and the catalog, and for each keyspace
    /// of which all shards are among them.
    pub(super) async fn record_replica_count(
        &self,
        survey: &ClusterSurvey,
        groups: &[&GroupInfo],
        count: usize,
    ) -> Result<(), Error> {
        let mut ids: BTreeSet<u32> = groups.iter().map(|group| group.group_id).collect();
        if survey.report.groups.iter().all(|group| ids.contains(&group.group_id)) {
            // A request for the whole cluster includes the shards whose nodes are away.
            ids.extend(survey.known.shard_ids());
        }
        let keyspaces = survey.known.whole_keyspaces(&ids);
        if !keyspaces.is_empty() {
            Box::pin(self.record_keyspace_counts(&keyspaces, count)).await?;
        }
        let others =
            groups.iter().filter(|group| group.is_numbered() || numbers_of(group.group_id).is_none());
        let records = Vec::from_iter(others.map(|it| survey.known.request_record(it.group_id, count as u32)));
        if records.is_empty() {
            return Ok(());
        }
        let sent = self.send_records(&survey.nodes, records).await;
        sent.map_err(|error| {
            error.context("no node has recorded the replica count; upgrade those up to 0.24.0")
        })
    }

    /// Gives every node that answers a record of all groups, also of those that earlier releases have created, and a
    /// copy of the catalog. Nodes that fail are left out.
    #[doc(hidden)]
    pub async fn share_groups(&self) {
        let Ok(survey) = self.survey_cluster().await else { return };
        let ids = survey.to_record().into_iter();
        let ClusterSurvey { nodes, known, .. } = survey;
        let records =
            ids.map(|id| known.first_record(id, 0)).chain(known.records.values().copied()).collect();
        let _ = self.send_records(&nodes, records).await;
        if nodes.iter().any(|node| node.knows_catalog) {
            let read_catalog = |id: u64| async move { self.node(id).list_keyspaces(true).await };
            join_all(nodes.iter().filter(|node| !node.knows_catalog).map(|node| read_catalog(node.node_id)))
                .await;
        }
    }

    /// Succeeds if any node has stored the records. A node with a stalled disk would only delay the caller, and gets them
    /// from its peers later.
    pub(super) async fn send_records(
        &self,
        nodes: &[IdentityResponse],
        groups: Vec<KnownGroup>,
    ) -> Result<(), Error> {
        let request = v1::RecordGroupsRequest { epoch: self.epoch, groups };
        let send = |id: u64| {
            let node = self.node(id);
            let request = request.clone();
            async move {
                node.change(request, async |mut admin, request| admin.record_groups(request).await)
                    .await
                    .map(drop)
            }
        };
        let is_stalled = |node: &&IdentityResponse| {
            node.health.as_ref().is_some_and(|it| Duration::from_millis(it.disk_wait_ms) >= self.timeout)
        };
        let (stalled, working): (Vec<_>, Vec<_>) = nodes.iter().partition(is_stalled);
        let receivers = if working.is_empty() { stalled } else { working };
        let ids: Vec<u64> = receivers.iter().map(|node| node.node_id).collect();
        let answers = join_all(ids.into_iter().map(send)).await;
        answers.into_iter().reduce(Result::or).unwrap_or(Ok(()))
    }
}
