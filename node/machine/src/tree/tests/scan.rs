//! Scans, compared with a listing that is filtered afterwards.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The keys of all steps, and the number of steps.
fn scanned(tree: &Tree, query: ScanQuery<'_>) -> (Vec<Arc<[u8]>>, usize) {
    let mut keys = Vec::new();
    let mut steps = 0;
    let mut after = query.after.to_vec();
    loop {
        let page = tree.scan(&ScanQuery { after: &after, ..query }).unwrap();
        assert!(page.matched <= query.limit && page.matched as usize == page.nodes.len());
        keys.extend(page.nodes.into_iter().map(|node| node.key));
        steps += 1;
        after = page.next;
        if after.is_empty() {
            return (keys, steps);
        }
    }
}

fn put(fixture: &mut Fixture, key: &str, is_temporary: bool) {
    let ttl_ms = is_temporary.then_some(1_000);
    fixture.apply(&Op { ttl_ms, session: Some((ME, 0)), create_parents: true, ..op(Kind::Put, key, "v") });
}

/// The dash sorts before the dot, so the order of these keys differs from that of their bytes.
fn random_key(random: &mut StdRng) -> String {
    let segments = (0..random.random_range(2..5)).map(|_| ["a", "a-b", "B", "ab"][random.random_range(0..4)]);
    segments.collect::<Vec<_>>().join(".")
}

#[test]
fn the_steps_of_a_scan_return_every_match_once_and_in_order() {
    let path = |key: &[u8]| key.split(|byte| *byte == b'.').map(<[u8]>::to_vec).collect::<Vec<_>>();
    for seed in 0..400 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut fixture = Fixture::new();
        fixture.mkdir("a");
        (0..60).for_each(|_| put(&mut fixture, &random_key(&mut random), random.random()));
        let key = ["", "a"][random.random_range(0..2)];
        let search = ["", "b", "A.", "a"][random.random_range(0..4)];
        let after = if random.random() { format!("a.{}", random_key(&mut random)) } else { String::new() };
        let recursive = random.random();
        let temporary = random.random::<bool>();
        let limit = random.random_range(1..5);

        let mut expected = fixture
            .tree
            .list(&ListQuery { key: key.as_bytes(), recursive, ..Default::default() })
            .unwrap()
            .nodes;
        expected.retain(|node| {
            let below = String::from_utf8_lossy(&node.key[2 * key.len()..]).to_lowercase();
            below.contains(&search.to_lowercase())
                && path(&node.key) > path(after.as_bytes())
                && (!temporary || node.ttl.is_some())
        });
        let [key, search, after] = [key, search, &after].map(str::as_bytes);
        let query = ScanQuery { key, after, recursive, search, temporary, limit, ..Default::default() };
        assert_eq!(
            scanned(&fixture.tree, query).0,
            Vec::from_iter(expected.into_iter().map(|node| node.key)),
            "seed {seed}"
        );
    }
}

#[test]
fn a_step_is_short_and_few_temporary_nodes_take_only_one() {
    let mut fixture = Fixture::new();
    (0..40_000).for_each(|number| put(&mut fixture, &format!("d.k{number}"), number == 9_999));
    let all = ScanQuery { recursive: true, limit: u32::MAX, ..Default::default() };
    let counts = |tree: &Tree, query| {
        let (keys, steps) = scanned(tree, query);
        (keys.len(), steps)
    };
    assert_eq!(counts(&fixture.tree, ScanQuery { search: b"K9999", ..all }), (1, 3));
    assert_eq!(counts(&fixture.tree, ScanQuery { temporary: true, ..all }), (1, 1));
    (0..3_000).for_each(|number| put(&mut fixture, &format!("t.k{number}"), true));
    assert_eq!(counts(&fixture.tree, ScanQuery { temporary: true, ..all }), (3_001, 3));
}
