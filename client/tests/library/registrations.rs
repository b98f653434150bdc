//! The requests of registrations.

use crate::until;
use dtkv_client::Client;
use dtkv_client::packed::{self, Kind};
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::{Act, FakeNode, World};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);

/// Counts the requests of a kind from now on.
fn count(node: &FakeNode, kind: Kind) -> Arc<Mutex<usize>> {
    let total = Arc::new(Mutex::new(0));
    let counted = total.clone();
    node.script(move |frame| {
        *counted.lock() += packed::ops(&frame.ops).flatten().filter(|op| op.kind == kind).count();
        Act::Serve
    });
    total
}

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

#[tokio::test(start_paused = true)]
async fn a_replaced_value_is_put_again_when_the_index_leaps() {
    let (world, nodes) = World::simulate(1, 1);
    let group = Client::connect([nodes[0].address.as_str()]).await.unwrap().group(1);
    let registration = group.register("a", "up", TTL).await.unwrap();
    registration.set("draining").await.unwrap();
    let puts = count(&nodes[0], Kind::Put);
    tokio::time::sleep(TTL).await;
    assert_eq!(*puts.lock(), 0);
    world.with_tree(1, |tree| tree.index += 1 << 40);
    tokio::time::sleep(TTL).await;
    assert_eq!(*puts.lock(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_shared_registration_can_be_released() {
    let (_world, nodes) = World::simulate(1, 1);
    let group = Client::connect([nodes[0].address.as_str()]).await.unwrap().group(1);
    let registration = Arc::new(group.register("a", "up", TTL).await.unwrap());
    let removes = count(&nodes[0], Kind::Remove);
    registration.release().await.unwrap();
    assert!(!registration.is_registered());
    assert_eq!(registration.lost().await.message(), "FENCED: the registration was released");
    assert!(registration.set("again").await.is_err());
    registration.release().await.unwrap();
    assert_eq!(*removes.lock(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_resigns_within_one_timeout() {
    let (_world, nodes) = World::simulate(1, 1);
    let group = Client::connect([nodes[0].address.as_str()]).await.unwrap().group(1).with_timeout(TTL / 4);
    let elected = group.elect("job", "me", TTL).await.unwrap();
    nodes[0].script(|_| Act::Swallow);
    tokio::time::sleep(TTL / 2).await;
    let began = tokio::time::Instant::now();
    assert!(elected.release().await.is_err());
    assert!(began.elapsed() < TTL / 3, "{:?}", began.elapsed());
}
