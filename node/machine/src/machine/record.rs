//! The machine's own record, for the state that belongs to no tree node and no session. All integers are little endian.
//!
//! - Version 1 has the version (1 byte), then the group clock, the last fencing token, the last ticket of a lock queue,
//!   and `suspect_until_ms` of the sessions (8 bytes each). A shard appends its definition, as an encoded
//!   `dtkv.v1.Shard`.
//! - Version 2 is for shards that have taken part in a split. It has a length-delimited `SplitState` before the
//!   definition.
//! - Version 3 is for groups that delay expiries. After the `SplitState`, it has the number of delays (4 bytes), and a
//!   length-delimited `ExpiryDelay` for each.

use crate::session::BadSession;
use crate::tree::{BadRecord, Counters};
use bytes::Buf;
use dtkv_contract::v1::Shard;
use dtkv_node_base::peer_v1::{ExpiryDelay, SplitState};
use prost::Message;

const VERSION: u8 = 1;
const VERSION_WITH_SPLIT: u8 = 2;
const VERSION_WITH_DELAYS: u8 = 3;

/// A record that cannot be loaded, because it is damaged or was written by a newer release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadState {
    /// The record of a tree node.
    #[error(transparent)]
    Node(#[from] BadRecord),
    /// The record of a session.
    #[error(transparent)]
    Session(#[from] BadSession),
    /// The machine's own record.
    #[error("the machine's record cannot be loaded: it is damaged or was written by a newer release")]
    Machine,
    /// A record of the journal.
    #[error("a record of the history cannot be loaded: it is damaged or was written by a newer release")]
    Journal,
    /// A record under an unknown key.
    #[error("there is a record under the unknown key \"{}\"", .0.escape_ascii())]
    Key(Box<[u8]>),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct MachineRecord {
    pub(super) counters: Counters,
    pub(super) suspect_until_ms: u64,
    pub(super) shard: Option<Shard>,
    pub(super) split: SplitState,
    pub(super) expiry_delays: Vec<ExpiryDelay>,
}

impl MachineRecord {
    /// The lowest version that holds this record, so that earlier releases can load it until they are gone.
    fn version(&self) -> u8 {
        if !self.expiry_delays.is_empty() {
            VERSION_WITH_DELAYS
        } else if self.split != SplitState::default() {
            VERSION_WITH_SPLIT
        } else {
            VERSION
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let version = self.version();
        let mut out = vec![version];
        let Counters { clock_ms, last_token, last_ticket } = self.counters;
        for number in [clock_ms, last_token, last_ticket, self.suspect_until_ms] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        if version >= VERSION_WITH_SPLIT {
            out.extend(self.split.encode_length_delimited_to_vec());
        }
        if version >= VERSION_WITH_DELAYS {
            out.extend((self.expiry_delays.len() as u32).to_le_bytes());
            out.extend(self.expiry_delays.iter().flat_map(ExpiryDelay::encode_length_delimited_to_vec));
        }
        out.extend(self.shard.iter().flat_map(Shard::encode_to_vec));
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<MachineRecord> {
        let (&version, mut rest) = bytes.split_first()?;
        let mut number = || {
            let (number, left) = rest.split_first_chunk()?;
            rest = left;
            Some(u64::from_le_bytes(*number))
        };
        let counters = Counters { clock_ms: number()?, last_token: number()?, last_ticket: number()? };
        let suspect_until_ms = number()?;
        let split = match version {
            VERSION => SplitState::default(),
            VERSION_WITH_SPLIT | VERSION_WITH_DELAYS => {
                SplitState::decode_length_delimited(&mut rest).ok()?
            }
            _ => return None,
        };
        let expiry_delays = if version >= VERSION_WITH_DELAYS { read_delays(&mut rest)? } else { Vec::new() };
        let shard = if rest.is_empty() { None } else { Some(read_shard(rest)?) };
        Some(MachineRecord { counters, suspect_until_ms, shard, split, expiry_delays })
    }
}

fn read_delays(bytes: &mut &[u8]) -> Option<Vec<ExpiryDelay>> {
    let count = bytes.try_get_u32_le().ok()?;
    (0..count).map(|_| ExpiryDelay::decode_length_delimited(&mut *bytes).ok()).collect()
}

/// Decodes a shard's definition. Refuses fields of later releases, which the next checkpoint would lose.
pub(super) fn read_shard(bytes: &[u8]) -> Option<Shard> {
    Shard::decode(bytes).ok().filter(|shard| shard.is_valid() && shard.encoded_len() == bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain_record() -> (MachineRecord, Vec<u8>) {
        let record = MachineRecord {
            counters: Counters { clock_ms: 2, last_token: 3, last_ticket: 4 },
            suspect_until_ms: 0x0105,
            shard: None,
            split: SplitState::default(),
            expiry_delays: Vec::new(),
        };
        let mut golden = vec![1];
        [[2, 0], [3, 0], [4, 0], [5, 1]].iter().for_each(|low| golden.extend([&low[..], &[0; 6]].concat()));
        (record, golden)
    }

    #[test]
    fn the_layout_of_version_1_stays_as_it_is() {
        let (record, golden) = plain_record();
        assert_eq!(record.encode(), golden);
        assert_eq!(MachineRecord::decode(&golden), Some(record));
        for broken in [&golden[..32], &[&golden[..], &[0]].concat(), &[&[2], &golden[1..]].concat(), b""] {
            assert_eq!(MachineRecord::decode(broken), None);
        }
    }

    #[test]
    fn the_layout_of_version_3_stays_as_it_is() {
        let (mut record, plain) = plain_record();
        record.expiry_delays = vec![ExpiryDelay { by_ms: 7, until_ms: 9, is_grace: true }];
        let golden = [&[3], &plain[1..], &[0], &[1, 0, 0, 0], &[6, 8, 7, 16, 9, 24, 1]].concat();
        assert_eq!(record.encode(), golden);
        assert_eq!(MachineRecord::decode(&golden), Some(record));
        for len in 0..golden.len() {
            assert_eq!(MachineRecord::decode(&golden[..len]), None, "{len} bytes");
        }
    }
}
