//! A gRPC client like those of other languages. It lacks tonic's user agent, and has no timer of its own, so every
//! timeout that a test sees comes from the node.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::{Failure, PutRequest, WatchEventsResponse, WatchedEvent};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, KEYSPACE};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use prost::Message;
use tonic::transport::Uri;
use tonic::{Code, Request, Status, Streaming};
use tonic_types::StatusExt;

pub type Http = Client<HttpConnector, tonic::body::Body>;

pub fn http() -> Http {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    Client::builder(TokioExecutor::new()).http2_only(true).build(connector)
}

pub fn origin(cluster: &Cluster, node: u64) -> Uri {
    format!("http://{}", cluster.node(node).client_address()).parse().expect("an address")
}

pub fn kv(cluster: &Cluster, node: u64) -> KvClient<Http> {
    KvClient::with_origin(http(), origin(cluster, node))
}

/// One group on three of four nodes.
pub fn options() -> ClusterOptions {
    ClusterOptions::new(4, 1)
        .with("limits.request_timeout_ms", 60_000)
        .with("watch.progress_interval_ms", 200)
}

/// Like [`options`], but a node that is slow or paused is not considered lost, so the leader stays.
pub fn steady_options() -> ClusterOptions {
    options()
        .with_long_elections()
        .with("peers.silent_pings_max", 300)
        .with("peers.connect_timeout_ms", 20_000)
}

/// The node without a replica of the test's first group.
pub async fn outsider(cluster: &Cluster) -> Result<u64> {
    let voters = cluster.status(cluster.leader(cluster.group()).await?, cluster.group()).await?.voters;
    cluster.node_ids().into_iter().find(|node| !voters.contains(node)).context("every node has a replica")
}

pub fn put(key: &str) -> PutRequest {
    PutRequest { group_id: 1, key: key.to_owned().into(), value: "v".into(), ..Default::default() }
}

pub fn with<T>(name: &'static str, value: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(name, value.parse().expect("valid metadata"));
    request
}

/// A request for the keyspace of [`ClusterOptions::keyspace`]. The `group_id` of the message must be 0.
pub fn in_keyspace<T>(message: T) -> Request<T> {
    with(dtkv_client::metadata::KEYSPACE, KEYSPACE, message)
}

/// The failure of a call, after checking its form as Go and Python do, and against the table in `kv.proto`.
pub fn failure<T>(result: Result<T, Status>) -> Result<Failure> {
    let status = result.err().context("the call went through")?;
    let details = tonic_types::Status::decode(status.details())?;
    promise!(details.code == status.code() as i32 && details.message == status.message(), "{status:?}");
    let any = details.details.iter().find(|any| any.type_url == "type.googleapis.com/dtkv.v1.Failure");
    let failure = Failure::decode(&any.context("no Failure")?.value[..])?;
    let code = match failure.reason() {
        Reason::GroupNotFound | Reason::KeyspaceNotFound => Code::NotFound,
        Reason::GroupNotReady | Reason::Stopping => Code::Unavailable,
        Reason::Overloaded => Code::ResourceExhausted,
        Reason::Timeout => Code::DeadlineExceeded,
        Reason::InvalidArgument | Reason::CrossPartition | Reason::AbovePartition => Code::InvalidArgument,
        Reason::Internal => Code::Internal,
        Reason::Unauthenticated => Code::Unauthenticated,
        Reason::Forbidden => Code::PermissionDenied,
        _ => Code::FailedPrecondition,
    };
    let info = status.get_details_error_info().context("no ErrorInfo")?;
    promise!(status.code() == code && info.reason == failure.reason().as_str_name(), "{status:?}");
    Ok(failure)
}

/// Reads events until the cursor has passed `index`.
pub async fn events_through(
    stream: &mut Streaming<WatchEventsResponse>,
    index: u64,
) -> Result<Vec<WatchedEvent>> {
    let read = async {
        let mut events = Vec::new();
        loop {
            let response = stream.message().await?.context("the stream ended")?;
            ensure!(response.end.is_none(), "{response:?}");
            events.extend(response.events);
            if response.cursor.context("no cursor")?.index > index {
                return Ok(events);
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, read).await?
}
