//! Coalesced heartbeats: one *roll call* between two nodes stands in for the heartbeats of all groups that they share.
//!
//! Several times a second, a node asks every node that has a group in common with it: do you still lead these groups? A
//! node that is silent for too long, or that refuses connections, is lost, and the groups that it led elect new
//! leaders. So does a group that the node no longer leads, because it has restarted, handed over or resigned, or its
//! replica has stopped.
//!
//! The answer also names the groups in which the asker gets no entries, and those with a backlog. The request in turn
//! shows a leader which members do not follow it.

use crate::group::leader::election::ASK_TIMEOUT;
use crate::group::leader::peer_liveness::{NoEntries, PeerView};
use crate::store::{Inner, Store};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::supervisor::Task;
use dtkv_node_net::transport::{Feature, ReplySender};
use parking_lot::MutexGuard;
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

/// How often nodes watch each other.
#[derive(Clone, Copy, Debug)]
pub struct RollCallOptions {
    /// Time between two roll calls to a node.
    pub interval: Duration,
    /// A node that is silent for this long is lost.
    pub silence_max: Duration,
}

/// How often the nodes that are no longer members or leaders of any group here are forgotten.
const FORGET_EVERY: Duration = Duration::from_secs(60);

/// A cache of the roles of this node's replicas, valid until the count of role changes moves. Reading thousands of
/// replicas several times a second would cost more than everything else in an idle node.
#[derive(Debug, Default)]
pub(super) struct Roles {
    changes: Option<u64>,
    read_at: Option<Instant>,
    /// The groups that this node leads, with their terms, their members and whether these vote.
    led: FxHashMap<GroupId, (u64, BTreeMap<NodeId, bool>)>,
    /// For each node that leads groups followed here, the roll call to send to it.
    followed: BTreeMap<NodeId, pb::RollCall>,
    /// The nodes whose roll calls have been compared with `led`.
    compared: BTreeSet<NodeId>,
    /// Whether a replica was damaged or unloaded when the roles were read.
    pub is_any_damaged: bool,
}

impl Roles {
    /// Number of groups that this node leads.
    pub(super) fn led_count(&self) -> u32 {
        self.led.len() as u32
    }

    /// The groups that this node leads.
    pub(super) fn led_groups(&self) -> Vec<GroupId> {
        self.led.keys().copied().collect()
    }

    /// The groups that this node leads, and in which the asker is a member that does not follow it. Only the first roll
    /// call of each node is checked, until the cache is rebuilt.
    fn not_followed(&mut self, asker: NodeId, roll: &pb::RollCall) -> Vec<GroupId> {
        if !self.compared.insert(asker) {
            return Vec::new();
        }
        let followed: FxHashSet<(u32, u64)> =
            roll.groups.iter().copied().zip(roll.terms.iter().copied()).collect();
        let shared = self.led.iter().filter(|(_, (_, members))| members.contains_key(&asker));
        shared.filter(|(id, (term, _))| !followed.contains(&(id.0, *term))).map(|(id, _)| *id).collect()
    }
}

/// Roles are read again after this time at the latest.
const ROLES_KEPT: Duration = Duration::from_secs(5);

/// Sends roll calls and checks the leaders' progress until the store is dropped.
pub(super) async fn run(store: Weak<Inner>, task: Task) {
    let Some(options) = store.upgrade().map(|inner| inner.options.roll_call) else { return };
    let mut interval = tokio::time::interval(options.interval);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = dtkv_node_base::clock::now();
    let mut forgotten = dtkv_node_base::clock::now();
    let mut resumed = before;
    loop {
        interval.tick().await;
        let Some(inner) = store.upgrade() else { return };
        let store = Store(inner);
        if before.elapsed() > options.interval * 3 {
            // This process was paused, so the silence of the others says nothing about them.
            store.0.peers.reset_silence_timers();
            resumed = dtkv_node_base::clock::now();
        }
        before = dtkv_node_base::clock::now();
        if forgotten.elapsed() > FORGET_EVERY {
            forgotten = before;
            store.forget_non_members();
        }
        store.call_roll(options.silence_max);
        for node in store.0.peers.find_lost(options.silence_max) {
            store.lose_node(node);
        }
        store.review_leaders(resumed);
        task.succeeded();
    }
}

impl Store {
    /// The roles of the replicas on this node.
    pub(super) fn roles(&self) -> MutexGuard<'_, Roles> {
        let mut roles = self.0.roles.lock();
        // Read first, so that a later change is noticed next time.
        let changes = self.0.peers.role_changes();
        if roles.changes == Some(changes) && roles.read_at.is_some_and(|at| at.elapsed() < ROLES_KEPT) {
            return roles;
        }
        *roles =
            Roles { changes: Some(changes), read_at: Some(dtkv_node_base::clock::now()), ..Roles::default() };
        for group in self.0.groups.read().values() {
            roles.is_any_damaged |= group.is_damaged();
            if let Some((leader, term)) = group.follows() {
                let roll = roles.followed.entry(leader).or_default();
                roll.groups.push(group.id().0);
                roll.terms.push(term);
            } else if let Some(term) = group.leads() {
                roles.led.insert(group.id(), (term, group.member_roles()));
            }
        }
        roles
    }

    fn call_roll(&self, timeout: Duration) {
        let (takes_leaders, candidacy) = self.candidacy();
        let disk_hangs = self.is_disk_late();
        let rolls: Vec<(NodeId, pb::RollCall)> = {
            let roles = self.roles();
            let roll_of = |node| pb::RollCall {
                leads: roles.led_count(),
                takes_leaders,
                candidacy: Some(candidacy.clone()),
                disk_hangs,
                ..roles.followed.get(&node).cloned().unwrap_or_default()
            };
            self.0.peers.watched().into_iter().map(|node| (node, roll_of(node))).collect()
        };
        for (node, roll) in rolls {
            tokio::spawn(self.clone().call_peer(node, roll, timeout));
        }
    }

    async fn call_peer(self, node: NodeId, roll: pb::RollCall, timeout: Duration) {
        let message = pb::Message { body: Some(Body::RollCall(roll.clone())), ..pb::Message::default() };
        let sent = dtkv_node_base::clock::now();
        let answer = self.0.transport.call_within(timeout, node, pb::Lane::Control, message).await;
        let is_earlier = !self.0.transport.supports(node, Feature::RollCalls);
        if is_earlier && self.0.transport.last_contact(node).is_some_and(|silence| silence < timeout / 2) {
            self.hear_answer(node);
        }
        let Ok(pb::Message { body: Some(Body::RollCallReply(reply)), .. }) = answer else { return };
        self.hear_answer(node);
        // A new connection takes two round trips.
        let quick_max = ASK_TIMEOUT.min(self.0.transport.options().connect_timeout / 2);
        self.0.peers.record_lateness(node, sent.elapsed() > quick_max);
        let starved = reply.starved.iter().map(|id| (GroupId(*id), NoEntries::Starved));
        let left_out = reply.left_out.iter().map(|id| (GroupId(*id), NoEntries::LeftOut));
        let is_cut_off =
            reply.asker_is_mute || reply.cannot_forward || reply.slow.contains(&self.node_id().0);
        let better = reply.reached.iter().filter(|other| reply.asker_is_mute || !reply.slow.contains(other));
        let view = PeerView {
            no_entries: starved.chain(left_out).collect(),
            reached: reply.reached.iter().copied().map(NodeId).collect(),
            finds_us_mute: reply.asker_is_mute,
            reaches_instead: is_cut_off.then(|| better.copied().map(NodeId).collect()),
        };
        self.0.peers.record_view(node, view);
        for backlog in reply.backlogs {
            if let Ok(group) = self.group(GroupId(backlog.group_id)) {
                group.record_backlog(Duration::from_millis(backlog.wait_ms));
            }
        }
        let not_led: BTreeSet<u32> = reply.not_led.into_iter().collect();
        for (id, term) in roll.groups.into_iter().zip(roll.terms) {
            if not_led.contains(&id)
                && let Ok(group) = self.group(GroupId(id))
                && group.follows() == Some((node, term))
            {
                group.lose_leader(node);
            }
        }
    }

    /// Answers the roll call of another node.
    pub(super) fn answer_roll_call(&self, from: NodeId, roll: &pb::RollCall, call: u64, reply: &ReplySender) {
        self.0.peers.record_candidacy(from, roll, self.0.options.roll_call.silence_max);
        self.0.peers.record_disk_state(from, roll.disk_hangs);
        let body = Some(Body::RollCallReply(self.reply_to(from, roll)));
        reply.send(pb::Message { call, body, ..pb::Message::default() });
        let not_followed = self.roles().not_followed(from, roll);
        for group in not_followed.into_iter().filter_map(|id| self.group(id).ok()) {
            if !planted::has(Mistake::ReplacedLeaderSleeps) {
                group.force_heartbeat(from);
            }
        }
    }

    fn reply_to(&self, from: NodeId, roll: &pb::RollCall) -> pb::RollCallReply {
        let asker_is_mute = self.0.peers.is_mute(from);
        let cannot_forward = self.0.transport.is_forwarding_jammed(from);
        let reached: Vec<u64> = self.0.peers.reached().into_iter().map(|node| node.0).collect();
        let is_slow = |node| self.0.peers.is_slow(node) || self.0.transport.is_forwarding_jammed(node);
        let slow = reached.iter().copied().filter(|node| is_slow(NodeId(*node))).collect();
        let roles = self.roles();
        let reviews = self.0.progress.lock();
        let mut reply =
            pb::RollCallReply { reached, slow, asker_is_mute, cannot_forward, ..Default::default() };
        for (id, asked_term) in roll.groups.iter().zip(&roll.terms) {
            let no_entries = match roles.led.get(&GroupId(*id)).filter(|(term, _)| term == asked_term) {
                Some((_, members)) => match members.get(&from) {
                    Some(_) if !asker_is_mute => reviews.no_entries.get(&(from, GroupId(*id))).copied(),
                    Some(true) => Some(NoEntries::Starved),
                    Some(false) | None => Some(NoEntries::LeftOut),
                },
                None if planted::has(Mistake::EveryLeaderConfirmed) => None,
                None => {
                    reply.not_led.push(*id);
                    None
                }
            };
            match no_entries {
                Some(NoEntries::Starved) => reply.starved.push(*id),
                Some(NoEntries::LeftOut) => reply.left_out.push(*id),
                None => {}
            }
            if let Some(wait) = reviews.backlogs.get(&GroupId(*id)) {
                reply.backlogs.push(pb::Backlog { group_id: *id, wait_ms: wait.as_millis() as u64 });
            }
        }
        reply
    }

    /// Records that a call of the node has arrived.
    pub(super) fn hear_call(&self, node: NodeId) {
        if self.0.peers.record_call(node) {
            self.on_node_returned(node);
        }
    }

    fn hear_answer(&self, node: NodeId) {
        if self.0.peers.record_answer(node) {
            self.on_node_returned(node);
        }
    }

    fn on_node_returned(&self, node: NodeId) {
        tracing::info!(%node, "the node is back");
        self.0.groups.read().values().for_each(|group| group.node_returned(node));
    }

    /// Handles a node that cannot be reached, or has not answered for too long.
    pub(super) fn lose_node(&self, node: NodeId) {
        if self.0.peers.mark_lost(node) {
            tracing::warn!(%node, "the node is lost; the groups that it leads look for new leaders");
            for group in self.0.groups.read().values() {
                group.contain("leader-loss", || group.lose_leader(node));
            }
        }
    }

    fn forget_non_members(&self) {
        let mut members: BTreeSet<NodeId> = self.roles().followed.keys().copied().collect();
        self.0.groups.read().values().for_each(|group| members.extend(group.member_nodes()));
        self.0.peers.retain(|node| members.contains(&node));
    }
}
