//! The page on overload agrees with the limits of the node.

use dtkv_node_base::failure::Limit;

#[test]
fn the_page_lists_every_limit_in_order() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/overload.md");
    let page = std::fs::read_to_string(path).expect("the page");
    let listed = page.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
    let names = Limit::ALL.iter().map(|limit| limit.name());
    assert_eq!(Vec::from_iter(listed), Vec::from_iter(names));
}
