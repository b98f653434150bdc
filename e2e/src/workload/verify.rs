//! Checks the records of the clients against the final content of the store and with the checker.

use super::{Records, Shared, client};
use crate::checker::{self, promise};
use crate::cluster::Target;
use crate::history::{Action, Answer, History, Operation};
use anyhow::{Context, Result};
use dtkv_client::{Client, Group, ListOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Client number of the final reads, which no worker has.
const VERIFIER: u32 = u32::MAX;

/// The records of all clients of a workload.
pub struct Verdict {
    shared: Arc<Shared>,
}

impl Verdict {
    pub(super) fn new(shared: Arc<Shared>) -> Verdict {
        Verdict { shared }
    }

    /// The history of one group.
    pub fn history(&self, group: u32) -> History {
        self.shared.records[&group].lock().history.clone()
    }

    /// Number of operations with an unknown outcome.
    pub fn unknown(&self) -> usize {
        let of = |records: &Records| records.history.unknown() + records.insert_unknown.len();
        self.shared.records.values().map(|records| of(&records.lock())).sum()
    }

    /// Number of operations that definitely did not happen.
    pub fn definite_failures(&self) -> u64 {
        self.shared.definite_failures.load(Ordering::Relaxed)
    }

    /// Number of failures by message.
    pub fn failures(&self) -> BTreeMap<String, u64> {
        self.shared.last_failures.lock().clone()
    }

    /// The longest period in which a group completed no operation, in ms.
    pub fn longest_stall_ms(&self) -> u64 {
        let stalls = self.shared.records.values().map(|records| records.lock().history.longest_stall_ms());
        stalls.max().unwrap_or(0)
    }

    /// Reads every key once more, looks up every acknowledged insert, and runs the checker.
    ///
    /// # Errors
    /// When an acknowledged write is missing, a key exists that no client wrote, or a history is not linearizable.
    pub async fn verify(&self, client: &Client) -> Result<()> {
        for target in &self.shared.targets {
            let id = target.group();
            let records = &self.shared.records[&id];
            let store = target.store(client).with_timeout(Duration::from_secs(20));
            self.read_all(&store, target).await.with_context(|| format!("final reads of g{id}"))?;
            let inserts =
                check_inserts(&store, target, records).await.with_context(|| format!("inserts of g{id}"))?;
            let history = self.history(id);
            let writes = history.acknowledged_writes() + inserts;
            let summary = checker::check(&history).with_context(|| format!("history of g{id}"))?;
            println!("g{id}: {writes} acknowledged writes, none missing; {summary}");
        }
        println!("{} definite failures, {} unknown outcomes", self.definite_failures(), self.unknown());
        Ok(())
    }

    async fn read_all(&self, store: &Group, target: &Target) -> Result<()> {
        for key in 0..self.shared.options.keys {
            let name = client::register(target, key);
            let invoked_ns = self.shared.now_ns();
            let (index, outcome) = client::perform(store, &name, Action::Get, 0).await??;
            let answer = Some(Answer { at_ns: self.shared.now_ns(), index: Some(index), outcome });
            let read = Operation { client: VERIFIER, key, action: Action::Get, invoked_ns, answer };
            self.shared.record(target.group(), read);
        }
        Ok(())
    }
}

/// Checks that all acknowledged inserts exist, and otherwise only inserts with an unknown outcome.
async fn check_inserts(
    store: &Group,
    target: &Target,
    records: &parking_lot::Mutex<Records>,
) -> Result<usize> {
    let mut there: BTreeSet<String> = BTreeSet::new();
    let mut options = ListOptions { keys_only: true, ..ListOptions::default() };
    loop {
        let page = store.list(target.key(client::INSERTS), options.clone()).await?;
        there.extend(page.nodes.iter().map(|node| String::from_utf8_lossy(&node.key).into_owned()));
        match page.continuation {
            Some(continuation) => options.continuation = Some(continuation),
            None => break,
        }
    }
    let records = records.lock();
    let missing: Vec<&String> = records.inserted.iter().filter(|key| !there.remove(*key)).collect();
    promise!(missing.is_empty(), "{} acknowledged writes are missing: {:?}", missing.len(), missing.first());
    for key in &records.insert_unknown {
        there.remove(key);
    }
    promise!(there.is_empty(), "keys exist that no client wrote: {there:?}");
    Ok(records.inserted.len())
}
