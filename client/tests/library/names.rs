//! Names that stand for several nodes, some of which hang or are empty.

use crate::clusters::cluster;
use dtkv_client::Client;
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::World;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// What happens to one connection.
#[derive(Clone)]
enum Fate {
    Closed,
    Hangs,
    Reaches(String),
    /// Nothing moves for longer than a client waits for one answer.
    ReachesSlowly(String),
}

async fn serve(mut caller: TcpStream, fate: Fate) {
    let address = match fate {
        Fate::Closed => return,
        Fate::Hangs => std::future::pending().await,
        Fate::Reaches(address) => address,
        Fate::ReachesSlowly(address) => {
            tokio::time::sleep(Duration::from_millis(1200)).await;
            address
        }
    };
    let mut node = TcpStream::connect(address).await.unwrap();
    let _ = tokio::io::copy_bidirectional(&mut caller, &mut node).await;
}

/// Returns a name whose connections have these fates.
async fn name(mut fates: impl Iterator<Item = Fate> + Send + 'static) -> String {
    let balancer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = format!("localhost:{}", balancer.local_addr().unwrap().port());
    tokio::spawn(async move {
        while let Ok((caller, _)) = balancer.accept().await {
            tokio::spawn(serve(caller, fates.next().unwrap_or(Fate::Hangs)));
        }
    });
    name
}

#[tokio::test]
async fn a_member_is_found_behind_closed_hanging_and_empty_nodes() {
    use Fate::{Closed, Hangs, Reaches};
    let ((_, members), (_, empty)) = (cluster("a", 1), World::start(1, 0));
    let (member, empty) = (Reaches(members[0].address.clone()), Reaches(empty[0].address.clone()));
    let orders = [
        vec![Hangs],
        vec![Hangs, Hangs],
        vec![Closed, Hangs],
        vec![empty.clone(), empty.clone()],
        vec![empty.clone(), Hangs],
        vec![Hangs, empty],
    ];
    for first in orders {
        let fates = || first.clone().into_iter().chain(std::iter::repeat(member.clone()));
        let eager = Client::connect([name(fates()).await]).await.unwrap();
        eager.group(1).put("a", "1").await.unwrap();
        let lazy = Client::builder().connect_lazily([name(fates()).await]).unwrap();
        lazy.group(1).put("a", "1").await.unwrap();
    }
}

#[tokio::test]
async fn a_slow_connection_is_kept_while_further_ones_hang() {
    let ((_, members), (_, empty)) = (cluster("a", 1), World::start(1, 0));
    let slow = || name([Fate::ReachesSlowly(members[0].address.clone())].into_iter());
    Client::connect([slow().await]).await.unwrap();

    // An empty node at another endpoint does not end it either.
    let client = Client::connect([empty[0].address.clone(), slow().await]).await.unwrap();
    client.group(1).put("a", "1").await.unwrap();
}

#[tokio::test]
async fn a_name_that_led_only_to_empty_nodes_is_tried_again_later() {
    let ((_, members), (_, empty)) = (cluster("a", 1), World::start(1, 0));
    let (change, present) = watch::channel(Fate::Reaches(empty[0].address.clone()));
    let name = name(std::iter::repeat_with(move || present.borrow().clone())).await;
    let client = Client::connect([name]).await.unwrap();
    assert_eq!(client.group(1).get("a").await.unwrap_err().reason(), Reason::GroupNotFound);

    change.send_replace(Fate::Reaches(members[0].address.clone()));
    client.group(1).put("a", "1").await.unwrap();
}
