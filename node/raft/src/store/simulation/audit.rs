//! Checks Raft's safety invariants, which must hold whatever the network does, in every message between the replicas
//! and in samples of their states.

use crate::group::Group;
use dtkv_contract::v1::Role;
use dtkv_node_base::clock;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// Generation, term.
type Term = (u64, u64);

/// Collects observations and contradictions between them.
#[derive(Default)]
pub struct Audit {
    seen: Mutex<Seen>,
    violations: Mutex<Vec<String>>,
}

#[derive(Default)]
struct Seen {
    /// The leader of a term.
    leaders: HashMap<Term, u64>,
    /// The candidate for which a node voted in a term.
    votes: HashMap<(Term, u64), u64>,
    /// Hash of an entry, by term and index.
    entries: HashMap<(Term, u64), u64>,
    /// The term of the committed entry, by generation and index.
    committed: BTreeMap<(u64, u64), u64>,
    /// Digest of the tree at a generation and index.
    trees: HashMap<(u64, u64), String>,
    /// By generation: each acknowledged write that raised the highest index, with its time.
    acknowledged: HashMap<u64, Vec<(Instant, u64)>>,
    /// Replicas that were destroyed after a configuration left them out, by generation and node.
    destroyed: HashSet<(u64, u64)>,
    /// Nodes whose state a script has made differ.
    excused: HashSet<u64>,
}

impl Audit {
    pub fn violation(&self, what: String) {
        let mut violations = self.violations.lock();
        if violations.len() < 20 {
            violations.push(what);
        }
    }

    pub fn violations(&self) -> Vec<String> {
        self.violations.lock().clone()
    }

    fn once<K: Eq + Hash + Debug, V: PartialEq + Debug + Clone>(
        &self,
        what: &str,
        known: &mut HashMap<K, V>,
        key: K,
        value: V,
    ) {
        match known.get(&key) {
            Some(before) if *before != value => {
                self.violation(format!("{what} at {key:?}: first {before:?}, then {value:?}"));
            }
            Some(_) => {}
            None => drop(known.insert(key, value)),
        }
    }

    /// Checks a request in flight. Returns whether it is the first message of a new leader.
    pub fn question(&self, from: u64, message: &pb::Message) -> bool {
        let generation = message.generation;
        let mut seen = self.seen.lock();
        match &message.body {
            Some(Body::Append(append)) => {
                let Some(vote) = &append.vote else { return false };
                let is_new = !seen.leaders.contains_key(&(generation, vote.term));
                self.once("two leaders in a term", &mut seen.leaders, (generation, vote.term), from);
                self.entries(&mut seen, generation, append);
                is_new
            }
            Some(Body::Vote(request)) => {
                let term = (generation, request.vote.as_ref().map_or(0, |vote| vote.term));
                self.once("two votes in a term", &mut seen.votes, (term, from), from);
                false
            }
            _ => false,
        }
    }

    fn entries(&self, seen: &mut Seen, generation: u64, append: &pb::AppendRequest) {
        let commit = append.leader_commit.unwrap_or_default();
        for entry in &append.entries {
            let Some(id) = entry.log_id else { continue };
            let content = xxhash_rust::xxh3::xxh3_64(&entry.encode_to_vec());
            let key = ((generation, id.term), id.index);
            self.once("an entry changed", &mut seen.entries, key, content);
            if id.index <= commit.index {
                self.commit(seen, generation, id);
            }
        }
        if commit.index > 0 {
            self.commit(seen, generation, commit);
        }
    }

    fn commit(&self, seen: &mut Seen, generation: u64, id: pb::LogId) {
        let before = *seen.committed.entry((generation, id.index)).or_insert(id.term);
        if before != id.term {
            let text = format!("a committed entry changed at {}: term {before}, then {}", id.index, id.term);
            self.violation(text);
        }
    }

    /// Checks the answer of `from` to a request of `to`.
    pub fn answer(&self, from: u64, to: u64, question: &Question, answer: &pb::Message) {
        let refused = matches!(answer.body, Some(Body::Refused(_)));
        if question.generation != answer.generation && !refused {
            self.violation(format!("n{from} took a message of n{to} for a group that was destroyed"));
        }
        let Some(term) = question.vote_in_term else { return };
        if matches!(&answer.body, Some(Body::VoteReply(reply)) if reply.granted) {
            let mut seen = self.seen.lock();
            let generation = question.generation;
            self.once("two votes in a term", &mut seen.votes, ((generation, term), from), to);
            if seen.destroyed.contains(&(generation, from)) {
                self.violation(format!("n{from} was removed and voted for n{to}"));
            }
        }
    }

    /// Records that a client's write was acknowledged at this index.
    pub fn acknowledged(&self, generation: u64, index: u64) {
        let mut seen = self.seen.lock();
        let indexes = seen.acknowledged.entry(generation).or_default();
        if indexes.last().is_none_or(|(_, last)| *last < index) {
            indexes.push((clock::now(), index));
        }
    }

    /// Checks the maximum age that a stale read reported. The read began at `asked` and saw `index`.
    pub fn stale_read(&self, group: &Group, asked: Instant, index: u64, lag_ms: u64) {
        let Some(then) = asked.checked_sub(Duration::from_millis(lag_ms + 1)) else { return };
        let seen = self.seen.lock();
        let indexes = seen.acknowledged.get(&group.generation()).map_or(&[][..], Vec::as_slice);
        let known = indexes[..indexes.partition_point(|(at, _)| *at <= then)].last();
        if let Some((_, known)) = known.filter(|(_, known)| *known > index) {
            let node = group.node_id();
            self.violation(format!(
                "{node} lacks {known}, acknowledged more than {lag_ms} ms ago, at {index}"
            ));
        }
    }

    /// Checks the state of a replica.
    pub fn sample(&self, group: &Group) {
        let generation = group.generation();
        let node = group.node_id().0;
        let status = group.status_now();
        let digest = group.digest();
        let mut seen = self.seen.lock();
        if status.role() == Role::Leader {
            self.once("two leaders in a term", &mut seen.leaders, (generation, status.term), node);
        }
        if let Ok((index, digest, _)) = digest
            && !seen.excused.contains(&node)
        {
            self.once(
                "replicas differ at an index",
                &mut seen.trees,
                (generation, index),
                digest.to_string(),
            );
        }
    }

    /// The state of this node may differ from now on.
    pub fn excuse(&self, node: u64) {
        self.seen.lock().excused.insert(node);
    }

    /// Records that a replica was removed from the group and destroyed (`is_gone`), or may be created again.
    pub fn destroyed(&self, generation: u64, node: u64, is_gone: bool) {
        let mut seen = self.seen.lock();
        if is_gone {
            seen.destroyed.insert((generation, node));
        } else {
            seen.destroyed.remove(&(generation, node));
        }
    }

    /// Whether the node has voted in this term of any generation.
    pub fn has_voted(&self, node: u64, term: u64) -> bool {
        self.seen.lock().votes.keys().any(|((_, at), voter)| (*at, *voter) == (term, node))
    }

    /// Number of terms with a leader.
    pub fn terms(&self) -> usize {
        self.seen.lock().leaders.len()
    }
}

/// The parts of a request that are needed to check its answer.
#[derive(Clone, Copy, Debug)]
pub struct Question {
    generation: u64,
    vote_in_term: Option<u64>,
}

impl Question {
    pub fn of(message: &pb::Message) -> Question {
        let vote_in_term = match &message.body {
            Some(Body::Vote(request)) => request.vote.as_ref().map(|vote| vote.term),
            _ => None,
        };
        Question { generation: message.generation, vote_in_term }
    }
}
