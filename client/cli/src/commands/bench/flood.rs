//! `dtkv bench flood`: overloads one keyspace. Puts use the library, which backs off, and all other calls plain gRPC.

use crate::args::{Flood, FloodArgs};
use crate::context::Context;
use crate::output::Report;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::metadata::KEYSPACE;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::{self, txn_op};
use dtkv_client::{Error, Group};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::JoinSet;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

const KEYS: &str = "flood-keys";
const LARGE: &str = "flood-large";
const LOCKS: &str = "flood-locks";
/// The number of large keys, and of locks.
const SHARED_KEYS: u64 = 16;
const LARGE_VALUE: &[u8] = &[1; 100_000];
const LOCK_MS: u64 = 60_000;
const KEPT_WATCHES: usize = 5;
const KEPT_CONNECTIONS: usize = 2;
/// The number of trailing bytes to randomize in a client id. The leading bytes are tied to the caller's identity.
const RANDOM_ID_BYTES: usize = 7;

/// When a caller retries after a refusal.
#[derive(Clone, Copy, PartialEq)]
pub enum Retry {
    AtOnce,
    /// After the retry-after time in the refusal.
    AsAdvised,
}

#[derive(Default, Serialize)]
pub struct Counts {
    pub answered: AtomicU64,
    failed: AtomicU64,
}

impl Report for Counts {
    fn text(&self) -> String {
        format!("{} calls answered, {} failed\n", self.answered.load(Relaxed), self.failed.load(Relaxed))
    }
}

pub async fn run(context: &Context, args: &FloodArgs) -> Result<Exit, CommandError> {
    let target = Target::prepare(context).await?;
    let counts = Counts::default();
    let flood = target.flood(args.kind, args.callers, Retry::AtOnce, &counts);
    let _ = tokio::time::timeout(args.duration, flood).await;
    context.print(&counts)?;
    Ok(Exit::Done)
}

/// The flooded keyspace.
pub struct Target<'a> {
    context: &'a Context,
    store: Group,
    name: AsciiMetadataValue,
    nodes: Vec<(String, KvClient<Channel>)>,
}

/// What one caller keeps open.
#[derive(Default)]
struct Kept {
    watches: VecDeque<JoinSet<usize>>,
    connections: VecDeque<KvClient<Channel>>,
}

fn shared_key(directory: &str, number: u64) -> Bytes {
    format!("{directory}.{}", number % SHARED_KEYS).into()
}

fn failed(status: Status) -> Error {
    Error::from(&status)
}

impl Target<'_> {
    pub async fn prepare(context: &Context) -> Result<Target<'_>, CommandError> {
        let store = context.group();
        let keyspace = store.keyspace().await?.filter(|keyspace| keyspace.partition_depth <= 2);
        let name = keyspace.and_then(|keyspace| keyspace.name.parse().ok()).ok_or_else(|| {
            CommandError::usage(
                "a flood needs a keyspace with a partition depth of at most 2; name one with -K",
            )
        })?;
        // An earlier flood may have filled the quota.
        if store.get(shared_key(LARGE, SHARED_KEYS - 1)).await?.is_none() {
            for directory in [KEYS, LARGE, LOCKS] {
                store.mkdir(directory).await?;
            }
            for number in 0..SHARED_KEYS {
                store.put(shared_key(LARGE, number), LARGE_VALUE).await?;
            }
        }
        let mut nodes = Vec::new();
        for node in context.admin().nodes().await? {
            let channel = context.client.bare_channel(&node.address.client_address)?;
            nodes.push((node.address.client_address, KvClient::new(channel)));
        }
        Ok(Target { context, store, name, nodes })
    }

    /// Runs until it is dropped.
    pub async fn flood(&self, kind: Flood, callers: u32, retry: Retry, counts: &Counts) {
        let caller = |(address, kv): (String, KvClient<Channel>)| async move {
            let mut kept = Kept::default();
            loop {
                let result = self.call(kind, &address, kv.clone(), &mut kept).await;
                let count = if result.is_ok() { &counts.answered } else { &counts.failed };
                count.fetch_add(1, Relaxed);
                let advised = result.err().and_then(|error| error.retry_after());
                match advised {
                    Some(pause) if retry == Retry::AsAdvised => tokio::time::sleep(pause).await,
                    _ => tokio::task::yield_now().await,
                }
            }
        };
        let nodes = self.nodes.iter().cycle().take(callers as usize).cloned();
        FuturesUnordered::from_iter(nodes.map(caller)).collect::<()>().await;
    }

    async fn call(
        &self,
        kind: Flood,
        address: &str,
        mut kv: KvClient<Channel>,
        kept: &mut Kept,
    ) -> Result<(), Error> {
        let number = rand::random();
        let get = |directory| v1::GetRequest { key: shared_key(directory, number), ..Default::default() };
        match kind {
            Flood::Keys => self.store.put(format!("{KEYS}.{number}"), "v").await.map(drop),
            Flood::LargePuts => self.store.put(shared_key(LARGE, number), LARGE_VALUE).await.map(drop),
            Flood::LargeGets => kv.get(self.unary(get(LARGE))).await.map(drop).map_err(failed),
            Flood::Answers => {
                let then_ops = vec![v1::TxnOp { op: Some(txn_op::Op::Get(get(LARGE))) }];
                let txn = v1::TxnRequest { then_ops, session: self.new_client(1), ..Default::default() };
                kv.txn(self.unary(txn)).await.map(drop).map_err(failed)
            }
            Flood::Listings => {
                let list = v1::ListRequest { key: LARGE.into(), ..Default::default() };
                kv.list(self.unary(list)).await.map(drop).map_err(failed)
            }
            Flood::Watches => {
                let watch = v1::WatchKeyspaceRequest { keys: vec![KEYS.into()], ..Default::default() };
                let events = kv.watch_keyspace(self.request(watch)).await.map_err(failed)?.into_inner();
                kept.watches.push_front(JoinSet::from_iter([events.count()]));
                kept.watches.truncate(KEPT_WATCHES);
                self.store.put(shared_key(KEYS, number), "v").await.map(drop)
            }
            Flood::Locks => {
                let key = shared_key(LOCKS, number);
                let session = self.new_client(0);
                let lock =
                    v1::TryLockRequest { group_id: 0, key, session, hold_ms: LOCK_MS, wait_ms: LOCK_MS };
                kv.try_lock(self.unary(lock)).await.map(drop).map_err(failed)
            }
            Flood::Connections => {
                let mut kv = KvClient::new(self.context.client.bare_channel(address)?);
                kept.connections.push_front(kv.clone());
                kept.connections.truncate(KEPT_CONNECTIONS);
                kv.get(self.unary(get(KEYS))).await.map(drop).map_err(failed)
            }
        }
    }

    fn new_client(&self, sequence: u64) -> Option<v1::Session> {
        let mut id = self.context.client.client_id();
        id.iter_mut().rev().take(RANDOM_ID_BYTES).for_each(|byte| *byte = rand::random());
        Some(v1::Session { client_id: id.to_vec().into(), sequence, ..Default::default() })
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut metadata = self.context.client.token_metadata();
        metadata.insert(KEYSPACE, self.name.clone());
        Request::from_parts(metadata, Default::default(), message)
    }

    fn unary<T>(&self, message: T) -> Request<T> {
        let mut request = self.request(message);
        request.set_timeout(self.context.settings.timeout);
        request
    }
}
