//! Where a restored or revived group came from. It is kept as the group's layout hash, which leaders of every release pass
//! on to new replicas.

use dtkv_contract::keyspace::catalog::LAYOUT_PREFIX;
use dtkv_contract::v1::GroupOrigin;

pub(super) fn layout_hash(origin: &GroupOrigin) -> String {
    format!("origin/{}/{}/{}/{}", origin.voters, origin.replaced_generation, origin.proposal, origin.backup)
}

/// Parses a layout hash. Returns None for a group that began empty.
pub(in crate::store) fn of(layout_hash: &str) -> Option<GroupOrigin> {
    let layout_hash = layout_hash.strip_prefix(LAYOUT_PREFIX).unwrap_or(layout_hash);
    let mut parts = layout_hash.strip_prefix("origin/")?.splitn(4, '/');
    Some(GroupOrigin {
        voters: parts.next()?.parse().ok()?,
        replaced_generation: parts.next()?.parse().ok()?,
        proposal: parts.next()?.to_owned(),
        backup: parts.next()?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_text_stays_as_it_is() {
        let origin = GroupOrigin {
            voters: 3,
            replaced_generation: 9,
            proposal: "ab".into(),
            backup: "c/id/g1".into(),
        };
        assert_eq!(layout_hash(&origin), "origin/3/9/ab/c/id/g1");
        assert_eq!((of("origin/3/9/ab/c/id/g1"), of("0123abcd")), (Some(origin), None));
    }
}
