//! The target of a benchmark: numbered groups or a keyspace.

use super::work::Work;
use crate::args::{BenchArgs, GroupChoice};
use crate::context::Context;
use dtkv_cli::error::CommandError;
use dtkv_client::v1::Keyspace;
use dtkv_client::{Client, Group};

pub enum Store {
    /// Numbered groups, each of which gets all keys.
    Groups(Vec<u32>),
    Keyspace(Box<Keyspace>),
}

impl Store {
    pub async fn chosen(context: &Context, args: &BenchArgs) -> Result<Store, CommandError> {
        match &args.groups {
            None => {
                let keyspace = context.group().keyspace().await?.map(Box::new);
                Ok(keyspace.map_or_else(|| Store::Groups(vec![context.settings.group_id()]), Store::Keyspace))
            }
            Some(GroupChoice::List(groups)) => Ok(Store::Groups(groups.clone())),
            Some(GroupChoice::All) => {
                let report = context.admin().groups().await?;
                if report.groups.is_empty() {
                    return Err(CommandError::refused("there are no groups; see dtkv cluster init --help"));
                }
                Ok(Store::Groups(report.groups.iter().map(|group| group.group_id).collect()))
            }
        }
    }

    pub fn keyspace(&self) -> Option<&Keyspace> {
        if let Store::Keyspace(keyspace) = self { Some(keyspace) } else { None }
    }

    /// The ids of the groups or shards.
    pub fn ids(&self) -> Vec<u32> {
        match self {
            Store::Groups(ids) => ids.clone(),
            Store::Keyspace(keyspace) => keyspace.group_ids().collect(),
        }
    }

    /// Opens the handles that [`Work`] chooses among, in the order of its positions.
    pub fn open(&self, client: &Client) -> Vec<Group> {
        match self {
            Store::Groups(ids) => ids.iter().map(|id| client.group(*id)).collect(),
            Store::Keyspace(keyspace) => vec![client.keyspace(&keyspace.name)],
        }
    }

    pub fn work(&self, args: &BenchArgs) -> Work {
        match self {
            Store::Groups(ids) => Work::new(ids.len(), 0, args),
            Store::Keyspace(keyspace) => Work::new(1, keyspace.partition_depth, args),
        }
    }
}
