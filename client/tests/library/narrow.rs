//! A node behind a narrow link.

use dtkv_client::Client;
use dtkv_fake_node::World;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Passes requests on at once, and answers at 40 kB/s.
async fn relay(client: TcpStream, node: String) -> io::Result<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_node, mut to_node) = TcpStream::connect(node).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_node).await });
    let mut part = [0; 2_000];
    while let bytes @ 1.. = from_node.read(&mut part).await? {
        to_client.write_all(&part[..bytes]).await?;
        tokio::time::sleep(Duration::from_micros(25 * bytes as u64)).await;
    }
    Ok(())
}

#[tokio::test]
async fn an_answer_that_takes_longer_than_a_ping_may_wait_arrives_and_is_asked_for_once() {
    let (_world, nodes) = World::start(1, 1);
    let (address, value) = (nodes[0].address.clone(), vec![7; 240_000]);
    let direct = Client::builder().connect([address.as_str()]).await.unwrap();
    direct.group(1).put("large", value.clone()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let narrow = listener.local_addr().unwrap().to_string();
    let builder = Client::builder().request_timeout(Duration::from_secs(30));
    let builder = builder.address_map([(address.clone(), narrow)]);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, address.clone()));
        }
    });
    let group = builder.connect([nodes[0].address.as_str()]).await.unwrap().group(1);
    let before = nodes[0].seen().len();
    let impatient = async {
        crate::until("the first read", || nodes[0].seen().len() > before).await;
        group.clone().with_timeout(Duration::from_secs(2)).put("small", "1").await
    };
    let (read, _) = tokio::join!(group.get("large"), impatient);
    assert_eq!(read.unwrap().unwrap().value.map(|read| read.len()), Some(value.len()));
    assert_eq!(nodes[0].seen().len(), before + 2, "{:?}", nodes[0].seen());
}
