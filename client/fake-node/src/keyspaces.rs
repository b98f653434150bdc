//! Keyspaces whose shards a test replaces and splits. Nodes check stamps, but do not route.

use crate::{World, failure};
use dtkv_contract::keyspace::level_in;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Failure, Keyspace};

impl World {
    /// Creates a keyspace, led by the first node. It replaces those with its name or number.
    pub fn create_keyspace(&self, name: &str, number: u32, partition_depth: u32, shards: u32) -> Keyspace {
        let name = name.to_owned();
        let state = State::Ready.into();
        let keyspace = Keyspace { name, number, partition_depth, shards, state, ..Keyspace::default() };
        let mut keyspaces = self.keyspaces.lock();
        let replaced =
            keyspaces.extract_if(.., |other| other.name == keyspace.name || other.number == number);
        for group in
            replaced.flat_map(|other| other.group_ids()).filter(|id| !keyspace.group_ids().contains(id))
        {
            self.members.lock().remove(&group);
        }
        let nodes: Vec<u64> = self.addresses.lock().keys().copied().collect();
        for group in keyspace.group_ids() {
            self.leaders.lock().insert(group, 1);
            self.members.lock().insert(group, nodes.clone());
        }
        keyspaces.push(keyspace.clone());
        keyspace
    }

    /// Adds a shard. It begins with the keys, the index and the sessions of its parent.
    pub fn split(&self, keyspace: &Keyspace) -> Keyspace {
        let child = keyspace.shards;
        let shards = keyspace.shards + 1;
        let [parent, child] =
            [child - shards.next_power_of_two() / 2, child].map(|shard| keyspace.group_id(shard));
        let copy = self.with_tree(parent, |tree| tree.clone());
        self.with_tree(child, |tree| *tree = copy);
        self.sessions.lock().copy(parent, child);
        self.create_keyspace(&keyspace.name, keyspace.number, keyspace.partition_depth, shards)
    }

    /// Whether a shard has split since this stamp was made.
    pub(crate) fn has_split(&self, group: u32, stamp: u64) -> Result<bool, Failure> {
        if stamp == 0 {
            return Ok(false);
        }
        let keyspaces = self.keyspaces.lock();
        let keyspace = keyspaces.iter().find(|keyspace| keyspace.group_ids().contains(&group));
        let keyspace = keyspace.ok_or_else(|| failure(Reason::GroupNotFound))?;
        let shard = group - keyspace.group_id(0);
        match level_in(stamp, keyspace.stamp(shard)) {
            None => Err(failure(Reason::WrongShard)),
            Some(level) if level > keyspace.level(shard) => Err(failure(Reason::GroupNotReady)),
            Some(level) => Ok(level < keyspace.level(shard)),
        }
    }

    /// Refuses a read or a watch whose stamp is from before a split.
    pub(crate) fn check_stamp(&self, group: u32, stamp: u64) -> Result<(), Failure> {
        if self.has_split(group, stamp)? { Err(failure(Reason::WrongShard)) } else { Ok(()) }
    }
}
