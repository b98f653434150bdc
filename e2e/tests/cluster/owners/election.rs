//! Leader election with a lock, while the leaders of the store fail.

use anyhow::{Context, Result, ensure};
use dtkv_client::{AutoRenewalLock, Leadership, Lock};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::checker::{self, promise};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const TTL: Duration = Duration::from_secs(4);

struct Candidate {
    election: AutoRenewalLock,
    events: Arc<Mutex<Vec<Leadership>>>,
}

impl Candidate {
    async fn start(cluster: &Cluster) -> Result<Candidate> {
        let client = cluster.builder().request_timeout(WAIT_TIMEOUT).connect(cluster.endpoints()).await?;
        let events = Arc::new(Mutex::new(Vec::new()));
        let election = AutoRenewalLock::start(cluster.store_of(&client).lock("leader")?, TTL, {
            let events = events.clone();
            move |event| events.lock().unwrap_or_else(PoisonError::into_inner).push(event)
        })?;
        Ok(Candidate { election, events })
    }

    /// Ends the candidacy, checks the events, and returns the fencing tokens.
    async fn stop(self) -> Result<Vec<u64>> {
        self.election.stop().await?;
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let mut tokens = Vec::new();
        for pair in events.chunks(2) {
            let [Leadership::Acquired(token), Leadership::Lost(lost)] = pair else {
                anyhow::bail!("grants and losses do not alternate: {events:?}");
            };
            promise!(token == lost, "{lost:?} was lost, {token:?} was held");
            tokens.push(token.fencing_token());
        }
        Ok(tokens)
    }
}

/// Checks the first lock twice, so that both were held at the moment of the check in between.
fn is_held_by_both(one: &Lock, other: &Lock) -> bool {
    let token = one.token();
    token.is_some() && other.token().is_some() && one.token() == token
}

/// Fails when two clients hold the lock at the same time.
async fn watch_over(locks: [Lock; 2]) -> Result<()> {
    loop {
        promise!(!is_held_by_both(&locks[0], &locks[1]), "two leaders at once: {locks:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn there_is_never_more_than_one_leader_and_soon_another_one() -> Result<()> {
    let mut cluster =
        Cluster::start("election", "the test makes leaders fail", ClusterOptions::keyspace(3, 1)).await?;
    let group = cluster.group();
    let mut tokens = Vec::new();
    let faults = [LeaderFault::Kill, LeaderFault::Transfer];
    for fault in faults {
        let mut candidates = vec![Candidate::start(&cluster).await?, Candidate::start(&cluster).await?];
        let locks = [0, 1].map(|at: usize| candidates[at].election.lock().clone());
        let watched = tokio::spawn(watch_over(locks.clone()));
        let leads = async || {
            wait_until("a leader", WAIT_TIMEOUT, async || {
                Ok(locks.iter().position(|lock| lock.token().is_some()).ok_or("no leader"))
            })
            .await
        };
        leads().await?;
        let node = fault.begin(&mut cluster, group).await?;
        // The elected candidate retires while a node is down, and the other one takes over.
        let first = leads().await?;
        tokens.extend(candidates.remove(first).stop().await?);
        ensure!(leads().await? != first, "a retired candidate is still leader");
        fault.end(&mut cluster, node).await?;
        ensure!(!watched.is_finished(), "{:?}", watched.await);
        watched.abort();
        tokens.extend(candidates.pop().context("the other one")?.stop().await?);
    }
    tokens.sort_unstable();
    checker::locks::verify_queue(&tokens)?;
    println!("{faults:?}; {} grants to four candidates", tokens.len());
    cluster.finish()
}
