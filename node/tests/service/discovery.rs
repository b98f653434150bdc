//! How clients find nodes and groups.

use crate::harness::{config, new_directory};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_client::Client;
use dtkv_client::admin::{ClusterInit, NewKeyspace};
use dtkv_contract::metadata::{DISCOVERY, DISCOVERY_ON};
use dtkv_contract::v1;
use dtkv_contract::v1::admin_client::AdminClient;
use dtkv_node::Node;
use tonic::Request;

#[tokio::test(flavor = "multi_thread")]
async fn discovery_does_not_wait_for_a_destroy_on_a_stalled_disk() {
    let config = config(&new_directory());
    let address = config.client_address().to_string();
    let node = Node::build(config).await.expect("a node");
    let (_, store, _, engine) = node.parts();
    tokio::spawn(node.run(Box::pin(std::future::pending())));
    let client = Client::builder().connect_timeout(WAIT_TIMEOUT).request_timeout(WAIT_TIMEOUT);
    let client = client.connect([address.clone()]).await.expect("a client");
    client.admin().cluster_init(ClusterInit::new(1, 1), |_| {}).await.expect("a cluster");
    client.admin().keyspace_create(&NewKeyspace::new("doomed")).await.expect("a keyspace");
    let mut admin = AdminClient::connect(format!("http://{address}")).await.expect("a connection");
    let shard = store.groups().iter().map(|group| group.id()).max().expect("a shard");

    let cluster_id = store.identity().cluster_id;
    let request = v1::DestroyGroupRequest { epoch: 0, group_id: shard.0, cluster_id };
    // A destroy first records new groups, which would stall before it has stopped the replica.
    let of_no_group = v1::DestroyGroupRequest { group_id: 2, ..request.clone() };
    store.destroy_group(of_no_group).await.expect("nothing to destroy");

    engine.hold_syncs(true);
    let discover = async {
        eventually("the replica stops", || async { store.group(shard).is_err() }).await;
        let mut request = Request::new(v1::ListGroupsRequest {});
        request.metadata_mut().insert(DISCOVERY, DISCOVERY_ON.parse().expect("valid metadata"));
        let listed = tokio::time::timeout(WAIT_TIMEOUT, admin.list_groups(request)).await;
        engine.hold_syncs(false);
        listed
    };
    let (destroyed, listed) = tokio::join!(store.destroy_group(request), discover);
    assert!(destroyed.expect("the disk has recovered").destroyed);
    assert_eq!(listed.expect("it does not wait").expect("an answer").into_inner().groups.len(), 1);
}
