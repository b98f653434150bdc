//! Remembers the groups of the cluster, also those without a replica on this node. Otherwise a group whose nodes are all
//! away would look like one that has never existed.
//!
//! Clients send a record only to the nodes that answer. So the nodes run anti-entropy: they compare checksums of their
//! records, and push them to peers that differ. Clients up to 0.24.0 send none, so a node also records the groups that
//! it bootstraps.

use super::identity::NodeIdentity;
use super::{Inner, Store};
use bytes::Bytes;
use dtkv_contract::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_contract::known_groups::{self, rank};
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::supervisor::Task;
use dtkv_node_base::{peer_v1 as peer, storage_v1 as pb};
use dtkv_node_net::transport::Feature;
use futures::future::join_all;
use prost::Message;
use std::sync::Weak;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const COMPARE_INTERVAL: Duration = Duration::from_secs(2);
const COMPARE_TIMEOUT: Duration = Duration::from_secs(1);

/// The list of all groups must fit into one response.
const GROUPS_MAX: usize = 200_000;

pub(super) fn public(
    &pb::KnownGroup { group_id, voters, revision, destroyed }: &pb::KnownGroup,
) -> v1::KnownGroup {
    v1::KnownGroup { group_id, voters, revision, destroyed }
}

fn stored(v1::KnownGroup { group_id, voters, revision, destroyed }: v1::KnownGroup) -> pb::KnownGroup {
    pb::KnownGroup { group_id, voters, revision, destroyed }
}

/// Pushes the records to peers whose records differ, until the store is dropped.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    loop {
        tokio::time::sleep(COMPARE_INTERVAL).await;
        let Some(store) = store.upgrade().map(Store) else { return };
        match store.record_bootstrapped().await {
            Ok(_) => task.succeeded(),
            Err(failure) => tracing::warn!(%failure, "cannot store the records of new groups"),
        }
        store.share_records().await;
    }
}

impl Store {
    /// Records groups, unless this node has newer records of them.
    ///
    /// # Errors
    /// PRECONDITION for an old epoch, INVALID_ARGUMENT for the id 0 or too many groups.
    pub async fn record_groups(
        &self,
        request: v1::RecordGroupsRequest,
    ) -> Result<v1::RecordGroupsResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.merge_records(request.groups).await?;
        Ok(v1::RecordGroupsResponse {})
    }

    /// Records a numbered group that was created without an operator. The writes are batched for each interval, because
    /// every write contains all records.
    pub(super) async fn queue_bootstrapped(&self, group_id: u32) {
        let is_end = |group: &&pb::KnownGroup| group.group_id == group_id && group.destroyed;
        let end = self.0.identity.read().known_groups.iter().find(is_end).copied();
        let revision = end.map_or(0, |end| end.revision.saturating_add(1));
        let record = v1::KnownGroup { group_id, revision, ..v1::KnownGroup::default() };
        self.0.bootstrapped.lock().await.push(record);
    }

    async fn record_bootstrapped(&self) -> Result<(), Failure> {
        let mut groups = self.0.bootstrapped.lock().await;
        groups.retain(|group| self.is_news(group));
        if groups.is_empty() {
            return Ok(());
        }
        self.merge_records(std::mem::take(&mut groups)).await
    }

    async fn merge_records(&self, groups: Vec<v1::KnownGroup>) -> Result<(), Failure> {
        if groups.iter().any(|group| group.group_id == 0) {
            return Err(Failure::invalid("group ids start at 1"));
        }
        let merge = |identity: &mut NodeIdentity| {
            let mut all = std::mem::take(&mut identity.known_groups);
            // Only the nodes with replicas hear that a shard is destroyed.
            all.retain(|group| !self.is_former_shard(group.group_id));
            let mut newest = known_groups::newest(all.iter().map(public).chain(groups));
            if newest.len() > GROUPS_MAX {
                newest.retain(|_, group| !group.destroyed);
            }
            if newest.len() > GROUPS_MAX {
                return Err(Failure::invalid(format!("a node records at most {GROUPS_MAX} groups")));
            }
            identity.known_groups = newest.into_values().map(stored).collect();
            Ok(())
        };
        self.update_identity(merge).await
    }

    /// The records that nodes compare, encoded. Shards are left out, because the catalog lists them.
    fn shared_records(&self) -> Bytes {
        let identity = self.0.identity.read();
        let groups = identity.known_groups.iter().filter(|group| group.group_id <= CATALOG_GROUP);
        v1::RecordGroupsRequest { epoch: 0, groups: groups.map(public).collect() }.encode_to_vec().into()
    }

    async fn share_records(&self) {
        let records = self.shared_records();
        if records.is_empty() {
            return;
        }
        let transport = &self.0.transport;
        let checksum = xxh3_64(&records);
        let message = |body| peer::Message { body: Some(body), ..Default::default() };
        let share = |node: NodeId| {
            let question = message(Body::RecordsQuery(checksum));
            let answer = transport.call_within(COMPARE_TIMEOUT, node, peer::Lane::Control, question);
            // Send all records in one message, because clients would mistake a part of them for the whole list.
            let all = message(Body::GroupRecords(records.clone()));
            async move {
                if answer.await.is_ok_and(|answer| matches!(answer.body, Some(Body::HasRecords(false)))) {
                    // The next comparison shows whether they have arrived.
                    let _ = transport.send(node, peer::Lane::Control, all);
                }
            }
        };
        let mut peers = self.connected_peers();
        peers.retain(|node| transport.supports(*node, Feature::GroupRecords));
        join_all(peers.into_iter().map(share)).await;
    }

    /// Answers a peer's `RecordsQuery`: whether this node's records have this checksum.
    pub(super) fn has_records(&self, checksum: u64) -> bool {
        xxh3_64(&self.shared_records()) == checksum
    }

    /// Merges the records of a peer. Writes only if one of them is newer than this node's.
    pub(super) async fn learn_records(self, records: Bytes) {
        let Ok(v1::RecordGroupsRequest { mut groups, .. }) = Message::decode(records) else { return };
        groups.retain(|group| self.is_news(group));
        if groups.is_empty() || self.is_disk_stalled() {
            return;
        }
        if let Err(failure) = self.merge_records(groups).await {
            tracing::warn!(%failure, "cannot store a peer's records of groups");
        }
    }

    fn is_news(&self, group: &v1::KnownGroup) -> bool {
        let known = &self.0.identity.read().known_groups;
        match known.binary_search_by_key(&group.group_id, |own| own.group_id) {
            Ok(at) => rank(group) > rank(&public(&known[at])),
            Err(_) => true,
        }
    }

    fn is_former_shard(&self, id: u32) -> bool {
        let catalog = self.catalog();
        numbers_of(id).is_some_and(|(number, _)| number <= catalog.last_number)
            && catalog.of_group(id).is_none()
    }

    /// Marks the record of a group that is being destroyed.
    pub(super) async fn record_destroyed(&self, group_id: u32) -> Result<(), Failure> {
        // Otherwise the record could be stored after the destruction.
        self.record_bootstrapped().await?;
        let is_it = |group: &pb::KnownGroup| group.group_id == group_id && !group.destroyed;
        if !self.0.identity.read().known_groups.iter().any(is_it) {
            return Ok(());
        }
        self.update_identity(|identity| {
            for group in identity.known_groups.iter_mut().filter(|group| is_it(group)) {
                let revision = group.revision.saturating_add(1);
                *group = pb::KnownGroup { group_id, voters: 0, revision, destroyed: true };
            }
            Ok(())
        })
        .await
    }
}
