//! A group as a shard of a keyspace. Its own state says what it is, so an outdated map costs a caller a retry, and never
//! gets it a wrong answer.

use super::Group;
use super::propose::WriteFrame;
use bytes::Bytes;
use dtkv_contract::keyspace::{CATALOG_GROUP, level_in};
use dtkv_contract::v1::Shard;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::ShardNote;
use prost::Message;
use std::sync::Arc;
use std::time::Instant;

/// What a shard is.
pub struct Defined {
    /// As its machine has it.
    pub shard: Shard,
    /// The name of its keyspace, to be shared.
    pub keyspace: Arc<str>,
    stamp: u64,
}

impl Group {
    /// Whether this is a shard or the catalog, rather than a numbered group.
    #[inline]
    pub fn is_of_keyspaces(&self) -> bool {
        self.0.is_of_keyspaces
    }

    #[inline]
    fn is_shard(&self) -> bool {
        self.is_of_keyspaces() && self.id().0 != CATALOG_GROUP
    }

    /// Which shard this is, once the replica has applied or loaded its definition.
    #[inline]
    pub fn shard(&self) -> Option<&Defined> {
        if self.is_shard() && self.0.shard.get().is_none() {
            let shard = self.0.replica.state().ok()?.machine.tree.shard()?.clone();
            let (keyspace, stamp) = (shard.keyspace.as_str().into(), shard.stamp());
            self.0.shard.get_or_init(|| Box::new(Defined { shard, keyspace, stamp }));
        }
        self.0.shard.get().map(Box::as_ref)
    }

    /// What counts against a quota.
    pub fn used_bytes(&self) -> u64 {
        self.0.replica.used_bytes()
    }

    /// Checks what a request takes this group for. Returns the note for its entry, if the group is a shard.
    ///
    /// A write at a lower level passes, because the machine may remember its answer.
    ///
    /// # Errors
    /// WRONG_SHARD; NOT_LEADER or GROUP_NOT_READY while the replica is behind.
    #[inline]
    pub fn check_stamp(&self, stamp: u64, is_write: bool) -> Result<Option<ShardNote>, Failure> {
        if !self.is_shard() {
            return if stamp == 0 { Ok(None) } else { Err(self.wrong_shard("is not a shard")) };
        }
        let own = self.shard().ok_or_else(|| self.behind())?;
        match if stamp == 0 { Some(own.shard.level) } else { level_in(stamp, own.stamp) } {
            None => Err(self.wrong_shard("belongs to another keyspace")),
            Some(level) if level > own.shard.level => Err(self.behind()),
            Some(level) if level < own.shard.level && !is_write => {
                Err(self.wrong_shard(&format!("has level {}, not {level}", own.shard.level)))
            }
            Some(level) => Ok(Some(ShardNote { level, definition: Bytes::new() })),
        }
    }

    /// The failure for a caller whose map is outdated.
    #[cold]
    pub fn wrong_shard(&self, why: &str) -> Failure {
        Failure::new(Reason::WrongShard, format!("{} {why}; look up the keyspace again", self.id()))
    }

    #[cold]
    fn behind(&self) -> Failure {
        let message =
            format!("{} is not the requested shard yet; try again, and see dtkv keyspace ls", self.id());
        self.refuse_write(Failure {
            retry_after_ms: Some(100),
            ..Failure::new(Reason::GroupNotReady, message)
        })
    }

    /// Commits what this shard is, unless that has happened.
    ///
    /// # Errors
    /// PRECONDITION if it is something else, and those of a write.
    pub async fn define_shard(&self, shard: &Shard, deadline: Instant) -> Result<(), Failure> {
        if !self.is_shard() {
            return Err(Failure::precondition(format!("{} was not created for a keyspace", self.id())));
        }
        if self.shard().is_none() {
            let (send, receive) = tokio::sync::oneshot::channel();
            let reply = Box::new(move |answer| drop(send.send(answer)));
            let note = ShardNote { level: shard.level, definition: shard.encode_to_vec().into() };
            self.propose_noted(WriteFrame { ops: Bytes::new(), count: 0, deadline, reply }, Some(note));
            receive.await.map_err(|_| Failure::stopping(self.id()).unknown())??;
        }
        match &self.shard().ok_or_else(|| self.behind())?.shard {
            own if own == shard => Ok(()),
            Shard { keyspace, partition_depth, level, .. } => Err(Failure::precondition(format!(
                "{} is a shard of {keyspace} already, with partition depth {partition_depth} and level {level}",
                self.id()
            ))),
        }
    }
}
