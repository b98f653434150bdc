//! The `tracing` spans of calls.

use dtkv_client::Client;
use dtkv_fake_node::World;
use tracing_subscriber::fmt::format::FmtSpan;

#[tokio::test(start_paused = true)]
#[ignore = "the node's features turn the level debug off for the whole workspace; e2e/test --long crates runs it"]
async fn a_call_has_a_span_without_its_value_below_that_of_its_caller() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let format = tracing_subscriber::fmt().with_ansi(false).with_span_events(FmtSpan::CLOSE);
    let subscriber = format.with_max_level(tracing::Level::DEBUG).with_writer(log.reopen().unwrap()).finish();
    let _default = tracing::subscriber::set_default(subscriber);
    let (world, nodes) = World::simulate(1, 1);
    world.create_keyspace("k", 1, 1, 2);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let group = client.group(1);
    assert_eq!(client.keyspace("k").leader("a.b").await.unwrap(), None);

    let put = group.put("key", "secret");
    tracing::Instrument::instrument(put, tracing::info_span!("request")).await.unwrap();
    let lines = std::fs::read_to_string(log.path()).unwrap();
    assert!(lines.contains("request:dtkv{operation=Put store=group 1 key=key}"), "{lines}");
    assert!(lines.contains("dtkv{operation=List store=keyspace k}"), "{lines}");
    assert!(!lines.contains("secret"), "{lines}");
}
