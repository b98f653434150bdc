//! A noisy neighbour: a keyspace whose clients exceed its limits, and ignore refusals. `checks::shares` checks that it
//! stays within the limits, and the probes show meanwhile that other keyspaces are served.

use super::{Program, retry_until_ok};
use crate::plan::{Addition, FAULTS_FREEZE};
use crate::time::{self, Ms};
use crate::trace::{self, conditions};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::metadata::KEYSPACE;
use dtkv_client::v1::{
    Code, GetRequest, PutRequest, Session, TxnOp, TxnRequest, WatchKeyspaceRequest, txn_op,
};
use futures::future::join_all;
use std::collections::VecDeque;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

const NAME: &str = "greedy";
const SHARDS: u32 = 4;
const QUOTA_BYTES: u64 = 1 << 20;
const LARGE_KEY: &str = "large";
const LARGE_BYTES: usize = 200_000;
const VALUE_BYTES: usize = 20_000;
/// The writes of each kind in one round.
const WRITES: usize = 30;
const WATCHES: usize = 60;
const CALLS: usize = 500;
const PAUSE: Ms = 100;
const ROUND_MAX: Ms = 20_000;
/// Each limit, with a part of the message that refuses a call for it.
const REFUSALS: [(&str, &str); 4] = [
    (conditions::OVER_QUOTA, "and its quota is"),
    (conditions::OVER_ANSWERS, "answers for retries"),
    (conditions::OVER_WATCHES, "watches on this node, which is its share"),
    (conditions::OVER_CALLS, "in flight on this node, which is its share"),
];

pub(super) async fn run(program: Program) {
    let new = NewKeyspace::new(NAME).partition_depth(1).shards(SHARDS).quota_bytes(QUOTA_BYTES);
    retry_until_ok("the greedy keyspace", async || {
        program.client.admin().keyspace_create(&new).await?;
        Ok(program.client.keyspace(NAME).put(LARGE_KEY, vec![b'v'; LARGE_BYTES]).await?)
    })
    .await;
    let mut readers = VecDeque::new();
    while time::now() < FAULTS_FREEZE {
        let _ = tokio::time::timeout(time::ms(ROUND_MAX), round(&program, &mut readers)).await;
        time::sleep(rand::random_range(5_000..30_000)).await;
    }
    // The keyspace's deduplication cache keeps answers for an hour, and can fill a small disk on its own.
    if program.setup().has(Addition::SmallDisks) {
        let destroy = async || Ok(program.client.admin().keyspace_destroy(NAME).await?);
        retry_until_ok("the destroy of the greedy keyspace", destroy).await;
    }
}

async fn round(program: &Program, readers: &mut VecDeque<[u8; 16]>) {
    let kv = &program.plain[rand::random_range(0..program.plain.len())];
    let watch =
        || request(WatchKeyspaceRequest { keys: vec!["".into()], keys_only: true, ..Default::default() });
    let watches = join_all((0..WATCHES).map(async |_| kv.clone().watch_keyspace(watch()).await)).await;
    watches.iter().for_each(count_refusal);
    for _ in 0..WRITES {
        count_refusal(&kv.clone().put(put(rand::random())).await);
        let reader = rand::random();
        readers.push_back(reader);
        count_refusal(&kv.clone().txn(remembered_read(reader)).await);
        time::sleep(PAUSE).await;
    }
    // At its limit, the cache evicts the oldest answers.
    if let Some(oldest) = readers.pop_front()
        && let Ok(answer) = kv.clone().txn(remembered_read(oldest)).await
        && answer.get_ref().code() == Code::SessionExpired
    {
        trace::count(conditions::OVER_ANSWERS);
    }
    let calls = join_all((0..CALLS).map(async |_| kv.clone().put(put(0)).await)).await;
    calls.iter().for_each(count_refusal);
}

fn count_refusal<T>(result: &Result<T, Status>) {
    let Err(status) = result else { return };
    if let Some((condition, _)) = REFUSALS.iter().find(|(_, text)| status.message().contains(text)) {
        trace::count(condition);
    }
}

fn put(number: u32) -> Request<PutRequest> {
    let key = format!("k{number}").into();
    let value = vec![b'v'; VALUE_BYTES].into();
    request(PutRequest { key, value, ..Default::default() })
}

fn remembered_read(client_id: [u8; 16]) -> Request<TxnRequest> {
    let get = GetRequest { key: LARGE_KEY.into(), ..Default::default() };
    let client_id = client_id.to_vec().into();
    let session = Some(Session { client_id, sequence: 1, ..Default::default() });
    request(TxnRequest {
        then_ops: vec![TxnOp { op: Some(txn_op::Op::Get(get)) }],
        session,
        ..Default::default()
    })
}

fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(KEYSPACE, MetadataValue::from_static(NAME));
    request
}
