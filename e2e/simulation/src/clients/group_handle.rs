//! Lets the same programs use a numbered group, or one shard through the name of its keyspace.

use dtkv_client::v1::Keyspace;
use dtkv_client::{Client, Group, metadata};
use std::ops::Deref;
use std::rc::Rc;
use tonic::Request;

use super::registers;
use crate::time::{self, Ms};

/// The directory above the partitions with the registers.
pub(super) const WIDE: &str = "wide";
/// The timeout of plain requests, which is also the default of the Rust client.
const TIMEOUT: Ms = 5_000;

/// The group that a workload uses: a numbered group, or one shard of a keyspace.
#[derive(Clone)]
pub(super) struct GroupHandle {
    group: Group,
    id: u32,
    plain_timeout: Ms,
    /// For a shard, two of its partitions: one for the registers, and one for all other keys.
    partitions: Option<Rc<[String; 2]>>,
}

impl Deref for GroupHandle {
    type Target = Group;

    fn deref(&self) -> &Group {
        &self.group
    }
}

impl GroupHandle {
    pub fn new(client: &Client, keyspace: Option<&Keyspace>, id: u32) -> GroupHandle {
        let Some(keyspace) = keyspace.filter(|keyspace| keyspace.group_ids().contains(&id)) else {
            return GroupHandle { group: client.group(id), id, plain_timeout: TIMEOUT, partitions: None };
        };
        let is_here = |key: &String| keyspace.shard_of(key.as_bytes()) == Some(id - keyspace.group_id(0));
        let partition = |above| {
            (0..u32::MAX).map(|it| format!("{above}.{it}")).find(is_here).expect("every shard has one")
        };
        GroupHandle {
            group: client.keyspace(&keyspace.name),
            id,
            plain_timeout: TIMEOUT,
            partitions: Some(Rc::new([WIDE, "other"].map(partition))),
        }
    }

    /// Extends the default timeout of all calls by `more`.
    pub fn waiting_longer(self, more: Ms) -> GroupHandle {
        let timeout = TIMEOUT + more;
        GroupHandle { group: self.group.with_timeout(time::ms(timeout)), plain_timeout: timeout, ..self }
    }

    /// The id of the group that has its keys.
    pub fn id(&self) -> u32 {
        self.id
    }

    pub fn partitions(&self) -> impl Iterator<Item = &String> {
        self.partitions.iter().flat_map(|both| both.iter())
    }

    /// Prefixes a key with the partition that belongs to this shard. Keys of a numbered group stay as they are.
    pub fn key(&self, key: &str) -> String {
        match self.partitions.as_deref() {
            Some([partition, _]) if key.starts_with(registers::DIRECTORY) => format!("{partition}.{key}"),
            Some([_, partition]) => format!("{partition}.{key}"),
            None => key.to_owned(),
        }
    }

    /// A plain request, as clients in other languages send it. The message gets its `group_id`.
    pub fn plain<T>(&self, message: impl FnOnce(u32) -> T) -> Request<T> {
        let mut request = Request::new(message(self.group.id()));
        request.set_timeout(time::ms(self.plain_timeout));
        request.metadata_mut().insert(metadata::FORWARD, metadata::FORWARD_ON.parse().expect("ASCII"));
        if let Some(name) = self.keyspace_name() {
            request.metadata_mut().insert(metadata::KEYSPACE, name.parse().expect("ASCII"));
        }
        request
    }
}
