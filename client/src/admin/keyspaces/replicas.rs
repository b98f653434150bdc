//! Records the replica count of a keyspace, by compare-and-set of a record beside its entry in the catalog.
//!
//! Programs and nodes up to 0.25.0 do not read that record. So the nodes also get a `KnownGroup` for each shard, with the
//! same count and revision.

use super::calls::Change;
use super::{Catalog, Retries, refused, shards_of};
use crate::admin::Admin;
use crate::admin::health::{NodeReport, Reports};
use crate::admin::init::GROUPS_AT_ONCE;
use crate::error::Error;
use crate::keyspace::catalog::replica_count_key;
use crate::keyspace::check_name;
use crate::v1::keyspace::State;
use crate::v1::{IdentityResponse, Keyspace, KeyspaceReplicas, KnownGroup, ListKeyspacesResponse};
use dtkv_contract::known_groups;
use dtkv_health::KnownGroups;
use dtkv_planner::ReplicaCount;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The highest replica count, as on the command line.
const REPLICAS_MAX: usize = 9;

impl Admin {
    /// Records how many voters each shard of a keyspace should have, also after splits and restores. It moves no replica;
    /// `dtkv cluster rebalance` does. The count may exceed the number of nodes.
    ///
    /// # Errors
    /// `InvalidArgument` unless the count is 1 to 9. `KeyspaceNotFound`, or `Precondition` if an operator manages the
    /// cluster.
    pub async fn keyspace_set_replicas(&self, name: &str, replicas: usize) -> Result<Keyspace, Error> {
        check_name(name).map_err(Error::invalid)?;
        if !(1..=REPLICAS_MAX).contains(&replicas) {
            return Err(Error::invalid(format!(
                "a keyspace has 1 to {REPLICAS_MAX} replicas, not {replicas}"
            )));
        }
        let nodes = self.nodes().await?;
        if nodes.iter().flat_map(|node| &node.identity).any(|node| node.operator_epoch > self.epoch) {
            return Err(refused(
                "an operator manages this cluster; set the replicas of all keyspaces with spec.groups.replicas",
            ));
        }
        let mut retries = Retries::new(self, format!("the replica count of {name} may have changed"));
        loop {
            match Box::pin(self.try_set_replicas(name, replicas, &mut retries)).await {
                Ok(entry) => return Ok(entry),
                Err(error) => retries.back_off(error).await?,
            }
        }
    }

    async fn try_set_replicas(
        &self,
        name: &str,
        replicas: usize,
        retries: &mut Retries,
    ) -> Result<Keyspace, Error> {
        let catalog = Catalog::open(self).await?;
        let entry = retries.living_entry(&catalog, name)?;
        let written = catalog.set_replica_counts(&[(entry, replicas)]).await;
        retries.observe_write(written)?;
        Ok(entry.clone())
    }

    /// Records one count for the keyspaces with these numbers, unless they have been destroyed.
    pub(in crate::admin) async fn record_keyspace_counts(
        &self,
        numbers: &BTreeSet<u32>,
        replicas: usize,
    ) -> Result<(), Error> {
        let mut retries =
            Retries::new(self, "the replica count may be recorded for only some keyspaces".into());
        while let Err(error) = Box::pin(self.try_record_counts(numbers, replicas, &mut retries)).await {
            retries.back_off(error).await?;
        }
        Ok(())
    }

    async fn try_record_counts(
        &self,
        numbers: &BTreeSet<u32>,
        replicas: usize,
        retries: &mut Retries,
    ) -> Result<(), Error> {
        let catalog = Catalog::open(self).await?;
        let mut counts = Vec::new();
        for entry in &catalog.listed.keyspaces {
            if numbers.contains(&entry.number) && entry.state() != State::Destroying {
                counts.push((entry, replicas));
            }
        }
        retries.has_written |= counts.len() > 1;
        retries.observe_write(catalog.set_replica_counts(&counts).await)
    }
}

impl Catalog {
    /// The replica count of a keyspace.
    pub fn replica_count(&self, entry: &Keyspace) -> ReplicaCount {
        let answer = |node: &IdentityResponse| (node.node_id, NodeReport::Answered(Box::new(node.clone())));
        let mut reports = Reports::default().with_keyspaces(ListKeyspacesResponse {
            keyspaces: vec![entry.clone()],
            replica_counts: Vec::from_iter(self.listed.replica_count_of(entry.number)),
            ..ListKeyspacesResponse::default()
        });
        reports.nodes = self.nodes.iter().map(answer).collect();
        reports.groups = shards_of(entry, &self.groups).to_vec();
        KnownGroups::new(&reports).replica_count_by_id(entry.group_id(0))
    }

    /// Records a request for each of these keyspaces.
    ///
    /// # Errors
    /// `GroupNotReady` if an entry or its count has changed.
    pub async fn set_replica_counts(&self, counts: &[(&Keyspace, usize)]) -> Result<(), Error> {
        if counts.is_empty() {
            return Ok(());
        }
        let known = known_groups::newest(self.nodes.iter().flat_map(|node| &node.known_groups).copied());
        let mut writes = Vec::new();
        for &(entry, replicas) in counts {
            writes.push(self.write_count(entry, replicas as u32, &known));
        }
        let records: Vec<KnownGroup> =
            stream::iter(writes).buffer_unordered(GROUPS_AT_ONCE).try_concat().await?;
        // Nodes up to 0.24.0 keep no records, and report no first index.
        if self.nodes.iter().any(|node| node.next_first_index > 0) {
            let sent = self.admin.send_records(&self.nodes, records).await;
            sent.map_err(|error| {
                error.after("the catalog has the replica count, but no node has recorded it")
            })?;
        }
        self.publish().await;
        Ok(())
    }

    /// Writes the replica count of one keyspace to the catalog. Returns the `KnownGroup` records for its shards.
    async fn write_count(
        &self,
        entry: &Keyspace,
        replicas: u32,
        known: &BTreeMap<u32, KnownGroup>,
    ) -> Result<Vec<KnownGroup>, Error> {
        let name = &entry.name;
        let number = entry.number;
        let record = self.read_record(replica_count_key(name)).await?;
        let before = count_in(record.as_deref(), entry)?;
        let of_shards = Vec::from_iter(known.range(entry.reserved_group_ids()).map(|(_, record)| *record));
        let revision = next_revision(before, replicas, &of_shards);
        let after = Some(KeyspaceReplicas { number, replicas, revision });
        if after != before {
            let unchanged = Change::default().if_entry(name, Some(entry)).if_replica_count(name, record);
            self.write(unchanged.set_replica_count(name, after)).await?;
        }
        let of_shard = |group_id| KnownGroup { group_id, voters: replicas, revision, destroyed: false };
        Ok(entry.group_ids().map(of_shard).collect())
    }
}

/// Decodes the replica count of a keyspace. A destroy by a release up to 0.25.0 leaves the record behind, so it counts
/// only if it has the number of the entry.
fn count_in(record: Option<&[u8]>, entry: &Keyspace) -> Result<Option<KeyspaceReplicas>, Error> {
    let record = record.unwrap_or_default();
    let count = KeyspaceReplicas::decode(record).ok().filter(|count| count.number == entry.number);
    if count.is_some_and(|count| count.encoded_len() < record.len()) {
        return Err(refused(format!(
            "the replica count of {} has settings of a later release, which this change would drop; upgrade this program",
            entry.name
        )));
    }
    Ok(count)
}

/// A request outranks all earlier records of the keyspace. Only one that repeats the last request keeps its revision.
fn next_revision(before: Option<KeyspaceReplicas>, replicas: u32, of_shards: &[KnownGroup]) -> u32 {
    let last = before.map_or(0, |before| before.revision);
    let is_covered = |it: &KnownGroup| it.revision < last || (it.revision, it.voters) == (last, replicas);
    if before.is_some_and(|before| before.replicas == replicas) && of_shards.iter().all(is_covered) {
        return last;
    }
    of_shards.iter().map(|record| record.revision).fold(last, u32::max).saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: KeyspaceReplicas = KeyspaceReplicas { number: 7, replicas: 5, revision: 2 };

    #[test]
    fn a_request_outranks_every_record_that_differs() {
        let shard = |voters, revision| KnownGroup { group_id: 1, voters, revision, destroyed: false };
        assert_eq!(next_revision(None, 5, &[]), 1);
        assert_eq!(next_revision(None, 5, &[shard(5, 0), shard(1, 4)]), 5);
        assert_eq!(next_revision(Some(COUNT), 3, &[shard(5, 2)]), 3);
        assert_eq!(next_revision(Some(COUNT), 5, &[shard(5, 2), shard(1, 1)]), 2);
        assert_eq!(next_revision(Some(COUNT), 5, &[shard(7, 2)]), 3);
    }

    #[test]
    fn only_a_known_record_with_the_number_of_the_keyspace_counts() {
        let entry = |number| Keyspace { name: "carts".into(), number, ..Keyspace::default() };
        let mut record = COUNT.encode_to_vec();
        assert_eq!(count_in(Some(record.as_slice()), &entry(7)).unwrap(), Some(COUNT));
        assert_eq!(count_in(Some(record.as_slice()), &entry(8)).unwrap(), None);
        assert_eq!(count_in(None, &entry(7)).unwrap(), None);
        let field_15 = [15 << 3, 1];
        record.extend_from_slice(&field_15);
        let error = count_in(Some(record.as_slice()), &entry(7)).unwrap_err();
        assert!(error.message().contains("upgrade this program"), "{error}");
    }
}
