//! Uses the store without its client library: unary calls with the generated stubs, as a service in any language
//! would make them. Nodes may restart with other addresses, so it knows only the name of the Service and follows
//! leader hints.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::{Code, Failure, GetRequest, PutRequest};
use prost::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

/// Timeout of a call, and of opening a connection.
const WITHIN: Duration = Duration::from_secs(5);
/// How long to retry a call.
const RETRY_FOR: Duration = Duration::from_secs(120);
/// Pause before a retry, except for the first leader hint of a call.
const PAUSE: Duration = Duration::from_millis(100);

/// The results of repeated puts and gets in every group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plain {
    /// The address to use when the leader is unknown.
    pub endpoint: String,
    /// Number of completed rounds over all groups.
    pub rounds: u32,
    /// The last value read, by group.
    pub read: BTreeMap<u32, String>,
    /// The address that last answered, by group.
    pub answered_by: BTreeMap<u32, String>,
    /// Number of rejected calls, by the reason in their typed detail.
    pub refused: BTreeMap<String, u32>,
    /// Number of rejected calls that named the leader.
    pub hints: u32,
    /// Number of calls without a response from the store: the connection failed or was lost.
    pub unanswered: u32,
}

/// A service that makes unary calls.
pub struct Caller {
    plain: Plain,
    /// By address.
    stubs: BTreeMap<String, KvClient<Channel>>,
}

impl Caller {
    /// `endpoint` is `host:port`, preferably the name of the cluster's Service.
    pub fn new(endpoint: &str) -> Caller {
        let plain = Plain { endpoint: endpoint.to_owned(), ..Plain::default() };
        Caller { plain, stubs: BTreeMap::new() }
    }

    /// Puts and gets a value in each of these groups, and returns the results of all rounds so far.
    ///
    /// # Errors
    /// When a call gets no answer despite retries, or a get returns another value than the put wrote.
    pub async fn round(&mut self, run: &str, groups: impl IntoIterator<Item = u32>) -> Result<&Plain> {
        for group_id in groups {
            self.exchange(group_id, run).await.with_context(|| format!("g{group_id}"))?;
        }
        self.plain.rounds += 1;
        Ok(&self.plain)
    }

    async fn exchange(&mut self, group_id: u32, run: &str) -> Result<()> {
        let key = format!("grpc.{run}").into_bytes();
        let value = format!("{run} in g{group_id}");
        let put = PutRequest {
            group_id,
            key: key.clone().into(),
            value: value.clone().into(),
            create_parents: true,
            ..PutRequest::default()
        };
        let put = self.call(group_id, async |mut kv| kv.put(timed(put.clone())).await).await?;
        ensure!(matches!(put.code(), Code::Success | Code::SuccessOverwrite), "put: {:?}", put.code());
        let get = GetRequest { group_id, key: key.into(), ..GetRequest::default() };
        let got = self.call(group_id, async |mut kv| kv.get(timed(get.clone())).await).await?;
        ensure!(got.index >= put.index, "read at {}, written at {}", got.index, put.index);
        let read = got.node.and_then(|node| node.value).with_context(|| format!("get: {}", got.code))?;
        ensure!(read == value.as_bytes(), "{read:?} was read, {value:?} written");
        self.plain.read.insert(group_id, value);
        Ok(())
    }

    /// Retries a call until it is answered. Starts with the address that last answered for the group. Safe for both
    /// calls, because they are idempotent.
    async fn call<T>(
        &mut self,
        group_id: u32,
        call: impl AsyncFn(KvClient<Channel>) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let began = Instant::now();
        let mut is_first = true;
        let mut address = self.plain.answered_by.get(&group_id).unwrap_or(&self.plain.endpoint).clone();
        loop {
            let status = match call(self.stub(&address)?).await {
                Ok(answer) => {
                    self.plain.answered_by.insert(group_id, address);
                    return Ok(answer.into_inner());
                }
                Err(status) => status,
            };
            ensure!(
                began.elapsed() < RETRY_FOR,
                "no answer within {RETRY_FOR:?}; last from {address}: {status}"
            );
            let failure = self.count(&status).with_context(|| address.clone())?;
            if failure.leader.is_none() || !is_first {
                sleep(PAUSE.max(Duration::from_millis(failure.retry_after_ms.into()))).await;
            }
            is_first = false;
            address = match failure.leader {
                Some(leader) => leader.client_address,
                None => {
                    // The name stands for several nodes whose addresses change. Only a new connection resolves it
                    // again.
                    self.stubs.remove(&address);
                    self.plain.endpoint.clone()
                }
            };
        }
    }

    /// Counts a failed call and returns its typed detail, or an empty one if the store did not respond.
    ///
    /// # Errors
    /// When the store would reject a retry as well.
    fn count(&mut self, status: &Status) -> Result<Failure> {
        let Some(failure) = typed(status) else {
            self.plain.unanswered += 1;
            return Ok(Failure::default());
        };
        let reason = failure.reason();
        ensure!(reason != Reason::InvalidArgument, "{}", failure.message);
        *self.plain.refused.entry(reason.as_str_name().to_owned()).or_default() += 1;
        self.plain.hints += u32::from(failure.leader.is_some());
        Ok(failure)
    }

    fn stub(&mut self, address: &str) -> Result<KvClient<Channel>> {
        if let Some(stub) = self.stubs.get(address) {
            return Ok(stub.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.connect_timeout(WITHIN);
        let stub = KvClient::new(endpoint.connect_lazy());
        Ok(self.stubs.entry(address.to_owned()).or_insert(stub).clone())
    }
}

fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(WITHIN);
    request
}

/// The typed detail of a status. Every error status from the store has one.
fn typed(status: &Status) -> Option<Failure> {
    if status.details().is_empty() {
        return None;
    }
    Failure::decode(status.details()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::v1::NodeAddress;

    #[test]
    fn a_refusal_with_a_typed_detail_says_where_the_leader_is() {
        let leader = NodeAddress { node_id: 2, client_address: "b:9332".into(), ..NodeAddress::default() };
        let failure =
            Failure { reason: Reason::NotLeader.into(), leader: Some(leader), ..Failure::default() };
        let details = failure.encode_to_vec().into();
        let status = Status::with_details(tonic::Code::FailedPrecondition, "not here", details);
        let hint = typed(&status).and_then(|failure| failure.leader).map(|leader| leader.client_address);
        assert_eq!(hint.as_deref(), Some("b:9332"));
        assert_eq!(typed(&Status::unavailable("connection reset")), None);
    }
}
