//! The port for clients outside the network of the nodes.

use crate::harness::{GROUP, Running, failure};
use dtkv_checker::ports::free_address;
use dtkv_contract::v1::admin_client::AdminClient;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::kv_client::KvClient;
use dtkv_contract::v1::{self, NodeAddress};
use tonic::transport::Channel;

async fn with_external_port() -> Running {
    Running::start_with(|config| config.listen.external = Some(free_address())).await
}

async fn outside(node: &Running) -> Channel {
    let endpoint = format!("http://{}", node.config.listen.external.expect("a port"));
    Channel::from_shared(endpoint).expect("an address").connect().await.expect("a connection")
}

fn external(addresses: &[(u64, &str)]) -> v1::SetExternalAddressesRequest {
    let address = |(node_id, address): &(u64, &str)| v1::ExternalAddress {
        node_id: *node_id,
        address: (*address).into(),
    };
    v1::SetExternalAddressesRequest { epoch: 0, addresses: addresses.iter().map(address).collect() }
}

/// The client addresses of all nodes through this port: those in `ListNodes`, and the one in `Identity`.
async fn named(admin: &mut AdminClient<Channel>) -> (Vec<(u64, String)>, String) {
    let nodes = admin.list_nodes(v1::ListNodesRequest {}).await.expect("an answer").into_inner().nodes;
    let address = |node: v1::NodeStatus| node.address.expect("an address");
    let all = nodes.into_iter().map(address).map(|node| (node.node_id, node.client_address)).collect();
    let identity = admin.identity(v1::IdentityRequest {}).await.expect("an answer").into_inner();
    (all, identity.address.expect("an address").client_address)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_outside_get_external_addresses_or_none_and_the_others_inner_ones() {
    let node = with_external_port().await;
    let own = node.config.client_address();
    let mut inside = node.admin().await;
    let mut outside = AdminClient::new(outside(&node).await);
    let other = NodeAddress { node_id: 2, client_address: "n2:9332".into(), peer_address: "n2:9331".into() };
    let nodes = vec![other.clone()];
    inside.add_nodes(v1::AddNodesRequest { epoch: 0, nodes }).await.expect("it learns the address");
    assert_eq!(named(&mut outside).await, (vec![(1, String::new()), (2, String::new())], String::new()));

    let request = external(&[(1, "kv1.example.com:443"), (2, "kv2.example.com:443")]);
    for changed in [true, false] {
        let answer = inside.set_external_addresses(request.clone()).await.expect("set").into_inner();
        assert_eq!(answer.changed, changed, "it compares first");
    }
    let seen = vec![(1, "kv1.example.com:443".to_owned()), (2, "kv2.example.com:443".to_owned())];
    assert_eq!(named(&mut outside).await, (seen.clone(), "kv1.example.com:443".to_owned()));
    assert_eq!(named(&mut inside).await, (vec![(1, own.clone()), (2, "n2:9332".to_owned())], own.clone()));

    // An administrator outside adds nodes with the addresses that are visible there.
    let nodes = vec![NodeAddress { client_address: "kv2.example.com:443".into(), ..other }];
    outside.add_nodes(v1::AddNodesRequest { epoch: 0, nodes }).await.expect("it knows the node");
    assert_eq!(
        named(&mut inside).await.0[1].1,
        "n2:9332",
        "an external address took the place of an inner one"
    );

    let config = node.config.clone();
    let node = Running::again(node.stop().await, config).await;
    let mut outside = AdminClient::new(self::outside(&node).await);
    assert_eq!(named(&mut outside).await.0, seen, "a restart keeps them");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_external_port_serves_the_same_calls_under_the_same_limit() {
    let node = with_external_port().await;
    let mut kv = KvClient::new(outside(&node).await);
    let put = v1::PutRequest { group_id: GROUP, key: "k".into(), value: "v".into(), ..Default::default() };
    kv.put(put).await.expect("a write");
    let get = v1::GetRequest { group_id: GROUP, key: "k".into(), consistency: 0 };
    let mut inside = node.kv().await;
    let read = inside.get(get).await.expect("a read").into_inner();
    assert_eq!(read.node.and_then(|node| node.value).as_deref(), Some(&b"v"[..]));
    assert!(node.metric("dtkv_service_connections").await >= 2.0, "both ports count together");
    drop(inside);
    let refused = node.admin().await.set_external_addresses(external(&[(1, "nowhere")])).await;
    assert_eq!(failure(&refused.expect_err("no address")).reason(), Reason::InvalidArgument);
    let newer = v1::SetExternalAddressesRequest { epoch: 7, ..external(&[]) };
    node.admin().await.set_external_addresses(newer).await.expect("a new operator");
    let older = v1::SetExternalAddressesRequest { epoch: 6, ..external(&[(1, "kv1:443")]) };
    let refused = node.admin().await.set_external_addresses(older).await;
    assert_eq!(failure(&refused.expect_err("an old operator")).reason(), Reason::Precondition);
    node.stop().await;
}
