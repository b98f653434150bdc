//! A store of fake nodes, which is reached without the API server.

use super::Store;
use dtkv_client::Client;
use dtkv_fake_node::{FakeNode, World};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Three nodes with one group, which n1 leads.
pub fn start(timeout: Duration) -> (Arc<World>, Vec<FakeNode>, Store) {
    let (world, nodes) = World::start(3, 1);
    world.cluster_ids.lock().extend((1..=3).map(|node| (node, "c-1".to_owned())));
    let endpoints: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let client = Client::builder().connect_lazily(endpoints).expect("valid addresses");
    (
        world,
        nodes,
        Store {
            client,
            forwards: BTreeMap::new(),
            has_pods: true,
            timeout,
            change_timeout: timeout,
            _credentials: None,
        },
    )
}
