//! The index at which a new group begins. It is a part of the layout hash, so members that disagree about it have
//! different generations, and never share a log.

/// The highest integer up to which JSON numbers are exact.
pub const INDEX_MAX: u64 = 1 << 53;

const MARK: &str = "/first-index=";

/// The layout hash of a group that begins at this index.
pub fn beginning_at(layout_hash: String, first_index: u64) -> String {
    if first_index == 0 { layout_hash } else { format!("{layout_hash}{MARK}{first_index}") }
}

/// The index at which the group with this layout hash begins.
pub fn of(layout_hash: &str) -> u64 {
    layout_hash.rsplit_once(MARK).and_then(|(_, index)| index.parse().ok()).unwrap_or(0)
}

/// The first index for a new group, from `next_first_index` of each node. It is 0 while a node is of an earlier release.
pub fn choose(of_nodes: impl IntoIterator<Item = u64>) -> u64 {
    of_nodes.into_iter().try_fold(0, |highest, index| (index > 0).then(|| index.max(highest))).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_text_stays_as_it_is() {
        assert_eq!([0, 7].map(|index| beginning_at("ab".into(), index)), ["ab", "ab/first-index=7"]);
        assert_eq!(["ab", "keyspaces/ab/first-index=7"].map(of), [0, 7]);
    }

    #[test]
    fn one_node_of_an_earlier_release_keeps_the_first_index_at_0() {
        assert_eq!([choose([5, 9, 7]), choose([5, 0, 7]), choose([])], [9, 0, 0]);
    }
}
