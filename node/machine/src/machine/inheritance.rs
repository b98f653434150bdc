//! Converts the records of a group for its next generation, after a restore or revival. Every TTL starts again in full,
//! because its owner may have renewed it after these records were written. For the same reason, the journal records
//! that later writes may be lost.

use super::record::MachineRecord;
use crate::journal;
use crate::tree::{INHERITED, NOT_STARTED_MS, NodeRecord};
use dtkv_contract::v1::Shard;
use dtkv_node_base::disk_format::{self, FORMAT_INHERITED_TTLS, StateKey};
use dtkv_node_base::peer_v1::{Opened, Shedding, SplitState};

/// Converts the records of one state.
pub struct Inheritance {
    start_ms: u64,
    heir: Option<Shard>,
    /// The last entry that the records contain.
    index: u64,
    complete_at_ms: u64,
}

impl Inheritance {
    /// `format` is the data format that the node writes. `clock_ms` is the group clock of the state; it may be 0 if the
    /// records come in key order.
    pub fn new(format: u32, clock_ms: u64) -> Inheritance {
        // A leader of an earlier release would never start a TTL.
        Inheritance {
            start_ms: if format >= FORMAT_INHERITED_TTLS { NOT_STARTED_MS } else { clock_ms },
            heir: None,
            index: 0,
            complete_at_ms: 0,
        }
    }

    /// Converts the records, which are those at `index`, for the shard `heir`, if that descends from their own shard by
    /// splits. The caller may leave out [foreign records](is_foreign_record).
    #[must_use]
    pub fn for_shard(self, heir: Option<Shard>, index: u64) -> Inheritance {
        Inheritance { heir, index, ..self }
    }

    /// Declares that the records have every write up to this time, in ms since the Unix epoch.
    #[must_use]
    pub fn complete_at(self, complete_at_ms: u64) -> Inheritance {
        Inheritance { complete_at_ms, ..self }
    }

    /// Converts one record, or returns `None` if it needs no change. A damaged record is left as it is, and fails to
    /// load.
    pub fn convert(&mut self, key: &[u8], record: &[u8]) -> Option<Vec<u8>> {
        match disk_format::state_key_of(key)? {
            StateKey::Machine => {
                let old = MachineRecord::decode(record)?;
                self.start_ms = self.start_ms.max(old.counters.clock_ms);
                // TTLs start again in full, so an expiry delay would only postpone the expiry of new nodes.
                let mut new = MachineRecord { expiry_delays: Vec::new(), ..old.clone() };
                if let (Some(own), Some(heir)) = (&old.shard, &self.heir)
                    && heir != own
                    && own.covers(heir)
                {
                    new.shard = Some(heir.clone());
                    let opened = if heir.number == own.number {
                        old.split.opened
                    } else {
                        Some(Opened { index: self.index + 1, ..Opened::default() })
                    };
                    new.split =
                        SplitState { shedding: Some(Shedding::default()), opened, ..SplitState::default() };
                }
                (new != old).then(|| new.encode())
            }
            StateKey::Node(_) if NodeRecord::has_ttl(record) => {
                let mut node = NodeRecord::decode(record).ok()?;
                let ttl = node.ttl.as_mut()?;
                ttl.start_ms = ttl.start_ms.max(self.start_ms);
                ttl.ttl_index = INHERITED;
                let mut inherited = Vec::new();
                node.encode(&mut inherited);
                Some(inherited)
            }
            StateKey::JournalHead => journal::interrupted(record, self.complete_at_ms),
            StateKey::Node(_) | StateKey::Session(_) | StateKey::JournalBlock(_) => None,
        }
    }
}

/// Whether the record with this key is a node in a partition of another shard.
pub fn is_foreign_record(shard: Option<&Shard>, key: &[u8]) -> bool {
    matches!(disk_format::state_key_of(key), Some(StateKey::Node(_)))
        && shard.is_some_and(|shard| shard.excludes(key))
}
