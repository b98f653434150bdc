//! Everything that is stored in RocksDB: column families, keys and record formats. Keys sort such that the
//! records of a group are adjacent and in the order in which they are read.

use crate::ids::{GroupId, NodeId};

mod record;

pub use dtkv_contract::records::{
    JOURNAL_HEAD_KEY, MACHINE_KEY, NODE_KEY_BYTE_MIN, StateKey, journal_block_key, session_key, state_key_of,
};
pub use record::{
    RECORD_VERSION, decode_record, decode_shared_record, encode_record, log_record, record_body,
};

/// The newest data format. A node writes it only once all nodes of its cluster support it, so that an upgrade can be
/// rolled back until then.
pub const FORMAT_VERSION: u32 = dtkv_contract::records::DATA_FORMAT;

/// Since this format, the state of the groups has a database of its own.
pub const FORMAT_STATE_DATABASE: u32 = 2;

/// Since this format, an operation in the log may name another client than its scope. Earlier releases would apply it
/// with the wrong owner.
pub const FORMAT_SEPARATE_OWNER: u32 = 3;

/// Since this format, an entry names the format by whose rules it is applied. Earlier releases would ignore that, and
/// reach another state.
pub const FORMAT_RULES_IN_ENTRY: u32 = 4;

/// From this format until [`FORMAT_MARKERS`], a session in which a retry was applied is pinned. Earlier releases would
/// evict it.
pub const FORMAT_PINNED_SESSIONS: u32 = 5;

/// Since this format, an entry says by how much expiries are delayed. Earlier releases would store it without that,
/// and their logs would seem to differ.
pub const FORMAT_DELAY_IN_ENTRY: u32 = 5;

/// Since this format, leaders add the label and the rights of the caller to operations, and records keep the label. Also,
/// a repeated try-lock leaves the index of its entry alone. Earlier releases would reach another state.
pub const FORMAT_ANNOTATIONS: u32 = 6;

/// Since this format, a group can be a shard of a keyspace. Earlier releases would treat it as a numbered group, and
/// apply the access rules for those.
pub const FORMAT_KEYSPACES: u32 = dtkv_contract::keyspace::DATA_FORMAT;

/// Since this format, a write can allow an empty value. Earlier releases would refuse it when they apply the entry, and
/// reach another state.
pub const FORMAT_EMPTY_VALUES: u32 = 8;

/// Since this format, the TTLs that a restored or revived group has inherited wait for an entry that starts them, and a
/// keep-alive leaves inherited locks alone. Earlier releases would reach another state.
pub const FORMAT_INHERITED_TTLS: u32 = 9;

/// Since this format, an expiry can trim the sessions. Earlier releases would keep them.
pub const FORMAT_TRIMMED_SESSIONS: u32 = 9;

/// Since this format, a lock in a partition can be in a temporary directory, and be removed with the directory that it
/// guards. Earlier releases would refuse both. They would also refuse the retry of a batch with a sequence that spans
/// partitions.
pub const FORMAT_PARTITION_RULES: u32 = 9;

/// Since this format, a shard can split. Earlier releases would skip the steps.
pub const FORMAT_SPLITS: u32 = dtkv_contract::keyspace::SPLIT_DATA_FORMAT;

/// Since this format, a shard can keep a journal. Earlier releases would skip its steps, and cannot load its records.
pub const FORMAT_JOURNAL: u32 = dtkv_contract::history::DATA_FORMAT;

/// Since this format, a journal records the periods of its wall clock, and ages by the group clock too. Earlier releases
/// would trim other blocks, and cannot load its head.
pub const FORMAT_CLOCK_PERIODS: u32 = 10;

/// Since this format, a parent sheds as many keys with each entry at any depth. Earlier releases would shed fewer.
pub const FORMAT_DEEP_SHEDDING: u32 = 10;

/// Since this format, the machine's record has the expiry delays that entries have named. Earlier releases cannot load it.
pub const FORMAT_STORED_DELAYS: u32 = 10;

/// Since this format, a journal can refuse the recursive removes that it cannot hold, and a new one does. Earlier releases
/// would apply them, and cannot load its head.
pub const FORMAT_UNRECOVERABLE_REMOVES: u32 = dtkv_contract::history::UNRECOVERABLE_DATA_FORMAT;

/// Since this format, an entry says if no other node has confirmed its time. Earlier releases would store the entry
/// without that, and record other periods.
pub const FORMAT_UNCONFIRMED_TIMES: u32 = 11;

/// Since this format, an evicted session leaves a marker, and no session is pinned. Earlier releases would forget the
/// client, and cannot load a marker.
pub const FORMAT_MARKERS: u32 = 11;

/// Since this format, a forwarded HTTP write can have a sequence. Earlier releases would take each for the first one.
pub const FORMAT_HTTP_SEQUENCES: u32 = 11;

/// The format that entries and snapshots name if their node writes `format`; 0 for the formats before that field
/// existed.
#[inline]
pub fn named_format(format: u32) -> u32 {
    if format < FORMAT_RULES_IN_ENTRY { 0 } else { format }
}

/// The column families, shared by all groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Family {
    /// Log entries.
    Log,
    /// State of the groups as format 1 stores it, beside their log.
    State1,
    /// Everything else: votes, identity, addresses.
    Meta,
    /// State of the groups, in a database of its own: tree nodes, sessions, journals and the machine's own record.
    State,
}

impl Family {
    pub const ALL: [Family; 4] = [Family::Log, Family::State1, Family::Meta, Family::State];
    /// The families that share the database of the log, with its write-ahead log.
    pub const LOGGED: [Family; 3] = [Family::Log, Family::State1, Family::Meta];

    /// Its name in its database and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Family::Log => "log",
            Family::State1 | Family::State => "state",
            Family::Meta => "meta",
        }
    }
}

const GROUP_SCOPE: u8 = b'g';
const NODE_SCOPE: u8 = b'n';

/// Kinds of records of one group in [`Family::Meta`]. The tags never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum GroupKind {
    /// `peer_v1::Vote`
    Vote = 1,
    /// `storage_v1::LogMeta`
    LogMeta = 2,
    /// `storage_v1::Applied`, of a group with its state in [`Family::State1`]
    Applied = 3,
    /// `storage_v1::Descriptor`
    Descriptor = 4,
    /// `storage_v1::Committed`
    Committed = 5,
    /// `storage_v1::Verdict`
    Verdict = 6,
    /// `storage_v1::Counted`
    Counted = 7,
}

impl GroupKind {
    pub const ALL: [GroupKind; 7] = [
        GroupKind::Vote,
        GroupKind::LogMeta,
        GroupKind::Applied,
        GroupKind::Descriptor,
        GroupKind::Committed,
        GroupKind::Verdict,
        GroupKind::Counted,
    ];
}

const IDENTITY: u8 = 1;
const ADDRESS: u8 = 2;
const REPLICA_TOMBSTONE: u8 = 3;
const EXTERNAL_ADDRESSES: u8 = 4;
const DISK_HISTORY: u8 = 8;
const PEER_DISKS: u8 = 9;
const CATALOG: u8 = 10;

/// A key of [`Family::Meta`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MetaKey {
    /// A record of one group.
    Group(GroupId, GroupKind),
    /// `storage_v1::Identity`
    Identity,
    /// `storage_v1::NodeAddress`
    Address(NodeId),
    /// `storage_v1::ReplicaTombstone`
    ReplicaTombstone(GroupId),
    /// `storage_v1::ExternalAddresses`
    ExternalAddresses,
    /// `storage_v1::DiskHistory`
    DiskHistory,
    /// `storage_v1::PeerDisks`
    PeerDisks,
    /// `storage_v1::CatalogCopy`
    Catalog,
}

impl MetaKey {
    pub fn encode(self) -> Vec<u8> {
        let node = |kind: u8, id: &[u8]| [&[NODE_SCOPE, kind], id].concat();
        match self {
            MetaKey::Group(group, kind) => [&group_meta_prefix(group)[..], &[kind as u8]].concat(),
            MetaKey::Identity => node(IDENTITY, &[]),
            MetaKey::Address(id) => node(ADDRESS, &id.0.to_be_bytes()),
            MetaKey::ReplicaTombstone(group) => node(REPLICA_TOMBSTONE, &group.0.to_be_bytes()),
            MetaKey::ExternalAddresses => node(EXTERNAL_ADDRESSES, &[]),
            MetaKey::DiskHistory => node(DISK_HISTORY, &[]),
            MetaKey::PeerDisks => node(PEER_DISKS, &[]),
            MetaKey::Catalog => node(CATALOG, &[]),
        }
    }

    pub fn decode(bytes: &[u8]) -> Option<MetaKey> {
        match bytes.split_first()? {
            (&GROUP_SCOPE, rest) => {
                let (group, kind) = rest.split_first_chunk::<4>()?;
                let kind = GroupKind::ALL.into_iter().find(|k| [*k as u8] == kind)?;
                Some(MetaKey::Group(GroupId(u32::from_be_bytes(*group)), kind))
            }
            (&NODE_SCOPE, rest) => decode_node_key(rest),
            _ => None,
        }
    }
}

fn decode_node_key(bytes: &[u8]) -> Option<MetaKey> {
    let (kind, id) = bytes.split_first()?;
    match *kind {
        IDENTITY if id.is_empty() => Some(MetaKey::Identity),
        EXTERNAL_ADDRESSES if id.is_empty() => Some(MetaKey::ExternalAddresses),
        DISK_HISTORY if id.is_empty() => Some(MetaKey::DiskHistory),
        PEER_DISKS if id.is_empty() => Some(MetaKey::PeerDisks),
        CATALOG if id.is_empty() => Some(MetaKey::Catalog),
        ADDRESS => Some(MetaKey::Address(NodeId(u64::from_be_bytes(id.try_into().ok()?)))),
        REPLICA_TOMBSTONE => {
            Some(MetaKey::ReplicaTombstone(GroupId(u32::from_be_bytes(id.try_into().ok()?))))
        }
        _ => None,
    }
}

/// The first key of a range, and the first key after it.
pub type KeyRange = (Vec<u8>, Vec<u8>);

fn prefix_range(prefix: &[u8]) -> KeyRange {
    (prefix.to_vec(), successor(prefix))
}

/// The first key after all keys with this prefix.
pub fn successor(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|b| *b != u8::MAX) {
        Some(at) => {
            let mut next = prefix[..=at].to_vec();
            next[at] += 1;
            next
        }
        // Happens only for the highest group id: indexes and epochs never get near their maximum.
        None => [prefix, &[u8::MAX; 8]].concat(),
    }
}

fn group_meta_prefix(group: GroupId) -> [u8; 5] {
    let [a, b, c, d] = group.0.to_be_bytes();
    [GROUP_SCOPE, a, b, c, d]
}

/// All records of one group in [`Family::Meta`], except its tombstone.
pub fn group_meta_range(group: GroupId) -> KeyRange {
    prefix_range(&group_meta_prefix(group))
}

/// The records of all groups in [`Family::Meta`].
pub fn all_groups_meta_range() -> KeyRange {
    prefix_range(&[GROUP_SCOPE])
}

/// The addresses of all nodes.
pub fn addresses_range() -> KeyRange {
    prefix_range(&[NODE_SCOPE, ADDRESS])
}

/// The tombstones of all replicas that this node had.
pub fn replica_tombstones_range() -> KeyRange {
    prefix_range(&[NODE_SCOPE, REPLICA_TOMBSTONE])
}

/// Key of one log entry.
#[inline]
pub fn log_key(group: GroupId, index: u64) -> [u8; 12] {
    let mut key = [0; 12];
    key[..4].copy_from_slice(&group.0.to_be_bytes());
    key[4..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Group and index of a log key.
#[inline]
pub fn decode_log_key(key: &[u8]) -> Option<(GroupId, u64)> {
    let (group, index) = key.split_first_chunk::<4>()?;
    Some((GroupId(u32::from_be_bytes(*group)), u64::from_be_bytes(index.try_into().ok()?)))
}

/// The entries `from..to` of one group.
pub fn log_range(group: GroupId, from: u64, to: u64) -> KeyRange {
    (log_key(group, from).to_vec(), log_key(group, to).to_vec())
}

/// The whole log of one group.
pub fn group_log_range(group: GroupId) -> KeyRange {
    prefix_range(&group.0.to_be_bytes())
}

#[inline]
fn state_prefix(group: GroupId, epoch: u64) -> [u8; 12] {
    // Same layout as a log key: group, then a number.
    log_key(group, epoch)
}

/// Key of a state record of one group in one epoch.
#[inline]
pub fn state_key(group: GroupId, epoch: u64, record: &[u8]) -> Vec<u8> {
    [&state_prefix(group, epoch)[..], record].concat()
}

/// Group, epoch and remainder of a state key.
#[inline]
pub fn decode_state_key(key: &[u8]) -> Option<(GroupId, u64, &[u8])> {
    let (prefix, node) = key.split_first_chunk::<12>()?;
    let (group, epoch) = decode_log_key(prefix)?;
    Some((group, epoch, node))
}

/// Key of the `storage_v1::Applied` of a group in [`Family::State`]. It belongs to no epoch: they begin at 1.
pub fn progress_key(group: GroupId) -> [u8; 12] {
    state_prefix(group, 0)
}

/// The state records of one group in the epochs before this one, without its progress.
pub fn epochs_before(group: GroupId, epoch: u64) -> KeyRange {
    (state_prefix(group, 1).to_vec(), state_prefix(group, epoch).to_vec())
}

/// The state records of one group in the epochs after this one.
pub fn epochs_after(group: GroupId, epoch: u64) -> KeyRange {
    (state_range(group, epoch).1, group_state_range(group).1)
}

/// All state records of one group in one epoch.
pub fn state_range(group: GroupId, epoch: u64) -> KeyRange {
    prefix_range(&state_prefix(group, epoch))
}

/// All state records of one group in all epochs, and its progress.
pub fn group_state_range(group: GroupId) -> KeyRange {
    prefix_range(&group.0.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    fn all_meta_keys() -> Vec<(MetaKey, &'static str)> {
        let group = GroupId(0x0102_0304);
        let node = NodeId(0x0a0b);
        vec![
            (MetaKey::Group(group, GroupKind::Vote), "670102030401"),
            (MetaKey::Group(group, GroupKind::LogMeta), "670102030402"),
            (MetaKey::Group(group, GroupKind::Applied), "670102030403"),
            (MetaKey::Group(group, GroupKind::Descriptor), "670102030404"),
            (MetaKey::Group(group, GroupKind::Committed), "670102030405"),
            (MetaKey::Group(group, GroupKind::Verdict), "670102030406"),
            (MetaKey::Identity, "6e01"),
            (MetaKey::Address(node), "6e020000000000000a0b"),
            (MetaKey::ReplicaTombstone(group), "6e0301020304"),
            (MetaKey::ExternalAddresses, "6e04"),
            (MetaKey::Catalog, "6e0a"),
            (MetaKey::Group(group, GroupKind::Counted), "670102030407"),
            (MetaKey::DiskHistory, "6e08"),
            (MetaKey::PeerDisks, "6e09"),
        ]
    }

    #[test]
    fn meta_keys_have_golden_bytes_and_come_back() {
        for (key, golden) in all_meta_keys() {
            assert_eq!(hex(&key.encode()), golden, "{key:?}");
            assert_eq!(MetaKey::decode(&key.encode()), Some(key));
        }
    }

    #[test]
    fn broken_meta_keys_are_not_keys() {
        for bytes in [
            &b""[..],
            b"g",
            b"g123",
            b"g1234",
            b"g1234\xff",
            b"g1234\x01x",
            b"n",
            b"n\x01x",
            b"n\x02123",
            b"x",
        ] {
            assert_eq!(MetaKey::decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn log_and_state_keys_have_golden_bytes_and_come_back() {
        let group = GroupId(7);
        assert_eq!(hex(&log_key(group, 258)), "000000070000000000000102");
        assert_eq!(decode_log_key(&log_key(group, 258)), Some((group, 258)));
        assert_eq!(hex(&state_key(group, 3, b"a/b")), "000000070000000000000003612f62");
        assert_eq!(decode_state_key(&state_key(group, 3, b"a/b")), Some((group, 3, &b"a/b"[..])));
        assert_eq!(decode_state_key(&state_key(group, 3, b"")), Some((group, 3, &b""[..])));
        assert_eq!(decode_log_key(b"short"), None);
        assert_eq!(decode_state_key(b"short"), None);
    }

    #[test]
    fn keys_sort_by_group_then_by_number() {
        let keys = [(1, 1), (1, 2), (1, 255), (1, 256), (1, u64::MAX - 1), (2, 0), (256, 0), (u32::MAX, 5)];
        let encoded: Vec<_> = keys.iter().map(|(g, i)| log_key(GroupId(*g), *i)).collect();
        assert!(encoded.is_sorted());
        assert!(state_key(GroupId(1), 1, b"\xff\xff") < state_key(GroupId(1), 2, b""));
    }

    fn holds((from, to): &KeyRange, key: &[u8]) -> bool {
        from.as_slice() <= key && key < to.as_slice()
    }

    #[test]
    fn ranges_hold_their_own_and_nothing_else() {
        for id in [0, 1, 255, 256, 0xffff, u32::MAX - 1, u32::MAX] {
            let group = GroupId(id);
            let other = GroupId(id.wrapping_add(1));
            for index in [0, 1, u64::from(u32::MAX), 1 << 62] {
                assert!(holds(&group_log_range(group), &log_key(group, index)));
                assert!(!holds(&group_log_range(group), &log_key(other, index)));
                assert!(holds(&state_range(group, index), &state_key(group, index, b"\xff\xff\xff")));
                assert!(!holds(&state_range(group, index), &state_key(group, index + 1, b"")));
                assert!(holds(&group_state_range(group), &state_key(group, index, b"\xff")));
                assert!(!holds(&group_state_range(group), &state_key(other, index, b"")));
            }
            for kind in GroupKind::ALL {
                assert!(holds(&group_meta_range(group), &MetaKey::Group(group, kind).encode()));
                assert!(!holds(&group_meta_range(group), &MetaKey::Group(other, kind).encode()));
                assert!(holds(&all_groups_meta_range(), &MetaKey::Group(group, kind).encode()));
            }
        }
        assert!(holds(&log_range(GroupId(1), 5, 7), &log_key(GroupId(1), 6)));
        assert!(!holds(&log_range(GroupId(1), 5, 7), &log_key(GroupId(1), 7)));
    }

    #[test]
    fn node_ranges_hold_exactly_their_kind() {
        type Belongs = fn(&MetaKey) -> bool;
        let ranges: [(KeyRange, Belongs); 3] = [
            (addresses_range(), |k| matches!(k, MetaKey::Address(_))),
            (replica_tombstones_range(), |k| matches!(k, MetaKey::ReplicaTombstone(_))),
            (all_groups_meta_range(), |k| matches!(k, MetaKey::Group(..))),
        ];
        for (range, belongs) in &ranges {
            for (key, _) in all_meta_keys() {
                assert_eq!(holds(range, &key.encode()), belongs(&key), "{key:?}");
            }
        }
    }
}
