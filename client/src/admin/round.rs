//! Scatter-gather: sends a request to all nodes, and waits until each has answered or is considered lost.

use super::{Admin, NodeAdmin};
use crate::channel::{Address, no_answer, parse_address};
use crate::error::Error;
use crate::v1::NodeStatus;
use crate::v1::failure::Reason;
use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// While answers are missing: how often to ask the other nodes which nodes they can reach.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The minimum wait for a node that the others cannot reach. They may be the ones that are disconnected.
const LOST_WAIT_MIN: Duration = Duration::from_millis(500);
/// Nodes ping each other several times a second. A node without contact for this time is lost.
const LOST_MS: u64 = 2_000;

/// The answers, by the address of each node.
pub(super) struct Round<T> {
    pub answers: BTreeMap<Address, T>,
    pub failures: BTreeMap<Address, Error>,
    /// The nodes that each node knows, including itself.
    pub known: BTreeMap<Address, Vec<NodeStatus>>,
    waiting: BTreeSet<Address>,
    /// Why a node that has answered did not return the nodes that it knows.
    list_error: Option<Error>,
}

impl Admin {
    /// Sends a request to every node, including those that only other nodes know.
    ///
    /// # Errors
    /// If no node answers, or the lists that name the other nodes are lost.
    pub(super) async fn ask_all<T, F>(&self, ask: impl Fn(NodeAdmin) -> F) -> Result<Round<T>, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let router = &self.shared().router;
        let began = Instant::now();
        let contact = |address: Address, is_first: bool| {
            let node = self.node(&*address);
            let answer = OptionFuture::from(is_first.then(|| ask(node.clone())));
            async move {
                if !is_first {
                    sleep(POLL_INTERVAL).await;
                }
                let (known, answer) = tokio::join!(node.list_nodes(), answer);
                (address, known, answer)
            }
        };
        let mut round = Round::new();
        let mut contacts = FuturesUnordered::new();
        loop {
            for address in router.addresses() {
                if round.begin(&address) {
                    contacts.push(contact(address, true));
                }
            }
            if round.is_over(began.elapsed()) {
                break;
            }
            let next = timeout_at(began + self.timeout, contacts.next()).await;
            let Ok(Some((address, known, answer))) = next else { break };
            match (&known, answer) {
                (Err(error), Some(Ok(_))) => round.record_list_error(&address, error),
                (_, answer) => round.record(&address, answer),
            }
            let known = known.map(|known| known.nodes).unwrap_or_default();
            if !known.is_empty() {
                router.absorb(&address, &known, &[]);
                round.known.insert(address.clone(), known);
                contacts.push(contact(address, false));
            }
        }
        round.end(began.elapsed())
    }
}

impl<T> Round<T> {
    fn new() -> Round<T> {
        Round {
            answers: BTreeMap::new(),
            failures: BTreeMap::new(),
            known: BTreeMap::new(),
            waiting: BTreeSet::new(),
            list_error: None,
        }
    }

    /// Marks a node as awaited. Returns false if it was asked before.
    fn begin(&mut self, address: &Address) -> bool {
        let is_asked = self.answers.contains_key(address) || self.failures.contains_key(address);
        !is_asked && self.waiting.insert(address.clone())
    }

    fn record(&mut self, address: &Address, answer: Option<Result<T, Error>>) {
        match answer {
            Some(Ok(answer)) => {
                self.answers.insert(address.clone(), answer);
            }
            Some(Err(error)) => {
                self.failures.insert(address.clone(), error);
            }
            None => return,
        }
        self.waiting.remove(address);
    }

    /// Counts a node that has answered, but has failed to list its peers, as silent. Without its list, it would seem to
    /// be the whole cluster.
    fn record_list_error(&mut self, address: &Address, error: &Error) {
        self.record(address, Some(Err(error.clone())));
        self.list_error = Some(error.clone());
    }

    fn is_over(&self, waited: Duration) -> bool {
        let are_lost = || self.waiting.iter().all(|address| self.is_lost(address));
        self.waiting.is_empty() || (waited >= LOST_WAIT_MIN && are_lost())
    }

    /// Whether all nodes that had contact with this one have lost it.
    fn is_lost(&self, address: &Address) -> bool {
        let is_there = |status: &&NodeStatus| {
            let advertised =
                status.address.as_ref().and_then(|node| parse_address(&node.client_address).ok());
            advertised.is_some_and(|advertised| advertised == *address)
        };
        let about = self.known.values().flatten().filter(is_there);
        let contacts: Vec<u64> =
            about.map(|status| status.last_contact_ms).filter(|ms| *ms < u64::MAX).collect();
        !contacts.is_empty() && contacts.iter().all(|ms| *ms > LOST_MS)
    }

    /// Records a failure for each node that has not answered.
    fn end(mut self, waited: Duration) -> Result<Round<T>, Error> {
        for address in std::mem::take(&mut self.waiting) {
            let lost =
                if self.is_lost(&address) { ", and the other nodes cannot reach it either" } else { "" };
            let message = format!("{}{lost}", no_answer(&address, waited));
            self.failures.insert(address, Error::did_not_happen(Reason::Timeout, message));
        }
        if self.answers.is_empty() {
            let failures: Vec<&str> = self.failures.values().map(Error::message).collect();
            let message = format!("no node answers: {}", failures.join("; "));
            return Err(Error::did_not_happen(Reason::Unspecified, message));
        }
        // A node that has not joined knows only itself, so its list cannot replace a lost one.
        let knows_peers = self.known.values().any(|nodes| nodes.len() > 1);
        match self.list_error.take() {
            Some(error) if !knows_peers => Err(error.context("the nodes of the cluster cannot be listed")),
            _ => Ok(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::NodeAddress;

    fn status(node_id: u64, last_contact_ms: u64) -> NodeStatus {
        let client_address = format!("n{node_id}:9332");
        let address = Some(NodeAddress { node_id, client_address, ..NodeAddress::default() });
        NodeStatus { address, last_contact_ms, ..NodeStatus::default() }
    }

    /// n1 and n2 have answered, with the time since their last contact with n3.
    fn round(last_contacts: [u64; 2]) -> Round<()> {
        let mut round = Round::new();
        for (at, last_contact_ms) in ["n1:9332", "n2:9332"].into_iter().zip(last_contacts) {
            assert!(round.begin(&at.into()) && !round.begin(&at.into()));
            round.record(&at.into(), Some(Ok(())));
            round.known.insert(at.into(), vec![status(3, last_contact_ms)]);
        }
        round.begin(&"n3:9332".into());
        round
    }

    #[test]
    fn a_node_that_all_others_have_lost_is_not_waited_for() {
        let short = LOST_WAIT_MIN / 2;
        let long = LOST_WAIT_MIN;
        assert!(round([9_000, 8_000]).is_over(long));
        assert!(!round([9_000, 8_000]).is_over(short), "the others may be disconnected");
        assert!(!round([9_000, 100]).is_over(long), "n2 has contact");
        assert!(round([9_000, u64::MAX]).is_over(long), "n2 never had contact");
        assert!(!round([u64::MAX, u64::MAX]).is_over(long), "no node had contact");
        let error = &round([9_000, 8_000]).end(long).unwrap().failures["n3:9332"];
        assert!(error.message().contains("the other nodes cannot reach it either") && error.is_definite());
    }

    #[test]
    fn a_node_that_knows_only_itself_does_not_replace_a_lost_list() {
        for (known, is_enough) in [(vec![4], false), (vec![1, 4], true)] {
            let mut round = Round::new();
            round.record_list_error(&"n1:9332".into(), &Error::did_not_happen(Reason::Timeout, "lost"));
            round.record(&"n4:9332".into(), Some(Ok(())));
            round.known.insert("n4:9332".into(), known.into_iter().map(|id| status(id, 0)).collect());
            assert_eq!(round.end(Duration::ZERO).is_ok(), is_enough);
        }
    }

    #[test]
    fn error_without_any_answer_names_all_nodes() {
        let mut round: Round<()> = Round::new();
        round.begin(&"n1:9332".into());
        let error = round.end(Duration::from_secs(1)).err().unwrap();
        assert!(error.message().contains("n1:9332 did not answer within 1000 ms"), "{error}");
    }
}
