//! Clients of another cluster, which connect when a node has taken over an address.

use crate::harness::{GROUP, Running, failure, frame, put};
use dtkv_contract::cluster_id::{METADATA, RESTORED_FROM};
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use tonic::{Request, Response, Status};

/// A request of a client of this cluster.
fn of<T>(cluster: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(METADATA, cluster.parse().expect("an id"));
    request
}

fn put_request() -> v1::PutRequest {
    v1::PutRequest { group_id: GROUP, key: "k".into(), value: "v".into(), ..Default::default() }
}

fn is_refused<T>(answer: Result<Response<T>, Status>) {
    let Err(status) = answer else { panic!("it was accepted") };
    let failure = failure(&status);
    assert!(failure.reason() == Reason::ClusterMismatch && !failure.outcome_unknown, "{failure:?}");
    assert!(failure.message.contains("the client uses cluster other"), "{failure:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_of_a_client_of_another_cluster_is_refused_and_changes_nothing() {
    let node = Running::start().await;
    let mut kv = node.kv().await;
    let mut admin = node.admin().await;
    is_refused(kv.put(of("other", put_request())).await);
    is_refused(kv.pipe(of("other", tokio_stream::once(frame(1, &[put(b"k", b"v")])))).await);
    is_refused(kv.watch(of("other", tokio_stream::once(v1::WatchRequest::default()))).await);
    is_refused(admin.set_draining(of("other", v1::SetDrainingRequest::default())).await);
    is_refused(admin.identity(of("other", v1::IdentityRequest {})).await);
    let get = v1::GetRequest { group_id: GROUP, key: "k".into(), ..Default::default() };
    let read = kv.get(get.clone()).await.expect("an answer");
    assert_eq!(read.get_ref().code(), v1::Code::NotFound);

    // A client with the id that responses contain is accepted.
    let own = read.metadata().get(METADATA).expect("the id").to_str().expect("text").to_owned();
    let identity = admin.identity(of(&own, v1::IdentityRequest {})).await.expect("an answer").into_inner();
    assert_eq!(identity.cluster_id, own);
    kv.put(of(&own, put_request())).await.expect("an answer");
    assert_eq!(kv.get(get).await.expect("an answer").into_inner().code(), v1::Code::Success);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_cluster_can_be_joined_to_one_but_opens_no_stream_for_it() {
    let node = Running::start_empty(|_| {}).await;
    let mut kv = node.kv().await;
    let mut admin = node.admin().await;
    // Otherwise the stream would survive if the node joined yet another cluster.
    is_refused(kv.pipe(of("other", tokio_stream::once(frame(1, &[put(b"k", b"v")])))).await);
    let identity = admin.identity(of("other", v1::IdentityRequest {})).await.expect("an answer");
    assert!(identity.metadata().get(METADATA).is_none() && identity.get_ref().cluster_id.is_empty());
    let join = v1::JoinClusterRequest { cluster_id: "other".to_owned(), ..Default::default() };
    let joined = admin.join_cluster(of("other", join)).await.expect("it joins");
    assert_eq!(joined.metadata().get(METADATA).expect("the id"), "other");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_all_former_clusters_wait_for_the_end_of_a_restore_and_are_then_served() {
    let node = Running::start().await;
    let former = vec!["second".to_owned(), "first".to_owned()];
    let unfinished = Some(v1::UnfinishedRestore { replaces: former.clone(), ..Default::default() });
    let begun = v1::RestoreState { revision: 1, unfinished, ..Default::default() };
    node.admin().await.set_restore_state(begun.clone()).await.expect("an answer");
    let waiting = node.kv().await.put(of("first", put_request())).await.expect_err("it has to wait");
    assert_eq!(failure(&waiting).reason(), Reason::Overloaded);
    assert_eq!(node.get_as_client("/v1/groups/9/keys/k").await.0, 503);
    assert_eq!(node.get_as_client("/v1/groups/1/keys/k").await.0, 404);

    // A late request changes nothing, and neither does a restart.
    for state in [v1::RestoreState { revision: 2, former_clusters: former, unfinished: None }, begun] {
        node.admin().await.set_restore_state(state).await.expect("an answer");
    }
    let config = node.config.clone();
    let node = Running::again(node.stop().await, config).await;
    for id in ["first", "second"] {
        let answer = node.admin().await.identity(of(id, v1::IdentityRequest {})).await.expect("an answer");
        assert_eq!(answer.metadata().get(RESTORED_FROM).expect("the former id"), id);
    }
    is_refused(node.kv().await.put(of("other", put_request())).await);
    assert_eq!(node.get_as_client("/v1/groups/9/keys/k").await.0, 404);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_node_that_awaits_a_restore_does_not_report_keys_as_missing() {
    let node = Running::start_empty(|config| config.node.awaits_restore = true).await;
    for path in ["/v1/groups/1/keys/k", "/v1/keyspaces/carts/keys/k"] {
        assert_eq!(node.get_as_client(path).await.0, 503, "{path}");
    }
    let init = dtkv_client::admin::ClusterInit::new(GROUP, 1);
    node.client().await.admin().cluster_init(init, drop).await.expect("a cluster");
    assert_eq!(node.get_as_client("/v1/groups/9/keys/k").await.0, 404);
    node.stop().await;
}
