//! The keys of the records of a group. On disk, the group and an epoch come before each.

/// The key of a record. Keys of tree nodes never begin with a byte below 0x21, which
/// leaves room for the other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateKey<'a> {
    /// A node of the tree, by its key.
    Node(&'a [u8]),
    /// State that belongs to no tree node and no session.
    Machine,
    /// The session of a client.
    Session([u8; 16]),
    /// The head of the journal.
    JournalHead,
    /// A block of the journal, by its number.
    JournalBlock(u64),
}

/// The lowest byte with which the key of a tree node can begin.
pub const NODE_KEY_BYTE_MIN: u8 = 0x21;

const MACHINE: u8 = 1;
const SESSION: u8 = 2;
const JOURNAL: u8 = 3;

/// [`StateKey::Machine`] as bytes.
pub const MACHINE_KEY: [u8; 1] = [MACHINE];

/// [`StateKey::Session`] as bytes.
#[inline]
pub fn session_key(client: &[u8; 16]) -> [u8; 17] {
    let mut key = [SESSION; 17];
    key[1..].copy_from_slice(client);
    key
}

/// [`StateKey::JournalHead`] as bytes.
pub const JOURNAL_HEAD_KEY: [u8; 1] = [JOURNAL];

/// [`StateKey::JournalBlock`] as bytes.
pub fn journal_block_key(number: u64) -> [u8; 9] {
    let mut key = [JOURNAL; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Decodes the key of a record.
#[inline]
pub fn state_key_of(bytes: &[u8]) -> Option<StateKey<'_>> {
    match bytes.split_first() {
        Some((&MACHINE, [])) => Some(StateKey::Machine),
        Some((&SESSION, client)) => client.try_into().ok().map(StateKey::Session),
        Some((&JOURNAL, [])) => Some(StateKey::JournalHead),
        Some((&JOURNAL, number)) => {
            number.try_into().ok().map(u64::from_be_bytes).map(StateKey::JournalBlock)
        }
        Some((..NODE_KEY_BYTE_MIN, _)) => None,
        _ => Some(StateKey::Node(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    #[test]
    fn records_of_the_state_have_golden_keys_and_come_back() {
        assert_eq!(hex(&MACHINE_KEY), "01");
        assert_eq!(hex(&session_key(&[7; 16])), "0207070707070707070707070707070707");
        assert_eq!([hex(&JOURNAL_HEAD_KEY), hex(&journal_block_key(258))], ["03", "030000000000000102"]);
        let cases: [(&[u8], Option<StateKey<'_>>); 10] = [
            (&JOURNAL_HEAD_KEY, Some(StateKey::JournalHead)),
            (&journal_block_key(258), Some(StateKey::JournalBlock(258))),
            (b"\x03short", None),
            (b"", Some(StateKey::Node(b""))),
            (b"a.b", Some(StateKey::Node(b"a.b"))),
            (&MACHINE_KEY, Some(StateKey::Machine)),
            (&session_key(&[7; 16]), Some(StateKey::Session([7; 16]))),
            (b"\x01x", None),
            (b"\x02short", None),
            (b"\x20", None),
        ];
        for (bytes, expected) in cases {
            assert_eq!(state_key_of(bytes), expected, "{bytes:?}");
        }
    }
}
