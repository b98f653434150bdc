//! Merges the records that nodes keep of all groups. The last writer wins, by a total order that nodes and clients share.

use crate::v1::KnownGroup;
use std::collections::BTreeMap;

/// Orders the records of a group; the highest rank wins. Different records never tie, so all nodes converge.
pub fn rank(record: &KnownGroup) -> (u32, u32, bool) {
    (record.revision, record.voters, !record.destroyed)
}

/// The winning record of each group, by group id.
pub fn newest(records: impl IntoIterator<Item = KnownGroup>) -> BTreeMap<u32, KnownGroup> {
    let mut newest = BTreeMap::new();
    for record in records {
        let known = newest.entry(record.group_id).or_insert(record);
        if rank(&record) > rank(known) {
            *known = record;
        }
    }
    newest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_the_records_does_not_matter() {
        let record = |revision, voters, destroyed| KnownGroup { group_id: 7, voters, revision, destroyed };
        let ascending = [record(0, 5, false), record(1, 0, true), record(1, 0, false), record(1, 1, false)];
        for pair in ascending.windows(2) {
            assert_eq!(newest([pair[0], pair[1]])[&7], pair[1]);
            assert_eq!(newest([pair[1], pair[0]])[&7], pair[1]);
        }
    }
}
