//! Restores that are meant for empty nodes, but also reach a running cluster.

use super::{directory, of, write};
use crate::restore::{Options, restore};
use crate::{Backup, Error, Progress};
use dtkv_client::Client;
use dtkv_client::v1::BackupHistory;
use dtkv_client::v1::failure::Reason;
use dtkv_fake_node::network::{Port, connect};
use dtkv_fake_node::{FakeNode, World};

/// Returns a host name whose connections go to these nodes round-robin.
fn name_of(nodes: [&FakeNode; 2]) -> String {
    let addresses = nodes.map(|node| node.address.clone());
    let mut balancer = Port::bind(0);
    let name = format!("localhost:{}", balancer.address.port());
    tokio::spawn(async move {
        for address in addresses.into_iter().cycle() {
            let mut caller = balancer.accept().await;
            tokio::spawn(async move {
                let mut node = connect(&address).await;
                let _ = tokio::io::copy_bidirectional(&mut caller, &mut node).await;
            });
        }
    });
    name
}

#[tokio::test]
async fn nothing_is_restored_through_a_name_that_leads_to_an_empty_node_and_to_a_member_with_its_id() {
    // Files need threads, which the simulation lacks. So the backup comes first, and has no parts to read.
    let (_directory, root) = directory();
    let folder = write(&root, of("lost", 0), &[], None).await;
    let backup = Backup::open(&folder, None).await.unwrap();
    tokio::time::pause();

    let (running, members) = World::simulate(1, 1);
    running.cluster_ids.lock().insert(1, "running".into());
    let (new, empty) = World::start(1, 0);
    for (node, incarnation) in [(&members[0], "old"), (&empty[0], "new")] {
        let mut settings = node.settings();
        settings.identity.incarnation = incarnation.into();
        settings.identity.backups = Some(BackupHistory::default());
    }

    // The client keeps its connection to the member, so no list of nodes shows the empty one. And the running cluster
    // has no g2, which would be another reason to refuse.
    let client = Client::connect([name_of([&members[0], &empty[0]])]).await.unwrap();
    let options = Options { groups: [(1, 2)].into(), ..Options::default() };
    let error = restore(&client, &client.admin(), &backup, &options, &Progress::default()).await.unwrap_err();

    let Error::Cluster(refusal) = &error else { panic!("{error:?}") };
    assert!(refusal.reason() == Reason::Precondition && refusal.is_definite(), "{error:?}");
    for words in ["is empty, but n1 at", "belongs to cluster running"] {
        assert!(refusal.message().contains(words), "{error:?}");
    }
    assert!(new.cluster_ids.lock().is_empty() && new.members.lock().is_empty());
    assert_eq!(running.members.lock().len(), 1);
    assert!(empty[0].calls().is_empty() && members[0].calls().is_empty());
}
