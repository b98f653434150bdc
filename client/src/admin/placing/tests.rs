use super::*;
use std::collections::BTreeSet;

const MIB: u64 = 1 << 20;

/// One node for each letter, which is its zone. Each has 100 MiB of headroom.
fn nodes(zones: &str) -> Vec<IdentityResponse> {
    let node = |(node_id, zone): (u64, char)| IdentityResponse {
        node_id,
        zone: zone.to_string(),
        headroom: Some(Headroom { memory_bytes: Some(100 * MIB), disk_bytes: None }),
        ..IdentityResponse::default()
    };
    (1..).zip(zones.chars()).map(node).collect()
}

fn zones_of(nodes: &[IdentityResponse], voters: &[u64]) -> usize {
    voters.iter().map(|id| &nodes[*id as usize - 1].zone).collect::<BTreeSet<_>>().len()
}

/// The difference between the most and the least frequent of all nodes.
fn gap(nodes: &[IdentityResponse], chosen: &[u64]) -> usize {
    let counts = nodes.iter().map(|node| chosen.iter().filter(|id| **id == node.node_id).count());
    counts.clone().max().unwrap() - counts.min().unwrap()
}

fn entry(number: u32, shards: u32) -> Keyspace {
    Keyspace { name: "a".into(), number, partition_depth: 1, shards, ..Keyspace::default() }
}

fn restore(nodes: &[IdentityResponse], sizes: &[u64]) -> Result<BTreeMap<u32, Vec<u64>>, (u32, Shortfall)> {
    let group = |(group_id, size): (u32, &u64)| Seeded {
        group_id,
        is_shard: false,
        replicas: 3,
        memory_bytes: size * MIB,
        disk_bytes: size * MIB,
    };
    let eligible_nodes = Vec::from_iter(nodes.iter().map(|node| node.node_id));
    place_seeded(nodes, &eligible_nodes, &[], &Vec::from_iter((1..).zip(sizes).map(group)))
}

#[test]
fn no_new_group_has_two_voters_in_one_zone() {
    let nodes = nodes("aabbcc");
    let placement_input = planner_input::placement_input_of(&nodes, &[], &[]);
    let mut all = vec![catalog_members(&nodes), place_group(placement_input.clone(), 1, 3).unwrap().members];
    all.extend(
        place_keyspace(&placement_input, &entry(1, 4), 3).unwrap().into_iter().map(|first| first.nodes),
    );
    all.extend(restore(&nodes, &[1; 8]).unwrap().into_values());
    assert!(all.iter().all(|voters| (voters.len(), zones_of(&nodes, voters)) == (3, 3)), "{all:?}");
}

#[test]
fn without_zones_the_catalog_is_where_earlier_releases_put_it() {
    let mut nodes = nodes("aaaaa");
    nodes[0].draining = true;
    nodes[1].memory_low = true;
    assert_eq!(catalog_members(&nodes), [2, 3, 4]);
    assert_eq!(catalog_members(&nodes[..2]), [2]);
}

#[test]
fn the_replicas_and_leaders_of_each_keyspace_are_spread_evenly() {
    for count in 3..=12 {
        let nodes = nodes(&"a".repeat(count));
        let mut placement_input = planner_input::placement_input_of(&nodes, &[], &[]);
        for (number, shards) in (1..).zip([1, 16, 2, 64, 1, 4, 7, 32]) {
            let first_members = place_keyspace(&placement_input, &entry(number, shards), 3).unwrap();
            let voters = Vec::from_iter(first_members.iter().flat_map(|first| first.nodes.clone()));
            let leaders = Vec::from_iter(first_members.iter().map(|first| first.nodes[0]));
            assert!(gap(&nodes, &voters) <= 1 && gap(&nodes, &leaders) <= 1, "{first_members:?}");
            placement_input.expect(&Keyspace { first_members, ..entry(number, shards) }, 3);
        }
    }
}

#[test]
fn a_new_keyspace_avoids_a_full_node_or_names_it() {
    let mut nodes = nodes("aaaa");
    nodes[0].memory_low = true;
    let placement_input = planner_input::placement_input_of(&nodes, &[], &[]);
    let placed = place_keyspace(&placement_input, &entry(1, 4), 3).unwrap();
    assert!(placed.iter().all(|first| !first.nodes.contains(&1)), "{placed:?}");
    let error = place_keyspace(&placement_input, &entry(1, 4), 4).unwrap_err();
    assert!(error.message().contains("keyspace a cannot get 4 voters: n1 is full"), "{error}");
}

#[test]
fn a_restore_into_empty_nodes_is_spread_evenly_and_has_its_seeds_in_rotation() {
    let nodes = nodes("aaaaaa");
    let placed = restore(&nodes, &[1; 12]).unwrap();
    let seeds = Vec::from_iter(placed.values().map(|voters| voters[0]));
    assert_eq!(seeds, [1, 2, 3, 4, 5, 6, 1, 2, 3, 4, 5, 6]);
    assert!(gap(&nodes, &Vec::from_iter(placed.into_values().flatten())) <= 2);
}

#[test]
fn a_restore_uses_the_nodes_that_have_the_headroom_and_says_what_is_missing() {
    let mut nodes = nodes("aaaa");
    nodes[0].headroom = Some(Headroom { memory_bytes: Some(10 * MIB), disk_bytes: None });
    assert_eq!(restore(&nodes, &[90]).unwrap()[&1], [2, 3, 4]);
    assert_eq!(restore(&nodes[..3], &[90]), Err((1, Shortfall::Memory { node: 1, bytes: 80 * MIB })));
    assert_eq!(restore(&nodes[1..3], &[90]).unwrap()[&1], [2, 3], "fewer nodes are no failure");
}

#[test]
fn a_restore_fills_every_node_if_it_has_to() {
    for count in 4..=9 {
        let nodes = nodes(&"a".repeat(count));
        let placed = restore(&nodes, &vec![30; count]).unwrap();
        assert!(placed.values().all(|voters| BTreeSet::from_iter(voters).len() == 3), "{placed:?}");
        assert_eq!(gap(&nodes, &Vec::from_iter(placed.into_values().flatten())), 0);
    }
}

#[test]
fn the_data_of_a_full_node_fits_on_an_equal_one() {
    let mut nodes = nodes("aaa");
    for node in &mut nodes {
        node.memory_limit_bytes = 256 * MIB;
        node.memory_bytes = 12 * MIB;
        node.headroom = Some(capacity::of_empty_node(256 * MIB, 0));
    }
    assert_eq!(restore(&nodes, &[175]).unwrap()[&1], [1, 2, 3]);
    assert!(restore(&nodes, &[195]).is_err(), "no learner gets a vote on a full node");
    let seed = Seeded { group_id: 1, is_shard: false, replicas: 1, memory_bytes: 195 * MIB, disk_bytes: 0 };
    assert_eq!(place_seeded(&nodes, &[1, 2, 3], &[], &[seed]).unwrap()[&1], [1]);
}
