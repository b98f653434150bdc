//! The ways to send operations (`--api`).

use super::store::Store;
use super::work::{Drawn, Work};
use crate::args::Api;
use crate::context::Context;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_client::packed::{Kind, Op};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::{Code, GetRequest, Keyspace, PutRequest};
use dtkv_client::{Client, Error, ErrorKind, Group, OpResult, cluster_id, metadata};
use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

/// The result of one operation: success, or a short reason of the failure.
pub type IssueResult = Result<(), String>;

/// One independent client.
#[derive(Clone)]
pub enum Connection {
    Submitted(Submitted),
    Awaited(Awaited),
    Unary(Unary),
}

/// Uses the client's low-level call, which answers by callback.
#[derive(Clone)]
pub struct Submitted {
    groups: Arc<[Group]>,
    work: Arc<Work>,
    /// The buffer for the key of each call.
    key: Vec<u8>,
}

impl Submitted {
    pub fn new(groups: Vec<Group>, work: &Arc<Work>) -> Submitted {
        Submitted { groups: groups.into(), work: work.clone(), key: Vec::new() }
    }

    #[inline]
    pub fn issue(&mut self, drawn: Drawn, done: impl FnOnce(IssueResult) + Send + 'static) {
        self.work.write_key(drawn.key, &mut self.key);
        let key = &self.key;
        let op = if drawn.is_read {
            Op::new(Kind::Get, key, b"")
        } else {
            Op::new(Kind::Put, key, &self.work.value)
        };
        self.groups[drawn.group].submit(&op, move |result| done(outcome(result.as_ref())));
    }
}

/// Uses the client's futures.
#[derive(Clone)]
pub struct Awaited {
    groups: Arc<[Group]>,
    work: Arc<Work>,
}

impl Awaited {
    pub fn new(groups: Vec<Group>, work: &Arc<Work>) -> Awaited {
        Awaited { groups: groups.into(), work: work.clone() }
    }

    async fn issue(&self, drawn: Drawn) -> IssueResult {
        let group = &self.groups[drawn.group];
        let key = self.work.key(drawn.key);
        if drawn.is_read {
            match group.get(key).await {
                Ok(Some(_)) => Ok(()),
                Ok(None) => Err(Code::NotFound.as_str_name().into()),
                Err(error) => Err(reason(&error)),
            }
        } else {
            group.put(key, &self.work.value).await.map(drop).map_err(|error| reason(&error))
        }
    }
}

/// Uses unary calls to the nodes that led the groups at the start, or to others that forward them.
#[derive(Clone)]
pub struct Unary {
    /// Id and node of each group.
    targets: Arc<[(u32, KvClient<Channel>)]>,
    /// The keyspace whose shards these groups are, if any. Calls then name the keyspace instead of a group.
    keyspace: Option<Arc<(Keyspace, MetadataValue<Ascii>)>>,
    /// Nodes of other clusters refuse requests with this id, in case one takes over an address.
    cluster: MetadataValue<Ascii>,
    /// The source of the current auth token.
    client: Client,
    is_forwarded: bool,
    work: Arc<Work>,
    value: Bytes,
    consistency: i32,
    timeout: Duration,
}

impl Unary {
    /// The connection with this number, counted from 0.
    pub fn connect(
        targets: &Targets,
        number: usize,
        context: &Context,
        work: &Arc<Work>,
    ) -> Result<Unary, CommandError> {
        let mut channels: HashMap<&str, KvClient<Channel>> = HashMap::new();
        let mut groups = Vec::new();
        for (id, addresses) in &targets.addresses {
            let address = &addresses[number % addresses.len()];
            if !channels.contains_key(address.as_str()) {
                channels.insert(address, KvClient::new(context.client.bare_channel(address)?));
            }
            groups.push((*id, channels[address.as_str()].clone()));
        }
        Ok(Unary {
            targets: groups.into(),
            keyspace: targets
                .keyspace
                .as_ref()
                .and_then(|it| Some(Arc::new((it.clone(), it.name.parse().ok()?)))),
            cluster: targets.cluster_id.parse().unwrap_or(MetadataValue::from_static("")),
            client: context.client.clone(),
            is_forwarded: targets.is_forwarded,
            work: work.clone(),
            value: Bytes::copy_from_slice(&work.value),
            consistency: dtkv_client::v1::Consistency::from(context.settings.freshness).into(),
            timeout: context.settings.timeout,
        })
    }

    async fn issue(&self, drawn: Drawn) -> IssueResult {
        let key = Bytes::from(self.work.key(drawn.key));
        let (group_id, mut kv) =
            match self.keyspace.as_deref().and_then(|(keyspace, _)| keyspace.shard_of(&key)) {
                Some(shard) => (0, self.targets[shard as usize].1.clone()),
                None => self.targets[drawn.group].clone(),
            };
        let code = if drawn.is_read {
            let request = GetRequest { group_id, key, consistency: self.consistency };
            kv.get(self.request(request)).await.map(|answer| answer.into_inner().code())
        } else {
            let request = PutRequest { group_id, key, value: self.value.clone(), ..Default::default() };
            kv.put(self.request(request)).await.map(|answer| answer.into_inner().code())
        };
        code.map_err(|status| reason(&Error::from(&status))).and_then(of_code)
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        *request.metadata_mut() = self.client.token_metadata();
        request.set_timeout(self.timeout);
        request.metadata_mut().insert(cluster_id::METADATA, self.cluster.clone());
        if let Some((_, name)) = self.keyspace.as_deref() {
            request.metadata_mut().insert(metadata::KEYSPACE, name.clone());
        }
        if self.is_forwarded {
            request
                .metadata_mut()
                .insert(metadata::FORWARD, MetadataValue::from_static(metadata::FORWARD_ON));
        }
        request
    }
}

/// A client whose operations are awaited.
pub trait Issue: Clone + Send + Sync + 'static {
    fn issue(&self, drawn: Drawn) -> impl Future<Output = IssueResult> + Send;
}

impl Issue for Awaited {
    fn issue(&self, drawn: Drawn) -> impl Future<Output = IssueResult> + Send {
        Awaited::issue(self, drawn)
    }
}

impl Issue for Unary {
    fn issue(&self, drawn: Drawn) -> impl Future<Output = IssueResult> + Send {
        Unary::issue(self, drawn)
    }
}

/// The nodes that get the unary calls.
#[derive(Default)]
pub struct Targets {
    cluster_id: String,
    keyspace: Option<Keyspace>,
    is_forwarded: bool,
    /// The id of each group, and at least one address. The connections use the addresses round-robin.
    addresses: Vec<(u32, Vec<String>)>,
}

pub async fn targets(context: &Context, store: &Store, api: Api) -> Result<Targets, CommandError> {
    let admin = context.admin().with_shards();
    let (nodes, report) = tokio::try_join!(admin.nodes(), admin.groups())?;
    let identity = nodes.iter().find_map(|node| node.identity.as_ref().ok());
    let cluster_id = identity.map(|identity| identity.cluster_id.clone()).unwrap_or_default();
    let address = |&id: &u32| {
        let no_leader =
            || CommandError::failed(format!("group {id} has no leader; dtkv groups shows its state"));
        let group = report.groups.iter().find(|group| group.group_id == id);
        let leader = group.and_then(|group| group.leader).ok_or_else(no_leader)?;
        let running = nodes.iter().filter(|node| node.identity.is_ok());
        let chosen: Vec<_> = match api {
            Api::Balanced => running.collect(),
            Api::Forwarded => running.filter(|node| node.address.node_id != leader).take(1).collect(),
            _ => nodes.iter().filter(|node| node.address.node_id == leader).collect(),
        };
        match chosen[..] {
            [] if api == Api::Forwarded => {
                Err(CommandError::failed("--api forwarded needs two running nodes"))
            }
            [] => Err(no_leader()),
            _ => Ok((id, chosen.iter().map(|node| node.address.client_address.clone()).collect())),
        }
    };
    Ok(Targets {
        cluster_id,
        is_forwarded: api != Api::Unary,
        keyspace: store.keyspace().cloned(),
        addresses: store.ids().iter().map(address).collect::<Result<_, CommandError>>()?,
    })
}

fn outcome(result: Result<&OpResult, &Error>) -> IssueResult {
    result.map_err(reason).and_then(|result| of_code(result.code()))
}

fn of_code(code: Code) -> IssueResult {
    match code {
        Code::Success | Code::SuccessOverwrite => Ok(()),
        code => Err(code.as_str_name().into()),
    }
}

/// A short reason. There are few different ones, so that failures can be counted by reason.
fn reason(error: &Error) -> String {
    let reason = match error.reason() {
        Reason::Unspecified => "UNAVAILABLE",
        reason => reason.as_str_name(),
    };
    match error.kind() {
        ErrorKind::Refused(code) => code.as_str_name().into(),
        ErrorKind::OutcomeUnknown => format!("{reason} (outcome unknown)"),
        ErrorKind::InvalidRequest | ErrorKind::DidNotHappen => reason.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_have_few_reasons() {
        assert_eq!(reason(&Error::refused(Code::NotFound)), "NOT_FOUND");
        assert_eq!(reason(&Error::did_not_happen(Reason::Overloaded, "x")), "OVERLOADED");
        assert_eq!(reason(&Error::did_not_happen(Reason::Unspecified, "x")), "UNAVAILABLE");
        assert_eq!(reason(&Error::outcome_unknown(Reason::Timeout, "x")), "TIMEOUT (outcome unknown)");
        assert_eq!(of_code(Code::SuccessOverwrite), Ok(()));
        assert_eq!(of_code(Code::NotFound), Err("NOT_FOUND".into()));
    }
}
