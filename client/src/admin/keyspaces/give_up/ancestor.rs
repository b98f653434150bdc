//! Recovers a lost shard from an ancestor that was revived from before their split, and so still has its keys.

use crate::admin::keyspaces::{not_yet, refused};
use crate::admin::{Admin, BackupStream, GroupInfo};
use crate::error::Error;
use crate::v1::backup_chunk::Part;
use crate::v1::{BackupGroupRequest, BackupHeader, GroupStatus, Keyspace, RecordsSum, RestoreHeader, Shard};
use bytes::Bytes;
use futures::future::try_join;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The leader of a shard that has the keys of another one.
pub(super) struct Ancestor<'a> {
    pub group: &'a GroupInfo,
    leader: &'a GroupStatus,
    pub shard: &'a Shard,
}

impl<'a> Ancestor<'a> {
    /// Finds the nearest ancestor that has the keys of a shard, because its keys are the newest. Fails if a replica may
    /// have them, but cannot be copied.
    pub fn of(groups: &'a [GroupInfo], entry: &Keyspace, number: u32) -> Result<Option<Ancestor<'a>>, Error> {
        let lost = entry.shard(number);
        let parent = |child: &u32| entry.parent_of(*child).map(|parent| parent.number);
        for ancestor in std::iter::successors(parent(&number), parent) {
            let group = groups.iter().find(|group| group.group_id == entry.group_id(ancestor));
            let Some(group) = group else { continue };
            if let Some(found) = Ancestor::in_group(group, &lost)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn in_group(group: &'a GroupInfo, lost: &Shard) -> Result<Option<Ancestor<'a>>, Error> {
        let covering = |replica: &'a GroupStatus| replica.shard.as_ref().filter(|shard| shard.covers(lost));
        let leader = group.replicas.iter().find(|replica| Some(replica.node_id) == group.leader);
        if let Some((leader, shard)) = leader.zip(leader.and_then(covering)) {
            return Ok(Some(Ancestor { group, leader, shard }));
        }
        let name = group.name();
        let number = lost.number;
        if let Some(replica) = group.replicas.iter().find(|replica| covering(replica).is_some()) {
            let advice = match leader {
                Some(_) => "Wait until that replica has caught up, or remove it from its group",
                None => "Bring back or revive that group first; the keys are then recovered from it",
            };
            return Err(refused(format!(
                "the replica of {name} on n{} is from before a split, and still has the keys of shard {number}. {advice}",
                replica.node_id
            )));
        }
        if group.shard().is_none() {
            return Err(refused(format!(
                "{name} may still have the keys of shard {number}, but no replica has loaded its state; see dtkv status"
            )));
        }
        Ok(None)
    }

    /// Estimates the memory that a descendant takes.
    pub fn memory_bytes_of(&self, descendant: &Shard) -> u64 {
        self.leader.tree_bytes >> (descendant.level - self.shard.level)
    }

    /// Restores a shard on a node from this one's state, instead of the empty state in `header`. The node drops the keys of
    /// other shards.
    pub async fn copy_to(&self, admin: &Admin, node: u64, header: RestoreHeader) -> Result<(), Error> {
        // A restore needs the checksum first. The ancestor takes no writes, so two passes rarely differ.
        let (state, stream) = self.open(admin).await?;
        let sum = read_records(stream, None).await?;
        let (_, stream) = self.open(admin).await?;
        let empty = header.state.unwrap_or_default();
        let state =
            BackupHeader { index: state.index.max(empty.index), data_format: state.data_format, ..empty };
        let header = RestoreHeader { state: Some(state), sum: Some(sum.clone()), ..header };
        let (sender, records) = mpsc::channel(1);
        let read = async move {
            // The sender lives until after the comparison, so that the node's refusal cannot come first.
            let is_same = read_records(stream, Some(&sender)).await? == sum;
            if is_same { Ok(()) } else { Err(not_yet("its state has changed during the copy")) }
        };
        let target = admin.node(node);
        try_join(read, target.restore_group(header, ReceiverStream::new(records))).await.map(drop)
    }

    async fn open(&self, admin: &Admin) -> Result<(BackupHeader, BackupStream), Error> {
        let request = BackupGroupRequest {
            group_id: self.group.group_id,
            min_index: self.leader.commit_index,
            generation: self.leader.generation,
            as_ancestor: true,
        };
        let mut stream = admin.node(self.leader.node_id).stream_state(request).await?;
        match stream.next().await? {
            Part::Header(header) if header.shard.as_ref() == Some(self.shard) => Ok((header, stream)),
            _ => Err(not_yet("its level has changed meanwhile")),
        }
    }
}

/// Reads a stream to its end, and returns its checksum.
async fn read_records(
    mut stream: BackupStream,
    to: Option<&mpsc::Sender<Bytes>>,
) -> Result<RecordsSum, Error> {
    loop {
        match (stream.next().await?, to) {
            (Part::End(sum), _) => return Ok(sum),
            // If the restore has ended early, it reports the cause.
            (Part::Records(records), Some(sender)) => drop(sender.send(records).await),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::keyspaces::give_up::blocks_ancestor;
    use crate::keyspace::GIVEN_UP;
    use crate::v1::GroupOrigin;

    fn entry() -> Keyspace {
        Keyspace { name: "carts".into(), number: 1, partition_depth: 1, shards: 4, ..Keyspace::default() }
    }

    /// A shard with a replica at each of these levels, on the nodes from 1.
    fn group(number: u32, levels: &[Option<u32>], leader: Option<u64>) -> GroupInfo {
        let replica = |(level, node_id): (&Option<u32>, u64)| GroupStatus {
            node_id,
            shard: level.map(|level| Shard { level, ..entry().shard(number) }),
            ..GroupStatus::default()
        };
        GroupInfo {
            group_id: entry().group_id(number),
            leader,
            term: 1,
            voters: Vec::new(),
            learners: Vec::new(),
            replicas: levels.iter().zip(1..).map(replica).collect(),
            missing: Vec::new(),
        }
    }

    fn source(groups: &[GroupInfo], lost: u32) -> Result<Option<u32>, Error> {
        Ok(Ancestor::of(groups, &entry(), lost)?.map(|ancestor| ancestor.shard.number))
    }

    #[test]
    fn the_nearest_ancestor_that_covers_a_lost_shard_is_its_source() {
        let led = |number, level| group(number, &[Some(level)], Some(1));
        assert_eq!(source(&[led(0, 0), led(1, 1)], 3).unwrap(), Some(1));
        assert_eq!(source(&[led(0, 0), led(1, 2)], 3).unwrap(), Some(0));
        assert_eq!(source(&[led(0, 1)], 2).unwrap(), Some(0));
        assert_eq!(source(&[led(0, 1)], 3).unwrap(), None);
        assert_eq!(source(&[led(1, 1)], 0).unwrap(), None);
    }

    #[test]
    fn only_an_empty_replacement_blocks_the_ancestor_that_covers_it() {
        let blocks = |parent_level: u32, origin: &str| {
            let mut child = group(1, &[Some(2)], Some(1));
            child.replicas[0].origin = Some(GroupOrigin { backup: origin.into(), ..GroupOrigin::default() });
            blocks_ancestor(&[group(0, &[Some(parent_level)], Some(1))], &entry(), &child)
        };
        assert_eq!([blocks(0, GIVEN_UP), blocks(2, GIVEN_UP), blocks(0, "backup")], [true, false, false]);
    }

    #[test]
    fn keys_that_cannot_be_copied_are_not_given_up() {
        for (parent, words) in [
            (group(0, &[Some(0)], None), "revive"),
            (group(0, &[Some(2), Some(0)], Some(1)), "on n2"),
            (group(0, &[None], None), "no replica has loaded"),
        ] {
            let refusal = source(&[parent], 1).unwrap_err();
            assert!(refusal.message().contains(words), "{refusal}");
        }
    }
}
