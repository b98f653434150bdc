//! Where a test keeps its keys: in a keyspace, as users do, or in numbered groups.
//!
//! Faults and checks concern one Raft group at a time, but the calls on a keyspace name keys and not groups. So each shard
//! has one partition for the test, and a [`Target`] leads from the id of a group to the keys that it stores.

use super::Cluster;
use anyhow::{Context, Result};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::Keyspace;
use dtkv_client::{Client, Group};

/// Name of the keyspace of [`ClusterOptions::keyspace`](super::ClusterOptions::keyspace).
pub const KEYSPACE: &str = "test";

/// The keys of one shard of [`KEYSPACE`], or of one numbered group.
#[derive(Clone, Debug)]
pub struct Target {
    group: u32,
    is_shard: bool,
    /// The first segment of all keys, if the keyspace has several shards.
    partition: Option<String>,
}

impl Target {
    /// All keys of a numbered group.
    pub fn numbered(group: u32) -> Target {
        Target { group, is_shard: false, partition: None }
    }

    fn shard(keyspace: &Keyspace, group: u32) -> Target {
        let is_on_shard = |name: &String| {
            keyspace.shard_of(name.as_bytes()).is_some_and(|shard| keyspace.group_id(shard) == group)
        };
        let partition = if keyspace.partition_depth == 0 {
            None
        } else {
            (0..u32::MAX).map(|number| format!("p{number}")).find(is_on_shard)
        };
        Target { group, is_shard: true, partition }
    }

    /// Id of the Raft group.
    pub fn group(&self) -> u32 {
        self.group
    }

    /// The keyspace or the numbered group, through this client.
    pub fn store(&self, client: &Client) -> Group {
        if self.is_shard { client.keyspace(KEYSPACE) } else { client.group(self.group) }
    }

    /// A key with this name that the group stores. Unless the keyspace has several shards, that is the name itself.
    pub fn key(&self, name: &str) -> String {
        match &self.partition {
            Some(partition) => format!("{partition}.{name}"),
            None => name.to_owned(),
        }
    }
}

impl Cluster {
    /// Creates the catalog and [`KEYSPACE`], whose shards become the groups of the test.
    pub(super) async fn create_keyspace(&mut self) -> Result<()> {
        let shards = self.options.groups;
        let depth = u32::from(shards > 1);
        let new =
            NewKeyspace::new(KEYSPACE).partition_depth(depth).shards(shards).replicas(self.options.replicas);
        let (keyspace, _) = self.client.admin().keyspace_create(&new).await.context("create the keyspace")?;
        self.groups = keyspace.group_ids().collect();
        self.keyspace = Some(keyspace);
        for partition in self.groups.iter().filter_map(|group| self.target(*group).partition) {
            self.store().mkdir(partition).await.context("create a partition")?;
        }
        Ok(())
    }

    /// The keys that a group stores.
    pub fn target(&self, group: u32) -> Target {
        match &self.keyspace {
            Some(keyspace) if keyspace.group_ids().contains(&group) => Target::shard(keyspace, group),
            _ => Target::numbered(group),
        }
    }

    /// The keyspace of the test, or else its first group, through [`Cluster::client`].
    pub fn store(&self) -> Group {
        self.store_of(&self.client)
    }

    /// Like [`Cluster::store`], through another client.
    pub fn store_of(&self, client: &Client) -> Group {
        self.target(self.group()).store(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_target_are_on_its_shard() {
        for (partition_depth, shards) in [(0, 1), (1, 2), (1, 6), (1, 64)] {
            let keyspace = Keyspace { number: 1, partition_depth, shards, ..Keyspace::default() };
            for shard in 0..shards {
                let key = Target::shard(&keyspace, keyspace.group_id(shard)).key("a.b");
                assert_eq!(keyspace.shard_of(key.as_bytes()), Some(shard), "{key} of {shards} shards");
            }
        }
    }
}
