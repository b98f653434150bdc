//! A node behind a narrow link.

use dtkv_client::{Change, Client, Group};
use dtkv_fake_node::World;
use dtkv_fake_node::network::{Port, connect};
use dtkv_host::network::Duplex;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const WAIT_MAX: Duration = Duration::from_secs(30);

/// Passes requests on at once, and answers at 40 kB/s.
async fn relay(client: Box<dyn Duplex>, node: String) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_node, mut to_node) = tokio::io::split(connect(&node).await);
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_node).await });
    let mut part = [0; 2_000];
    while let bytes @ 1.. = from_node.read(&mut part).await? {
        to_client.write_all(&part[..bytes]).await?;
        tokio::time::sleep(Duration::from_micros(25 * bytes as u64)).await;
    }
    Ok(())
}

/// Writes the key `large`, and returns its group behind a narrow link.
async fn behind_narrow_link(node: &str, value: &[u8], timeout: Duration) -> Group {
    let address = node.to_owned();
    let direct = Client::builder().connect([node]).await.unwrap();
    direct.group(1).put("large", value.to_vec()).await.unwrap();
    let mut port = Port::bind(0);
    let narrow = port.address.to_string();
    let builder = Client::builder().request_timeout(timeout);
    let builder = builder.address_map([(address.clone(), narrow)]);
    tokio::spawn(async move {
        loop {
            tokio::spawn(relay(port.accept().await, address.clone()));
        }
    });
    builder.connect([node]).await.unwrap().group(1)
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_add_nothing_to_a_link_that_still_carries_their_calls() {
    let (_world, nodes) = World::simulate(1, 1);
    let group = behind_narrow_link(&nodes[0].address, &vec![7; 160_000], WAIT_MAX).await;
    let before = nodes[0].seen().len();
    for timeout in [1_500, 200, 200] {
        group.clone().with_timeout(Duration::from_millis(timeout)).get("large").await.unwrap_err();
    }
    // Another lane needs no search for the leader, whose answer would wait behind the large one.
    let arrives = crate::until("the write", || nodes[0].seen().len() > before + 1);
    let (written, ()) = tokio::join!(group.put("small", "1"), async {
        tokio::time::timeout(Duration::from_secs(1), arrives).await.expect("it is sent at once");
    });
    written.unwrap();
    assert!(group.get("small").await.unwrap().is_some());
    assert_eq!(nodes[0].seen().len(), before + 3, "{:?}", nodes[0].seen());
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_takes_longer_than_a_ping_may_wait_arrives_and_is_asked_for_once() {
    let (_world, nodes) = World::simulate(1, 1);
    let value = vec![7; 240_000];
    let group = behind_narrow_link(&nodes[0].address, &value, WAIT_MAX).await;
    let before = nodes[0].seen().len();
    let impatient = async {
        crate::until("the first read", || nodes[0].seen().len() > before).await;
        group.clone().with_timeout(Duration::from_secs(2)).put("small", "1").await
    };
    let (read, _) = tokio::join!(group.get("large"), impatient);
    assert_eq!(read.unwrap().unwrap().value.map(|read| read.len()), Some(value.len()));
    assert_eq!(nodes[0].seen().len(), before + 2, "{:?}", nodes[0].seen());
}

#[tokio::test(start_paused = true)]
async fn a_watch_gets_a_state_that_takes_longer_than_the_timeout_of_its_client() {
    let (_world, nodes) = World::simulate(1, 1);
    let group = behind_narrow_link(&nodes[0].address, &vec![7; 100_000], Duration::from_secs(2)).await;
    let mut watch = group.watch_events("large").with_state().start();
    let change = tokio::time::timeout(2 * WAIT_MAX, watch.next()).await.unwrap().unwrap();
    assert!(matches!(change, Change::Resynced(state) if state.nodes.len() == 1));
}
