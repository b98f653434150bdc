//! Checks the safety properties of Raft in every message between replicas.

use crate::machine::disk::Disk;
use crate::time::{self, Ms};
use crate::trace::{self, Detail, conditions, reach, require};
use dtkv_client::packed::{self, Op, scope::Scope};
use dtkv_node_base::disk_format::{Family, log_key, record_body};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, entry::Payload};
use dtkv_node_net::transport::{Inbound, NodeAddress, ReplySender, SnapshotSink};
use futures::future::BoxFuture;
use prost::Message;
use rustc_hash::FxHashMap;
use std::cell::RefCell;
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A group and its generation.
pub(super) type Incarnation = (u32, u64);

/// An entry with a joint configuration.
pub(super) struct VoterChange {
    pub incarnation: Incarnation,
    pub id: pb::LogId,
    pub old: Vec<u64>,
    pub new: Vec<u64>,
}

#[derive(Default)]
struct Seen {
    /// The leader of each term.
    leaders: FxHashMap<(Incarnation, u64), u64>,
    /// The candidate that got the vote, by term and voter.
    votes: FxHashMap<(Incarnation, u64, u64), u64>,
    /// The hash of each entry, by term and index.
    entries: FxHashMap<(Incarnation, u64, u64), u64>,
    /// The last term in which an entry was sent, by index.
    sent: FxHashMap<(Incarnation, u64), u64>,
    /// The term of the committed entry, by index.
    committed: FxHashMap<(Incarnation, u64), u64>,
    /// By follower: the highest committed index that it has acknowledged.
    acknowledged: FxHashMap<(Incarnation, u64), u64>,
    /// By follower: the term of the last leader that it accepted, and the end of that leader's lease.
    leases: FxHashMap<(Incarnation, u64), (u64, Ms)>,
    /// The changes that [`take_voter_changes`] has not returned yet.
    voter_changes: Vec<VoterChange>,
}

thread_local! {
    static SEEN: RefCell<Seen> = RefCell::default();
}

/// Requires that a key always has the same value. Returns whether it is new.
pub(super) fn always<K: Copy + Eq + Hash + Debug, V: PartialEq + Debug>(
    rule: &str,
    known: &mut FxHashMap<K, V>,
    key: K,
    value: V,
) -> bool {
    let Some(first) = known.get(&key) else { return known.insert(key, value).is_none() };
    require!(*first == value, rule, "{key:?}: first {first:?}, then {value:?}");
    false
}

pub(super) fn record_leader(incarnation: Incarnation, term: u64, node: u64) {
    if SEEN
        .with_borrow_mut(|seen| always("a term has one leader", &mut seen.leaders, (incarnation, term), node))
    {
        trace::event(&format!("n{node} leads g{} in term {term}", incarnation.0));
        trace::reach_on(node as trace::ProcessId, reach::LEADER_ELECTED);
    }
}

/// The changes that were first sent since the last call.
pub(super) fn take_voter_changes() -> Vec<VoterChange> {
    SEEN.with_borrow_mut(|seen| std::mem::take(&mut seen.voter_changes))
}

fn record_vote(incarnation: Incarnation, term: u64, voter: u64, candidate: u64) {
    SEEN.with_borrow_mut(|seen| {
        always("a node has one vote in a term", &mut seen.votes, (incarnation, term, voter), candidate)
    });
}

/// The first operations of an entry.
fn describe(commands: &pb::Commands) -> String {
    let describe = |op: Op<'_>| match Scope::read(&op) {
        Some(Scope { client_id, sequence, acknowledged_below, is_retry, .. }) => {
            let client = xxh3_64(&client_id) as u16;
            let retry = if is_retry { " again" } else { "" };
            format!("client {client:04x} frame {sequence}{retry}, done below {acknowledged_below}:")
        }
        None => format!("{:?} {}", op.kind, op.key.escape_ascii()),
    };
    let ops: Vec<String> = packed::ops(&commands.ops).map_while(Result::ok).take(8).map(describe).collect();
    format!("clock {}, {}", time::show(commands.clock_ms), ops.join(" "))
}

/// Prints a message from that node, or the answer to it.
fn show(node: NodeId, message: &pb::Message) {
    if !trace::shows(Detail::Messages) {
        return;
    }
    let id = |id: Option<pb::LogId>| {
        id.map_or("none".to_owned(), |id| format!("{} of term {}", id.index, id.term))
    };
    let text = match &message.body {
        Some(Body::Append(it)) => {
            let count = it.entries.len();
            let previous = id(it.prev_log_id);
            let commit = id(it.leader_commit);
            format!("{count} entries after {previous}, committed {commit}")
        }
        Some(Body::AppendReply(it)) => format!("{:?} {}", it.kind(), id(it.log_id)),
        Some(body) => format!("{body:?}"),
        None => String::new(),
    };
    trace::print(
        Detail::Messages,
        format_args!("g{} call {} of {node}: {text}", message.group_id, message.call),
    );
}

fn record_entries(seen: &mut Seen, incarnation: Incarnation, append: &pb::AppendRequest) {
    let commit = append.leader_commit.unwrap_or_default();
    for entry in &append.entries {
        let id = entry.log_id.unwrap_or_default();
        let hash = match &entry.payload {
            Some(Payload::Commands(commands)) => {
                xxh3_64_with_seed(&commands.ops, commands.clock_ms ^ commands.time_ms)
            }
            other => xxh3_64(format!("{other:?}").as_bytes()),
        };
        let is_new =
            always("entries never change", &mut seen.entries, (incarnation, id.term, id.index), hash);
        if let Some(Payload::Commands(commands)) = &entry.payload
            && is_new
            && trace::shows(Detail::All)
        {
            trace::print(
                Detail::All,
                format_args!("g{} entry {}: {}", incarnation.0, id.index, describe(commands)),
            );
        }
        if let Some(Payload::Membership(members)) = &entry.payload
            && is_new
            && let [.., old, new] = &members.configs[..]
        {
            trace::reach(reach::MEMBERS_CHANGING);
            seen.voter_changes.push(VoterChange {
                incarnation,
                id,
                old: old.nodes.clone(),
                new: new.nodes.clone(),
            });
        }
        if is_new && seen.sent.insert((incarnation, id.index), id.term).is_some() {
            trace::reach(reach::ENTRY_REPLACED);
        }
    }
    let ids = append.entries.iter().filter_map(|entry| entry.log_id).chain([commit]);
    for id in ids.filter(|id| (1..=commit.index).contains(&id.index)) {
        always("committed entries never change", &mut seen.committed, (incarnation, id.index), id.term);
    }
}

/// Whether the log has this entry, but a crash could lose it.
pub(super) fn is_unsynced(disk: &Disk, group: GroupId, id: pb::LogId) -> bool {
    let unsynced = disk.unsynced_value(Family::Log, &log_key(group, id.index));
    unsynced.and_then(|entry| pb::Entry::decode(record_body(&entry).ok()?).ok()?.log_id) == Some(id)
}

/// Checks that a voter supports no candidate that lacks committed entries which the voter has acknowledged. This must
/// hold even after the voter's disk was rolled back, or its replica was created again.
fn check_candidate(incarnation: Incarnation, voter: u64, acknowledged: u64, last_index: u64) {
    require!(
        last_index >= acknowledged,
        "voters remember what they have acknowledged",
        "g{}: n{voter} has acknowledged the committed index {acknowledged}, and supports a log that ends at {last_index}",
        incarnation.0
    );
}

/// Wraps the inbound handler of a node, to check each Raft message and its reply.
pub(crate) fn tap(node: Arc<dyn Inbound>, disk: Arc<Disk>) -> Arc<dyn Inbound> {
    Arc::new(Tapped(node, disk))
}

struct Tapped(Arc<dyn Inbound>, Arc<Disk>);

impl Inbound for Tapped {
    fn message(&self, from: NodeId, message: pb::Message, mut reply: ReplySender) {
        let incarnation = (message.group_id, message.generation);
        let me = trace::running() as u64;
        require!(
            trace::running() <= trace::NODES_MAX,
            "a clone gets no message",
            "{from} has sent {message:?}"
        );
        let mut lease = None;
        let mut is_transfer = false;
        // For an append: the leader's commit index. For a vote: the end of the candidate's log.
        let index = match &message.body {
            Some(Body::Append(append)) => append.leader_commit.unwrap_or_default().index,
            Some(Body::Vote(request) | Body::PreVote(request)) => {
                request.last_log_id.unwrap_or_default().index
            }
            _ => 0,
        };
        let vote_in = match &message.body {
            Some(Body::Append(append)) => {
                record_leader(incarnation, append.vote.unwrap_or_default().term, from.0);
                lease = Some((append.vote.unwrap_or_default().term, time::now() + Ms::from(append.lease_ms)));
                SEEN.with_borrow_mut(|seen| record_entries(seen, incarnation, append));
                super::waste::record_entries(incarnation, from.0 as trace::ProcessId, append);
                None
            }
            Some(Body::Vote(request)) => {
                is_transfer = request.leader_transfer;
                request.vote.map(|vote| vote.term)
            }
            Some(Body::Transfer(_)) => {
                trace::reach(reach::LEADERSHIP_OFFERED);
                None
            }
            Some(Body::PreVote(_)) => None,
            _ => return self.0.message(from, message, reply),
        };
        show(from, &message);
        vote_in.inspect(|term| record_vote(incarnation, *term, from.0, from.0));
        // Read this when the request arrives: the reply to later entries may overtake a vote that waits for the disk.
        let acknowledged =
            SEEN.with_borrow(|seen| seen.acknowledged.get(&(incarnation, me)).copied().unwrap_or(0));
        let sender = reply.clone();
        let disk = self.1.clone();
        reply = reply.tapped(move |answer| {
            show(from, &answer);
            let is_refused = matches!(answer.body, Some(Body::Refused(_)));
            require!(
                is_refused || answer.generation == incarnation.1,
                "a destroyed group never returns",
                "{answer:?}"
            );
            if let Some(Body::VoteReply(pb::VoteReply { granted: true, .. })) = &answer.body {
                check_candidate(incarnation, me, acknowledged, index);
            }
            if let (Some(term), Some(Body::VoteReply(pb::VoteReply { granted: true, .. }))) =
                (vote_in, &answer.body)
            {
                record_vote(incarnation, term, me, from.0);
                trace::reach(reach::VOTE_GRANTED);
                if disk.sync_delay() > 0 {
                    trace::count(conditions::VOTE_ON_SLOW_DISK);
                }
                let held = SEEN.with_borrow(|seen| seen.leases.get(&(incarnation, me)).copied());
                let held = held.filter(|(of, until)| *of < term && *until > time::now() && !is_transfer);
                require!(
                    held.is_none(),
                    "votes respect leases",
                    "g{}: n{me} has promised the term and time {held:?}",
                    incarnation.0
                );
            }
            if let Some(Body::AppendReply(pb::AppendReply { log_id: Some(id), .. })) = &answer.body {
                let is_durable = !is_unsynced(&disk, GroupId(incarnation.0), *id);
                require!(
                    is_durable,
                    "entries are durable when they are acknowledged",
                    "g{}: {id:?}",
                    incarnation.0
                );
                SEEN.with_borrow_mut(|seen| {
                    seen.leases.extend(lease.map(|lease| ((incarnation, me), lease)));
                    let acknowledged = seen.acknowledged.entry((incarnation, me)).or_default();
                    *acknowledged = index.min(id.index).max(*acknowledged);
                });
            }
            sender.send(answer);
        });
        self.0.message(from, message, reply);
    }

    fn snapshot(
        &self,
        from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        self.0.snapshot(from, header)
    }

    fn peer_lost(&self, peer: NodeId) {
        self.0.peer_lost(peer);
    }

    fn address_changed(&self, node: NodeAddress) {
        self.0.address_changed(node);
    }
}
