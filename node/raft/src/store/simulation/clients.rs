//! Clients that read and write all the time, and record a history for the linearizability checker of the end-to-end
//! tests.

use super::cluster::Cluster;
use crate::group::requests::reply::FrameResult;
use dtkv_checker as checker;
use dtkv_checker::history::{Action, Answer, History, Key, Operation, Outcome};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::v1::{Code, Consistency};
use dtkv_node_base::failure::Failure;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const KEYS: Key = 4;
const TIMEOUT: Duration = Duration::from_millis(400);
const PAUSE: Duration = Duration::from_millis(4);
/// All clients alternate between this much work and `SILENCE`, at the same time, so that replicas are parked and woken.
const WORK: Duration = Duration::from_millis(500);
const SILENCE: Duration = Duration::from_millis(200);
/// How often a write with an unknown outcome is repeated.
const RETRIES: usize = 3;

/// The clients of a cluster and the answers that they got.
pub struct Clients {
    cluster: Arc<Cluster>,
    origin: Instant,
    next_value: AtomicU64,
    next_sequence: AtomicU64,
    history: Mutex<History>,
    stop: AtomicBool,
}

fn name(key: Key) -> String {
    format!("register{key}")
}

impl Clients {
    pub fn new(cluster: Arc<Cluster>) -> Arc<Clients> {
        let next_value = AtomicU64::new(1);
        let next_sequence = AtomicU64::new(1);
        Arc::new(Clients {
            cluster,
            origin: Instant::now(),
            next_value,
            next_sequence,
            history: Mutex::default(),
            stop: AtomicBool::new(false),
        })
    }

    fn now_ns(&self) -> u64 {
        self.origin.elapsed().as_nanos() as u64
    }

    /// Lets all clients finish their current operation.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::SeqCst);
    }

    /// Works until the clients are stopped.
    pub async fn work(self: Arc<Self>, client: u32, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ u64::from(client) << 32);
        let mut leader = 1;
        while !self.stop.load(Ordering::SeqCst) {
            let running = self.cluster.running();
            if running.is_empty() || rng.random_bool(0.1) {
                leader = *rng_pick(&mut rng, &self.cluster.ids());
            }
            let key = rng.random_range(0..KEYS);
            let action = self.choose(&mut rng);
            let lease = if rng.random_bool(0.5) { Consistency::Lease } else { Consistency::Linearizable };
            if let Err(failure) = self.operate(client, leader, key, action, lease).await {
                leader =
                    failure.leader.map_or_else(|| *rng_pick(&mut rng, &self.cluster.ids()), |node| node.0);
            }
            let into = self.origin.elapsed().as_millis() % (WORK + SILENCE).as_millis();
            sleep(if into < WORK.as_millis() { PAUSE } else { SILENCE }).await;
        }
    }

    fn choose(&self, rng: &mut SmallRng) -> Action {
        let value = self.next_value.fetch_add(1, Ordering::Relaxed);
        let recent = value.saturating_sub(rng.random_range(1..12));
        match rng.random_range(0..10) {
            0..5 => Action::Get,
            5..8 => Action::Put(value),
            8 => Action::Remove,
            _ => Action::CompareAndSet { expect: Some(recent), new: Some(value) },
        }
    }

    /// Runs one operation on one node.
    ///
    /// # Errors
    /// The failure of the node. If the operation may have happened, it is in the history.
    pub async fn operate(
        &self,
        client: u32,
        node: u64,
        key: Key,
        action: Action,
        consistency: Consistency,
    ) -> Result<(), Failure> {
        let invoked_ns = self.now_ns();
        let reply = self.perform(client, node, key, action, consistency).await;
        let at_ns = self.now_ns();
        let answer = match &reply {
            Ok((reply, outcome)) => Some(Answer { at_ns, index: Some(reply.index), outcome: *outcome }),
            Err(failure) if !failure.outcome_unknown || !action.is_write() => return reply.map(|_| ()),
            Err(_) => None,
        };
        self.history.lock().operations.push(Operation { client, key, action, invoked_ns, answer });
        reply.map(|_| ())
    }

    async fn perform(
        &self,
        client: u32,
        node: u64,
        key: Key,
        action: Action,
        consistency: Consistency,
    ) -> Result<(FrameResult, Outcome), Failure> {
        let name = name(key);
        let text = |value: Option<u64>| value.map(|value| value.to_string()).unwrap_or_default();
        let (value, expect) = match action {
            Action::Get => return self.get(node, &name, consistency).await,
            Action::CompareAndSet { expect, .. } => (text(action.written()), expect.map(|e| text(Some(e)))),
            _ => (text(action.written()), None),
        };
        let kind = match action {
            Action::Put(_) | Action::Get => Kind::Put,
            Action::Remove => Kind::Remove,
            Action::CompareAndSet { .. } => Kind::CompareAndSet,
        };
        let mut op = Op::new(kind, name.as_bytes(), value.as_bytes());
        op.expect = expect.as_ref().map(String::as_bytes);
        op.has_new_value = kind == Kind::CompareAndSet && action.written().is_some();
        let reply = self.write_once(client, node, op).await?;
        let code = match packed::results(&reply.results).next(kind) {
            Ok(PackedResult::Code(code)) => code,
            other => panic!("{other:?}"),
        };
        Ok((reply, outcome(kind, code)))
    }

    /// Writes, and repeats the write on this or another node while its outcome is unknown.
    async fn write_once(&self, client: u32, node: u64, op: Op<'_>) -> Result<FrameResult, Failure> {
        let mut client_id = [0; 16];
        client_id[..4].copy_from_slice(&client.to_le_bytes());
        let sequence = self.next_sequence.fetch_add(1, Ordering::Relaxed);
        // A client runs one operation at a time and never repeats one that it has given up.
        let scope =
            Scope { client_id, sequence, acknowledged_below: sequence, operations: 1, is_retry: false };
        let mut reply = self.cluster.write_scoped(node, Some(scope), op, TIMEOUT).await;
        for at in (1..=RETRIES as u64).map(|further| (node + further) % self.cluster.ids().len() as u64 + 1) {
            let Err(failure) = &reply else { break };
            if !failure.outcome_unknown {
                break;
            }
            let at = failure.leader.map_or(at, |leader| leader.0);
            let again = Scope { is_retry: true, ..scope };
            // Even if this attempt definitely failed, the first one may have happened.
            let answer = self.cluster.write_scoped(at, Some(again), op, TIMEOUT).await;
            reply = answer.map_err(Failure::unknown);
        }
        reply
    }

    async fn get(
        &self,
        node: u64,
        name: &str,
        consistency: Consistency,
    ) -> Result<(FrameResult, Outcome), Failure> {
        let (reply, value) = self.cluster.read(node, name, consistency, TIMEOUT).await?;
        let update_index = match packed::results(&reply.results).next(Kind::Get) {
            Ok(PackedResult::Node(node)) => Some(node.update_index),
            _ => None,
        };
        let value = value.map(|bytes| String::from_utf8_lossy(&bytes).parse().expect("a number"));
        Ok((reply, Outcome::Read { value, update_index }))
    }

    /// Reads every key once more, as an additional client.
    pub async fn read_all(&self) {
        for key in 0..KEYS {
            loop {
                let leader = self.cluster.leader().await;
                if self.operate(u32::MAX, leader, key, Action::Get, Consistency::Linearizable).await.is_ok() {
                    break;
                }
            }
        }
    }

    /// The result of the checker, and the number of answered operations.
    pub fn verdict(&self) -> (Option<String>, usize) {
        let history = self.history.lock().clone();
        (checker::check(&history).err().map(|violation| violation.to_string()), history.answered())
    }
}

fn outcome(kind: Kind, code: Code) -> Outcome {
    match (kind, code) {
        (Kind::Put, Code::Success) => Outcome::Put { created: true },
        (Kind::Put, Code::SuccessOverwrite) => Outcome::Put { created: false },
        (Kind::Remove, Code::Success) => Outcome::Removed { existed: true },
        (Kind::Remove, Code::NotFound) => Outcome::Removed { existed: false },
        (Kind::CompareAndSet, Code::Success | Code::SuccessOverwrite) => {
            Outcome::CompareAndSet { swapped: true }
        }
        (Kind::CompareAndSet, Code::CasMismatch | Code::NotFound) => {
            Outcome::CompareAndSet { swapped: false }
        }
        other => panic!("no right answer: {other:?}"),
    }
}

/// A random element.
pub fn rng_pick<'a, T>(rng: &mut SmallRng, from: &'a [T]) -> &'a T {
    &from[rng.random_range(0..from.len())]
}
