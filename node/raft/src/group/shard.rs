//! Routing checks for a group that is a shard of a keyspace.
//!
//! Each request carries a *stamp*: the keyspace, partition depth and split level that the caller assumes. The shard
//! checks it against its own state, so an outdated shard map costs a caller a retry, but never gets it a wrong answer.

use super::Group;
use dtkv_node_base::planted::{self, Mistake};

use super::storage::replica::Defined;
use bytes::Bytes;
use dtkv_contract::keyspace::{CATALOG_GROUP, level_in};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{GroupStatus, Shard};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::ShardNote;
use prost::Message;
use std::time::Instant;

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

    /// The shard's definition, once the replica has applied or loaded it. None in the child of a split until it opens.
    #[inline]
    pub fn shard(&self) -> Option<&Defined> {
        self.0.replica.shard()
    }

    /// The bytes that count against a quota.
    pub fn used_bytes(&self) -> u64 {
        self.0.replica.used_bytes()
    }

    /// The memory of the deduplication cache entries that a split has copied to this shard. [`Group::answers_bytes`]
    /// leaves them out.
    pub fn copied_answers_bytes(&self) -> u64 {
        self.0.replica.state().map_or(0, |state| state.machine.copied_answers_bytes())
    }

    /// Adds to the status of a shard how its bytes are spread over partitions. Only with `shows_keys` does it name any.
    pub fn describe_partitions(&self, status: &mut GroupStatus, shows_keys: bool) {
        let Some(own) = self.shard() else { return };
        let sample = self.0.replica.state().ok().and_then(|state| state.machine.tree.sample());
        let Some(sizes) = sample.map(|sample| sample.into_sizes(status.used_bytes)) else { return };
        status.bytes_by_hash = sizes.bytes_by_hash.to_vec();
        if shows_keys {
            status.largest_partition = sizes.largest.unwrap_or_default();
            status.large_partitions = sizes.large;
            status.busiest_partition = self.0.replica.hub().busiest_partition(&own.shard).unwrap_or_default();
        }
    }

    /// Checks the stamp of a request against this group. Returns the shard metadata for its entry, if the group is a
    /// shard.
    ///
    /// A write at a lower level passes, because it may be a retry whose answer is in the deduplication cache.
    ///
    /// # Errors
    /// WRONG_SHARD; NOT_LEADER or GROUP_NOT_READY while the replica is behind.
    #[inline]
    pub fn check_stamp(&self, stamp: u64, is_write: bool) -> Result<Option<ShardNote>, Failure> {
        if !self.is_shard() {
            return if stamp == 0 { Ok(None) } else { Err(self.wrong_shard("is not a shard")) };
        }
        let own =
            self.shard().filter(|own| own.shard.level >= self.0.least_level).ok_or_else(|| self.behind())?;
        let requested_level = if stamp == 0 { Some(own.shard.level) } else { level_in(stamp, own.stamp) };
        match requested_level {
            None => Err(self.wrong_shard("belongs to another keyspace")),
            Some(level) if level > own.shard.level => Err(self.behind()),
            Some(level) if level < own.shard.level && !is_write => {
                Err(self.wrong_shard(&format!("has level {}, not {level}", own.shard.level)))
            }
            Some(level) => Ok(Some(ShardNote { level, ..ShardNote::default() })),
        }
    }

    /// Checks that the shard has not split since a read with this stamp was admitted. To be called after the read.
    ///
    /// # Errors
    /// WRONG_SHARD.
    pub fn check_after_read(&self, stamp: u64) -> Result<(), Failure> {
        if planted::has(Mistake::LevelCheckedEarly) {
            Ok(())
        } else {
            self.check_stamp(stamp, false).map(drop)
        }
    }

    /// Whether the shard has split since the level of this note.
    #[inline]
    pub fn is_past(&self, note: Option<&ShardNote>) -> bool {
        note.zip(self.shard()).is_some_and(|(note, own)| note.level < own.shard.level)
    }

    /// The failure for a caller whose map is outdated.
    #[cold]
    pub fn wrong_shard(&self, why: &str) -> Failure {
        Failure::new(Reason::WrongShard, format!("{} {why}; look up the keyspace again", self.id()))
    }

    #[cold]
    fn behind(&self) -> Failure {
        // A replica that could not load its state lacks the shard's definition too, so report the damage.
        if let Err(damaged) = self.0.replica.check_sound() {
            return self.refuse_write(damaged);
        }
        let why = match self.shard() {
            Some(own) if own.shard.level < self.0.least_level => {
                "was revived from before a split, and serves once the shards that have split from it do; if one of them \
                 is lost, dtkv keyspace repair --accept-loss recovers it from this one; if the catalog has lost the \
                 split too, restart this node"
            }
            _ => "is not the requested shard yet; try again, and see dtkv keyspace ls",
        };
        let message = format!("{} {why}", self.id());
        self.refuse_write(Failure {
            retry_after_ms: Some(100),
            ..Failure::new(Reason::GroupNotReady, message)
        })
    }

    /// Commits the shard's definition, unless it has one.
    ///
    /// # Errors
    /// PRECONDITION if the group is not this shard, and those of a write.
    pub async fn define_shard(&self, shard: &Shard, deadline: Instant) -> Result<(), Failure> {
        if !self.is_shard() {
            return Err(Failure::precondition(format!("{} was not created for a keyspace", self.id())));
        }
        if self.shard().is_none() {
            let note = ShardNote {
                level: shard.level,
                definition: shard.encode_to_vec().into(),
                ..ShardNote::default()
            };
            self.write_entry(Bytes::new(), 0, Some(note), deadline).await?;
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
