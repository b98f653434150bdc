//! A keyspace that floods a node gives way to a quiet one.

use crate::harness::{Running, frame, put};
use dtkv_checker::wait::{PATIENCE, eventually};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::{Frame, IdentityRequest, Keyspace};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

const FRAMES_IN_FLIGHT: u64 = 50;
const PUTS_IN_FRAME: usize = 250;

/// Notes the index at which each frame was applied. Some have far less time than those before them.
async fn flood(node: &Running, keyspace: &Keyspace, indexes: &RefCell<BTreeMap<u64, u64>>) {
    let (group_id, shard_stamp) = (keyspace.group_id(0), keyspace.stamp(0));
    let like = Frame { group_id, shard_stamp, ..frame(0, &[put(b"k", b"v"); PUTS_IN_FRAME]) };
    let (send, frames) = futures::channel::mpsc::unbounded();
    let mut replies = node.kv().await.pipe(frames).await.expect("a pipe").into_inner();
    for id in 1..u64::MAX {
        let timeout_ms = if id % 7 == 0 { 8_000 } else { 60_000 };
        send.unbounded_send(Frame { id, timeout_ms, ..like.clone() }).expect("the pipe is open");
        if id >= FRAMES_IN_FLIGHT {
            let reply = replies.message().await.expect("no error").expect("a reply");
            assert_eq!(reply.failure, None);
            indexes.borrow_mut().insert(reply.id, reply.index);
        }
    }
}

async fn paced(node: &Running) -> Vec<u32> {
    let identity = node.admin().await.identity(IdentityRequest::default()).await.expect("an answer");
    let activities = identity.into_inner().health.unwrap_or_default().keyspaces;
    activities.iter().filter(|activity| activity.paced).map(|activity| activity.number).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_flood_is_paced_only_beside_a_neighbour_and_keeps_its_order() {
    let node = Running::start().await;
    let client = node.client().await;
    let create =
        async |name| client.admin().keyspace_create(&NewKeyspace::new(name)).await.expect("a keyspace").0;
    let (flooded, indexes) = (create("flooded").await, RefCell::<BTreeMap<_, _>>::default());
    let quiet = client.keyspace(create("quiet").await.name).with_timeout(PATIENCE);
    for _ in 0..20 {
        quiet.put("k", "v").await.expect("a put");
    }
    let more_frames = async || {
        let wanted = indexes.borrow().len() + 4 * FRAMES_IN_FLIGHT as usize;
        eventually("the flood goes on", || async { indexes.borrow().len() > wanted }).await;
    };
    let neighbour = async {
        while paced(&node).await != [flooded.number] {
            quiet.put("k", "v").await.expect("a put");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let steps = async {
        more_frames().await;
        eventually("a flood alone is not paced", || async { paced(&node).await.is_empty() }).await;
        tokio::time::timeout(PATIENCE, neighbour).await.expect("the flood gives way");
        more_frames().await;
        eventually("the limit ends", || async { paced(&node).await.is_empty() }).await;
    };
    tokio::select! {
        () = flood(&node, &flooded, &indexes) => {}
        () = steps => {}
    }
    assert!(indexes.borrow().values().is_sorted());
}
