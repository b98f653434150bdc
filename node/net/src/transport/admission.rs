//! Clone detection: decides which process is a peer, when several have its identity because they run on copies of one
//! data directory.
//!
//! A hello cannot show whether its sender is the restarted peer or a clone. So before a node accepts a new process, it
//! probes the old one, and until it has decided, it stores nothing from the hello. A process that has been seen running
//! beside another one is a *duplicate*, and stays one while that other process restarts. `fence` describes what the
//! duplicate does.

pub(super) mod early_port;
mod fence;
mod probe;

use super::hello::Refusal;
use super::{Shared, Transport};
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use futures::FutureExt;
use probe::Answer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The reason of a refusal that fences the refused process.
pub(super) const DUPLICATE: &str = "duplicate";
/// The reason of a refusal that only asks the process to try again.
pub(super) const UNDECIDED: &str = "undecided";
/// A starting node recognizes an undecided refusal by this text, so it never changes.
pub(super) const UNDECIDED_TEXT: &str = "waiting to see whether the previous process of";

/// A candidate is forgotten this long after its last hello.
const CANDIDATE_TTL: Duration = Duration::from_secs(30);
const CANDIDATES_MAX: usize = 64;
/// A hello waits this long for the decision. Its sender must get an answer before it considers this node silent.
const DECISION_WAIT: Duration = Duration::from_millis(200);

/// One run of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Process {
    /// The id of the run; 0 if unknown.
    run: u64,
    /// The peer address that the process advertises.
    pub address: String,
}

impl Process {
    pub fn of(hello: &pb::Hello) -> Process {
        Process { run: hello.run, address: hello.peer_address.clone() }
    }

    /// Whether both are the same process. Some hellos of earlier releases have no run, which leaves only the address to
    /// compare.
    fn is(&self, other: &Process) -> bool {
        if self.run == 0 || other.run == 0 { self.address == other.address } else { self.run == other.run }
    }
}

/// The accepted process of each peer, and the others that ask to be accepted.
#[derive(Debug, Default)]
pub(super) struct Admissions {
    accepted: BTreeMap<NodeId, Process>,
    candidates: BTreeMap<(NodeId, Process), Candidate>,
}

type Decision = futures::future::Shared<oneshot::Receiver<Result<(), Refusal>>>;

#[derive(Debug)]
struct Candidate {
    last_hello: Instant,
    /// The time of the first hello, or of the last probe that another process has answered.
    unopposed_since: Instant,
    /// When the candidate turned out to be a duplicate, and the address of the process that is accepted instead.
    duplicate: Option<(Instant, String)>,
    /// The result of the running probe, which all hellos of the candidate share.
    decision: Option<Decision>,
}

impl Admissions {
    /// Records a hello of a process that is not accepted.
    fn candidate(&mut self, node: NodeId, process: &Process) -> &mut Candidate {
        let key = (node, process.clone());
        let now = clock::now();
        self.expire();
        if self.candidates.len() >= CANDIDATES_MAX && !self.candidates.contains_key(&key) {
            let oldest = self.candidates.iter().min_by_key(|(_, candidate)| candidate.last_hello);
            let oldest = oldest.map(|(key, _)| key.clone());
            self.candidates.retain(|key, _| Some(key) != oldest.as_ref());
        }
        let duplicate = self.earlier_duplicate(node, &process.address);
        let new = Candidate { last_hello: now, unopposed_since: now, duplicate, decision: None };
        let candidate = self.candidates.entry(key).or_insert(new);
        candidate.last_hello = now;
        candidate
    }

    /// Finds an earlier duplicate at this address, because a duplicate that restarts stays one. The address is the only
    /// evidence, and is none if the original advertises the same.
    fn earlier_duplicate(&self, node: NodeId, address: &str) -> Option<(Instant, String)> {
        let earlier =
            self.candidates.iter().filter(|((id, process), _)| *id == node && process.address == address);
        let mut duplicates = earlier.filter_map(|(_, candidate)| candidate.duplicate.clone());
        duplicates.find(|(_, accepted)| accepted != address)
    }

    fn expire(&mut self) {
        self.candidates.retain(|_, candidate| candidate.last_hello.elapsed() < CANDIDATE_TTL);
    }

    fn accept(&mut self, node: NodeId, process: Process) {
        self.candidates.remove(&(node, process.clone()));
        self.accepted.insert(node, process);
    }
}

impl Transport {
    /// The second processes of peers that this node has recently refused.
    pub fn duplicates(&self) -> Vec<v1::DuplicateNode> {
        let mut admissions = self.0.admissions.lock();
        admissions.expire();
        let duplicates = admissions.candidates.iter().filter_map(|((node, process), candidate)| {
            let (since, accepted) = candidate.duplicate.as_ref()?;
            // The delayed hellos of a process that has ended are refused too, but it does not try again.
            let is_running = candidate.last_hello >= *since + self.0.options.ping_interval;
            is_running.then_some((node.0, accepted, &process.address))
        });
        let report = |(node_id, accepted, refused): (u64, &String, &String)| v1::DuplicateNode {
            node_id,
            accepted_address: accepted.clone(),
            refused_address: refused.clone(),
        };
        BTreeSet::from_iter(duplicates).into_iter().map(report).collect()
    }
}

impl Shared {
    /// Accepts the sender of a valid hello as the process of its node, or refuses it. `is_dialled` says that this node
    /// has just reached the sender at the address in the book.
    pub(super) async fn accept_process(
        self: &Arc<Self>,
        theirs: &pb::Hello,
        is_dialled: bool,
    ) -> Result<(), Refusal> {
        let Some(decision) = self.start_decision(theirs, is_dialled) else { return Ok(()) };
        match tokio::time::timeout(DECISION_WAIT, decision).await {
            Ok(Ok(decided)) => decided,
            _ => Err(undecided(NodeId(theirs.node_id))),
        }
    }

    /// Fails once another process has replaced the sender of this hello.
    pub(super) fn check_accepted(&self, theirs: &pb::Hello) -> Result<(), Refusal> {
        let node = NodeId(theirs.node_id);
        match self.admissions.lock().accepted.get(&node) {
            Some(accepted) if !accepted.is(&Process::of(theirs)) => {
                let message = format!("another process of {node} has connected, from {}", accepted.address);
                Err(Refusal { reason: UNDECIDED, message })
            }
            _ => Ok(()),
        }
    }

    /// The accepted process of a node, or `None` before the first contact. After a restart of this node, the saved
    /// stamp and address identify it.
    fn accepted(&self, admissions: &Admissions, node: NodeId) -> Option<Process> {
        admissions.accepted.get(&node).cloned().or_else(|| {
            let entry = self.book.get(node).filter(|entry| !entry.incarnation.is_empty())?;
            let run = self.disks.remembered(node).map_or(0, |stamp| stamp.run);
            Some(Process { run, address: entry.peer_address })
        })
    }

    /// Starts or joins a probe of the accepted process, or returns `None` if the sender needs none. The probe is a
    /// task, because it may take longer than any one hello waits.
    fn start_decision(self: &Arc<Self>, theirs: &pb::Hello, is_dialled: bool) -> Option<Decision> {
        let node = NodeId(theirs.node_id);
        let process = Process::of(theirs);
        let mut admissions = self.admissions.lock();
        let accepted = self.accepted(&admissions, node).unwrap_or_else(|| process.clone());
        if accepted.is(&process) {
            admissions.accept(node, if process.run == 0 { accepted } else { process });
            return None;
        }
        let candidate = admissions.candidate(node, &process);
        if let Some(running) = &candidate.decision {
            return Some(running.clone());
        }
        let (sender, decision) = oneshot::channel();
        let decision = candidate.decision.insert(decision.shared()).clone();
        drop(admissions);
        let shared = self.clone();
        let theirs = theirs.clone();
        self.spawn(async move {
            let probe = shared.probe_process(&accepted, &theirs, is_dialled);
            if let Some(answer) = shared.stop.run_until_cancelled(probe).await {
                // The hellos may have stopped waiting.
                drop(sender.send(shared.decide(&accepted, &theirs, answer)));
            }
        });
        Some(decision)
    }

    /// Accepts or refuses a candidate after a probe. `probed` was the accepted process when the probe began.
    fn decide(&self, probed: &Process, theirs: &pb::Hello, answer: Option<Answer>) -> Result<(), Refusal> {
        let node = NodeId(theirs.node_id);
        let process = Process::of(theirs);
        let mut admissions = self.admissions.lock();
        let is_outdated = admissions.accepted.get(&node).is_some_and(|accepted| !accepted.is(probed));
        let candidate = admissions.candidates.get_mut(&(node, process.clone()));
        let candidate = candidate.ok_or_else(|| undecided(node))?;
        candidate.decision = None;
        if is_outdated {
            return Err(undecided(node));
        }
        let is_duplicate = theirs.is_fenced || candidate.duplicate.is_some();
        let rival = match answer {
            Some(answer) if prevails(&answer, &process, is_duplicate) => {
                candidate.unopposed_since = clock::now();
                answer.process.address
            }
            None if !self.may_replace(node, is_duplicate, candidate.unopposed_since) => {
                if !is_duplicate {
                    return Err(undecided(node));
                }
                probed.address.clone()
            }
            _ => {
                admissions.accept(node, process);
                // This closes the streams of the previous process.
                self.book.touch();
                return Ok(());
            }
        };
        let refusal = duplicate(node, &rival, &process.address);
        let since = candidate.duplicate.as_ref().map_or_else(clock::now, |(since, _)| *since);
        candidate.duplicate = Some((since, rival));
        Err(refusal)
    }

    /// Whether the accepted process, which has not answered a probe, has been away for long enough.
    fn may_replace(&self, node: NodeId, is_duplicate: bool, unopposed_since: Instant) -> bool {
        let last_contact = self.peer(node).and_then(|peer| peer.last_contact());
        let absence = unopposed_since.elapsed().min(last_contact.unwrap_or(Duration::MAX));
        if is_duplicate {
            // A duplicate must catch up from a majority without it. Several at once would leave none.
            let is_present = |other: NodeId| self.peer(other).is_some_and(|peer| !peer.is_lost());
            let me = self.identity.read().node;
            let mut others = self.book.list().into_iter().filter(|entry| ![me, node].contains(&entry.node));
            return absence >= self.options.takeover_delay
                && others.all(|entry| entry.tombstone || is_present(entry.node));
        }
        absence >= self.options.move_delay
    }
}

/// Whether the process that has answered a probe keeps the new one out. If peers disagree, each process is fenced by
/// some of them; the order of the runs then makes all of them choose the same one.
fn prevails(answer: &Answer, new: &Process, is_duplicate: bool) -> bool {
    let outranks = !answer.is_fenced || (is_duplicate && answer.process.run > new.run);
    !answer.process.is(new) && outranks
}

fn undecided(node: NodeId) -> Refusal {
    Refusal { reason: UNDECIDED, message: format!("{UNDECIDED_TEXT} {node} still runs") }
}

fn duplicate(node: NodeId, accepted: &str, refused: &str) -> Refusal {
    let message = format!(
        "two processes have run as {node} at once: the one at {accepted} is accepted, and the one at {refused} is \
         refused; stop the second one. To use it instead, stop both, and start it again after {CANDIDATE_TTL:?}"
    );
    Refusal { reason: DUPLICATE, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(run: u64) -> Process {
        Process { run, address: format!("h{run}:1") }
    }

    #[test]
    fn candidates_are_bounded_and_expire() {
        let mut admissions = Admissions::default();
        for run in 1..=2 * CANDIDATES_MAX as u64 {
            admissions.candidate(NodeId(1), &process(run));
        }
        assert_eq!(admissions.candidates.len(), CANDIDATES_MAX);
        admissions
            .candidates
            .values_mut()
            .skip(1)
            .for_each(|candidate| candidate.last_hello -= CANDIDATE_TTL);
        admissions.expire();
        assert_eq!(admissions.candidates.len(), 1);
    }

    #[test]
    fn of_two_fenced_processes_every_peer_chooses_the_same() {
        let answer = |run, is_fenced| Answer { process: process(run), is_fenced };
        assert!(prevails(&answer(2, true), &process(1), true));
        assert!(!prevails(&answer(1, true), &process(2), true));
        assert!(prevails(&answer(1, false), &process(2), true));
        assert!(!prevails(&answer(2, true), &process(1), false));
    }
}
