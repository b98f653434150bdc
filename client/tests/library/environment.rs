//! The environment variables of a pod. A test cannot change its own, so it starts itself again with them.

use dtkv_client::Client;
use dtkv_fake_node::World;
use std::process::Command;

const TEST: &str = "environment::a_program_finds_its_store_by_the_variables";
const IS_CHILD: &str = "DTKV_TEST_CHILD";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_finds_its_store_by_the_variables() {
    if std::env::var_os(IS_CHILD).is_some() {
        let store = Client::from_env().await.unwrap().store_from_env().unwrap();
        store.put("a", "1").await.unwrap();
        return;
    }
    let (world, nodes) = World::start(1, 2);
    world.create_keyspace("k", 1, 1, 1);
    let client = Client::connect([&nodes[0].address]).await.unwrap();
    let cases = [(" ", client.group(2)), ("k", client.keyspace("k"))];
    for (keyspace, store) in cases {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", TEST]).env_clear().env(IS_CHILD, "1");
        child.env("DTKV_ENDPOINTS", &nodes[0].address).env("DTKV_GROUP", "2").env("DTKV_KEYSPACE", keyspace);
        assert!(store.get("a").await.unwrap().is_none());
        assert!(child.status().unwrap().success());
        assert!(store.get("a").await.unwrap().is_some(), "with the keyspace {keyspace:?}");
    }
}
