//! The shard map of a keyspace, which routes each operation to its shard.

use crate::dispatch::Lanes;
use crate::dispatch::lane::{FrameOptions, Lane, LaneKind};
use crate::dispatch::stamp::Stamp;
use crate::error::Error;
use crate::keyspace::partition;
use crate::packed::txn::Txn;
use crate::packed::{self, Kind, Op};
use crate::v1::{Code, Keyspace};
use std::sync::Arc;
use std::time::Duration;

/// A group, as requests address it.
#[derive(Clone)]
pub(crate) struct Shard {
    pub lanes: Arc<Lanes>,
    /// `None` for a group that is called by its id.
    pub stamp: Option<Arc<Stamp>>,
}

impl Shard {
    pub fn id(&self) -> u32 {
        self.lanes.write().group
    }

    #[inline]
    pub fn lane(&self, kind: LaneKind) -> &Arc<Lane> {
        match kind {
            LaneKind::Write => self.lanes.write(),
            LaneKind::Read(consistency) => self.lanes.read(consistency),
        }
    }

    #[inline]
    pub fn frame_options(&self, timeout: Duration) -> FrameOptions<'_> {
        FrameOptions { timeout, stamp: self.stamp.as_ref(), reason: None }
    }

    /// The stamp as requests carry it; 0 for a group that is called by its id.
    pub fn stamp_value(&self) -> u64 {
        self.stamp.as_ref().map_or(0, |stamp| stamp.value)
    }
}

pub(crate) struct Map {
    pub keyspace: Keyspace,
    pub shards: Vec<Shard>,
}

impl Map {
    /// The shard that has a key; `None` above the partitions.
    #[inline]
    pub fn shard_of(&self, key: &[u8]) -> Option<&Shard> {
        self.keyspace.shard_of(key).map(|number| &self.shards[number as usize])
    }

    pub fn above(&self, key: &[u8]) -> Error {
        Error::refused_with(Code::AbovePartition, &partition::explain_above(&self.keyspace, key))
    }

    /// The shard that takes a valid operation as it is; `None` if the operation is spread over shards.
    ///
    /// # Errors
    /// The operation breaks the rules of partitions.
    #[inline]
    pub fn place(&self, op: &Op<'_>) -> Result<Option<&Shard>, Error> {
        match op.kind {
            Kind::KeepAlive | Kind::DropOwner if op.guard.is_none() => Ok(None),
            _ if self.keyspace.partition_depth == 0 => Ok(self.shards.first()),
            Kind::Get => Ok(self.shard_of(op.key)),
            _ if op.guard.is_some() => self.place_together(op),
            Kind::Batch => {
                let mut numbers = packed::ops(op.value).flatten().map(|item| self.number_for_item(item.key));
                let first = numbers.next().unwrap_or(0);
                Ok(numbers.all(|number| number == first).then(|| &self.shards[first as usize]))
            }
            _ => self.shard_of(op.key).map_or_else(|| self.place_together(op), |shard| Ok(Some(shard))),
        }
    }

    /// The shard for an item of a batch of writes. An item above the partitions goes to shard 0, because any shard can
    /// refuse it.
    pub fn number_for_item(&self, key: &[u8]) -> u32 {
        self.keyspace.shard_of(key).unwrap_or(0)
    }

    /// Like [`Map::place`], for an operation whose keys must all be in one partition.
    fn place_together(&self, op: &Op<'_>) -> Result<Option<&Shard>, Error> {
        let partition_of = |key| partition::of(key, self.keyspace.partition_depth);
        let (own, inside, compares) = match op.kind {
            Kind::Batch => (None, [op.value, b""], Vec::new()),
            Kind::Txn => {
                let txn = Txn::read(op.value).map_err(|malformed| Error::invalid(malformed.to_string()))?;
                (None, [txn.then_ops, txn.else_ops], txn.compares)
            }
            _ => (Some(*op), [&b""[..]; 2], Vec::new()),
        };
        let ops = own.into_iter().chain(inside.into_iter().flat_map(|ops| packed::ops(ops).flatten()));
        // A mkdir above the partitions does nothing, on any shard.
        let ops =
            ops.filter(|op| op.kind != Kind::Mkdir || op.ttl_ms.is_some() || partition_of(op.key).is_some());
        let keys = compares.iter().map(|compare| compare.key).chain(ops.map(|op| op.key));
        let mut first = None;
        for key in op.guard.map(|(_, lock)| lock).into_iter().chain(keys) {
            let other = partition_of(key).ok_or_else(|| self.above(key))?;
            let one = *first.get_or_insert(other);
            if one != other {
                let what = if op.guard.is_some() { "a write with its guard" } else { "a transaction" };
                let message = partition::explain_across(&self.keyspace, what, one, other);
                return Err(Error::refused_with(Code::CrossPartition, &message));
            }
        }
        Ok(first.map_or(self.shards.first(), |partition| self.shard_of(partition)))
    }
}
