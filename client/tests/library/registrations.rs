//! The requests of registrations.

use crate::until;
use dtkv_client::Client;
use dtkv_client::packed::{self, Kind};
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::{Act, World};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);

#[tokio::test(start_paused = true)]
async fn a_replaced_value_is_put_again_after_an_outage_and_removed_only_by_its_index() {
    let (_world, nodes) = World::simulate(1, 1);
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let group = client.group(1).with_timeout(TTL / 10);
    let registration = group.register("a", "up", TTL).await.unwrap();
    registration.set("draining").await.unwrap();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let recorded = requests.clone();
    nodes[0].script(move |frame| {
        let op = packed::ops(&frame.ops).last().unwrap().unwrap();
        recorded.lock().push((op.kind, op.expect_index));
        // The outage may be a restore.
        if op.kind == Kind::UpdateTtl {
            Act::Fail(dtkv_fake_node::failure(Reason::Overloaded))
        } else {
            Act::Serve
        }
    });
    until("a put", || requests.lock().iter().any(|(kind, _)| *kind == Kind::Put)).await;
    assert!(registration.is_registered(), "it was put only after a loss");
    // The fake node may refuse it, and only the request matters.
    let _ = registration.release().await;
    let requests = requests.lock();
    let conditions = Vec::from_iter(requests.iter().filter(|(kind, _)| *kind == Kind::Remove));
    assert!(matches!(conditions[..], [(_, Some(_))]), "{requests:?}");
}
