use super::*;

fn replica(node_id: u64, (last_term, last_index): (u64, u64)) -> GroupStatus {
    let voters = vec![1, 2, 3, 4, 5];
    GroupStatus {
        group_id: 7,
        generation: 9,
        node_id,
        voters,
        last_term,
        last_index,
        ..GroupStatus::default()
    }
}

fn source(replicas: &[GroupStatus]) -> Option<u64> {
    propose("c", &[3, 4, 5], replicas).revivals.first().map(|revival| revival.source.node_id)
}

#[test]
fn the_usable_replica_with_the_newest_log_is_chosen() {
    assert_eq!(source(&[replica(1, (2, 10)), replica(2, (2, 11))]), Some(2));
    assert_eq!(source(&[replica(1, (2, 99)), replica(2, (3, 11))]), Some(2));
    assert_eq!(source(&[replica(2, (2, 10)), replica(1, (2, 10))]), Some(1));
    let damaged = GroupStatus { integrity: Integrity::Damaged.into(), ..replica(2, (2, 11)) };
    assert_eq!(source(&[replica(1, (2, 10)), damaged.clone()]), Some(1));
    assert_eq!(propose("c", &[1, 3, 4], [&damaged]).unusable, [7]);
}

#[test]
fn a_group_that_can_elect_a_leader_is_left_alone() {
    let small = |node| GroupStatus { voters: vec![1, 2, 3], ..replica(node, (2, 10 + node)) };
    assert_eq!(source(&[small(1), small(2)]), None);
    assert_eq!(source(&[small(1), GroupStatus { gone_back: true, last_index: 1, ..small(2) }]), Some(1));
    let joint = GroupStatus { outgoing_voters: vec![2, 4, 5], ..small(2) };
    assert_eq!(source(&[small(1), joint]), Some(2));
}

#[test]
fn a_revived_group_only_has_its_old_replicas_destroyed() {
    let origin = Some(v1::GroupOrigin { replaced_generation: 9, ..Default::default() });
    let revived = GroupStatus { generation: 10, origin, voters: vec![1], ..replica(1, (1, 1 << 50)) };
    let old = replica(2, (8, 10));
    let proposal = propose("c", &[3, 4, 5], [&revived, &old]);
    assert_eq!((proposal.revivals, proposal.replaced), (vec![], vec![Survivor::from(&old)]));
    let broken = GroupStatus { failure: "cannot open".into(), voters: Vec::new(), ..revived };
    let proposal = propose("c", &[3, 4, 5], [&broken, &old]);
    assert_eq!((proposal.revivals, proposal.replaced, proposal.unusable), (vec![], vec![], vec![7]));
}

#[test]
fn no_rival_generation_is_revived_in_the_place_of_another() {
    let rival = GroupStatus { generation: 10, ..replica(2, (1, 1 << 50)) };
    let proposal = propose("c", &[3, 4, 5], [&replica(1, (8, 10)), &rival]);
    assert_eq!((proposal.revivals, proposal.replaced), (vec![], vec![]));
}

#[test]
fn the_hash_follows_what_is_given_up_and_nothing_else() {
    let hash = |lost: &[u64], status: GroupStatus| propose("c", lost, [&status]).hash();
    let first = hash(&[3, 4, 5], replica(1, (2, 10)));
    assert_eq!(first, hash(&[5, 4, 3], GroupStatus { term: 9, commit_index: 8, ..replica(1, (2, 10)) }));
    assert_ne!(first, hash(&[3, 4, 5], replica(1, (2, 11))));
    assert_ne!(first, hash(&[3, 4, 5], replica(2, (2, 10))));
    assert_ne!(first, hash(&[2, 3, 4, 5], replica(1, (2, 10))));
}
