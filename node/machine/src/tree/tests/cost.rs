//! Operations cost no more than the keys they name and the nodes they create, however deep the keys are.

use super::*;
use dtkv_node_base::work;

/// A key of 4,000 levels.
pub(crate) fn deep_key() -> String {
    format!("{}k", "k.".repeat(3_999))
}

#[test]
fn missing_parents_cost_no_more_than_their_keys() {
    let key = deep_key();
    let deep = Op { create_parents: true, ..op(Kind::Put, &key, "v") };
    let mut fixture = Fixture::new();
    let made = work::of(|| assert_eq!(fixture.apply(&deep), Code::Success));
    let bytes: usize = fixture.tree.take_events().iter().map(Event::content_bytes).sum();
    assert!(made < 2 * bytes, "{made} for {bytes} bytes");
    fixture.remove_all("k");
    fixture.put("k", "in the way");
    let refused = work::of(|| assert_eq!(fixture.apply(&deep), Code::ParentNotDir));
    assert!(refused < 8 * key.len(), "{refused} for a key of {} bytes", key.len());
}

#[test]
fn many_renewals_in_one_entry_cost_no_more_than_one() {
    const NODES: usize = 1_000;
    let mut fixture = Fixture::new();
    let keys: Vec<String> = (0..NODES).map(|number| format!("k{number}")).collect();
    let puts: Vec<Op<'_>> = keys.iter().map(|key| by(ME, with_ttl(1_000, op(Kind::Put, key, "v")))).collect();
    fixture.apply_all(&puts);
    fixture.clock_ms += 500;
    let renewal = by(ME, op(Kind::KeepAlive, "", ""));
    let another = by(ME, with_ttl(9_000, op(Kind::Put, "k0", "v")));
    let mut results = Vec::new();
    let work = work::of(|| results = fixture.apply_all(&[renewal, another].repeat(100)));
    assert!(work < 4 * NODES, "{work} for {NODES} nodes");
    let answer = [&[Code::Success as u8][..], &(NODES as u32).to_le_bytes()].concat();
    let expected = [&answer[..], &[Code::SuccessOverwrite as u8]].concat().repeat(100);
    assert_eq!(results, expected);
    assert_eq!((fixture.ttl("k0").ttl_ms, fixture.ttl("k1").start_ms), (9_000, fixture.clock_ms));
}
