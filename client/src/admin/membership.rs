//! Drives one membership change: reads the leader's status, asks the planner for the next step, and sends that step with
//! the index of the configuration, as a compare-and-set. So a driver can continue an interrupted change, and run beside
//! another driver.

use super::planner_input::{is_member, may_destroy};
use super::{Admin, POLL_INTERVAL};
use crate::error::Error;
use crate::retry;
use crate::v1::failure::Reason;
use crate::v1::{GroupStatus, NodeAddress};
use dtkv_planner::membership::{Abort, Progress, next_step, successor};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub use dtkv_planner::membership::{Goal, Learner, Next, Wait, is_heard, is_same_generation};

/// A change takes a few stages. After this many it fails, because other drivers or elections keep undoing its steps.
const STAGES_MAX: u32 = 50;
/// How long a failed step is repeated. A node may learn of a new peer or configuration a moment later than the leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long steps may succeed without changing the configuration or the leader.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(60);
/// A leader that has been removed needs a moment to step down.
const DESTROY_TIMEOUT: Duration = Duration::from_secs(10);
/// A stalled node gets only this long to destroy its replica. Otherwise the next rebalance destroys it.
const STALLED_DESTROY_TIMEOUT: Duration = Duration::from_millis(500);

/// How a change has ended.
#[derive(Debug)]
pub enum Outcome {
    /// The group has the members of the goal.
    Reached,
    /// Another driver has changed the voters, so the goal needs a new plan.
    Outdated,
    /// The new replica has not become a voter.
    LearnerFailed(LearnerFailure),
}

/// Why a learner was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The learner's node has refused to create the replica.
    Refused,
    /// The replica does not fit into the memory of its node.
    CannotLoad,
    /// The replica has stopped making progress, or has taken too long.
    Stalled,
    /// The learner's node does not answer, or its disk hangs.
    NodeStalled,
}

/// A learner that was given up.
#[derive(Debug)]
pub struct LearnerFailure {
    /// The node of the learner.
    pub node: u64,
    /// The kind of the failure.
    pub fault: Fault,
    /// The error to report.
    pub error: Error,
    /// Why the learner or its replica may still exist.
    pub removal_error: Option<Error>,
}

impl LearnerFailure {
    /// The failure, and what has become of the learner.
    pub fn into_error(self) -> Error {
        let reason = self.error.reason();
        let cause = self.error.message();
        match self.removal_error {
            Some(removal) => Error::outcome_unknown(reason, format!("{cause}; {}", removal.message())),
            None => self.error,
        }
    }
}

type Observer = Box<dyn FnMut(Goal, &GroupStatus, &Next) -> Result<(), Error> + Send + Sync>;

/// Changes the members of one group.
pub struct Driver {
    admin: Admin,
    group_id: u32,
    generation: Option<u64>,
    catch_up_timeout: Option<Duration>,
    observer: Option<Observer>,
    has_added_learner: bool,
}

/// A period in which the steps of a change have had no visible effect.
#[derive(Default)]
struct Stage {
    id: Option<StageId>,
    polls: u32,
    /// The time spent in this stage, excluding a learner's copy, which has no deadline.
    waited: Duration,
    /// The failure of the last step. A lost compare-and-set ends the stage, and so is forgotten.
    failure: Option<Error>,
}

/// What a step can change.
#[derive(Clone, Copy, PartialEq)]
struct StageId {
    term: u64,
    config_index: u64,
    /// Creating a learner's replica again does not change the configuration.
    is_learner_missing: bool,
}

impl Driver {
    /// The driver stops if the group has another generation than this one, or than the first that it sees.
    pub fn new(admin: &Admin, group_id: u32, generation: Option<u64>) -> Driver {
        Driver {
            admin: admin.clone(),
            group_id,
            generation,
            catch_up_timeout: None,
            observer: None,
            has_added_learner: false,
        }
    }

    /// Gives up a learner after this time, even if it makes progress.
    #[must_use]
    pub fn with_catch_up_timeout(mut self, timeout: Duration) -> Driver {
        self.catch_up_timeout = Some(timeout);
        self
    }

    /// Calls `observer` before each step, with the leader's status. Its error stops the change.
    #[must_use]
    pub fn with_observer(
        mut self,
        observer: impl FnMut(Goal, &GroupStatus, &Next) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Driver {
        self.observer = Some(Box::new(observer));
        self
    }

    /// Takes the group to a goal. `new` is the address of the node that the goal adds. A learner that fails is removed
    /// again. The replica of a removed member stays until [`Driver::destroy_removed`].
    ///
    /// # Errors
    /// `Timeout` if the group cannot take the next step, `Precondition` if its replicas differ or it has been replaced.
    pub async fn reach(&mut self, goal: Goal, new: Option<&NodeAddress>) -> Result<Outcome, Error> {
        let Some(node) = goal.add else { return Box::pin(self.advance(goal, None)).await };
        self.has_added_learner = false;
        let watched = self.admin.node(node);
        let outcome = match watched.unless_stalled(Box::pin(self.advance(goal, new))).await {
            Ok(outcome) => outcome?,
            Err(error) => learner_failed(node, Fault::NodeStalled, error),
        };
        match outcome {
            Outcome::LearnerFailed(failure) => Box::pin(self.give_up(failure)).await,
            Outcome::Outdated if self.has_added_learner => {
                Box::pin(self.advance(Goal::remove_learner(node), None)).await?;
                Box::pin(self.destroy_removed(node)).await?;
                Ok(Outcome::Outdated)
            }
            outcome => Ok(outcome),
        }
    }

    /// Adds these nodes one after the other, but never takes the group above this number of voters. Without nodes, it
    /// only completes a joint configuration.
    pub(super) async fn add_voters(
        &mut self,
        nodes: &[NodeAddress],
        voters: usize,
    ) -> Result<Outcome, Error> {
        if nodes.is_empty() {
            return self.reach(Goal::default(), None).await;
        }
        for node in nodes {
            let goal = Goal { add: Some(node.node_id), remove: None, voters };
            match self.reach(goal, Some(node)).await? {
                Outcome::Reached => {}
                outcome => return Ok(outcome),
            }
        }
        Ok(Outcome::Reached)
    }

    /// Destroys the replica on a node, unless that node is a member.
    ///
    /// # Errors
    /// `Precondition` if the replica is of another generation, and so may be the last copy of another group.
    pub async fn destroy_removed(&mut self, node: u64) -> Result<(), Error> {
        let deadline = Instant::now() + DESTROY_TIMEOUT.min(self.admin.change_timeout);
        loop {
            let Some(generation) = self.generation_on(node).await.map_err(|error| remains(node, &error))?
            else {
                return Ok(());
            };
            let leader = self.leader().await?;
            if is_member(&leader, node) {
                return Ok(());
            }
            if !may_destroy(&leader, generation) {
                return Err(refused(format!("n{node} keeps its replica, which is of another generation")));
            }
            let destroyed = if leader.confirmed && leader.config_committed {
                self.admin.node(node).destroy_replica(self.group_id, leader.config_index).await
            } else {
                Err(refused("its removal is not committed yet".into()))
            };
            match destroyed {
                Ok(_) => return Ok(()),
                Err(error) if error.reason() == Reason::Precondition && Instant::now() < deadline => {}
                Err(error) => return Err(remains(node, &error)),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The status of the leader, confirmed by a quorum.
    async fn leader(&mut self) -> Result<GroupStatus, Error> {
        let leader = self.admin.group_status(self.group_id, true).await?;
        let expected = *self.generation.get_or_insert(leader.generation);
        if is_same_generation(expected, leader.generation) {
            return Ok(leader);
        }
        Err(refused(format!(
            "the change was planned for generation {expected} of g{}, but generation {} answers; see dtkv status",
            self.group_id, leader.generation
        )))
    }

    async fn advance(&mut self, goal: Goal, new: Option<&NodeAddress>) -> Result<Outcome, Error> {
        let began = Instant::now();
        let mut progress = Progress::new(0);
        let mut stage = Stage::default();
        let mut stages = 0;
        while stages < STAGES_MAX {
            let polled = Instant::now();
            let leader = self.leader().await?;
            let learner = self.observe_learner(goal, &leader, &mut progress, began).await;
            let id = Some(StageId {
                term: leader.term,
                config_index: leader.config_index,
                is_learner_missing: learner == Learner::Missing,
            });
            if stage.id != id {
                stage = Stage { id, ..Stage::default() };
                stages += 1;
            }
            let next = next_step(goal, &leader, learner, successor(&leader));
            if let Some(observer) = &mut self.observer {
                observer(goal, &leader, &next)?;
            }
            let is_copying = matches!(next, Next::Wait(Wait::CatchUp { .. }));
            let node = goal.add.unwrap_or_default();
            match next {
                Next::Done => return Ok(Outcome::Reached),
                Next::Abort(abort) => return self.aborted(abort, node),
                Next::Wait(wait) => {
                    if let Some(outcome) = self.check_wait(wait, node, &stage, began)? {
                        return Ok(outcome);
                    }
                }
                step => match stage.final_failure(self.group_id) {
                    Some(error) if is_refusal(&step, &error) => {
                        return Ok(learner_failed(node, Fault::Refused, error));
                    }
                    Some(error) => return Err(error),
                    None => stage.failure = self.send(step, &leader, new).await.err(),
                },
            }
            stage.polls = stage.polls.saturating_add(1);
            sleep(retry::delay(stage.polls).min(POLL_INTERVAL)).await;
            if !is_copying {
                stage.waited += polled.elapsed();
            }
        }
        Err(timed_out(format!(
            "g{} keeps changing; another command or an operator may be changing it",
            self.group_id
        )))
    }

    async fn observe_learner(
        &self,
        goal: Goal,
        leader: &GroupStatus,
        progress: &mut Progress,
        began: Instant,
    ) -> Learner {
        let now = || began.elapsed().as_millis() as u64;
        let Some(node) = goal.add.filter(|node| leader.learners.contains(node)) else {
            *progress = Progress::new(now());
            return Learner::Loading;
        };
        let own = self.admin.node(node).group_status(self.group_id, false).await.ok();
        let learner = progress.observe(now(), leader, node, own.as_ref());
        let may_be_missing = own.is_none() && learner == Learner::Loading;
        if may_be_missing && matches!(self.generation_on(node).await, Ok(None)) {
            return Learner::Missing;
        }
        if learner != Learner::Loaded {
            return learner;
        }
        match self.admin.node(node).identity().await {
            Ok(it) => progress.check_reserve(now(), learner, it.memory_low || it.disk_low),
            Err(_) => Learner::Loading,
        }
    }

    async fn send(
        &mut self,
        step: Next,
        leader: &GroupStatus,
        new: Option<&NodeAddress>,
    ) -> Result<(), Error> {
        let id = self.group_id;
        let index = leader.config_index;
        match step {
            Next::AddLearner { node } => {
                let address = new.ok_or_else(|| refused(format!("the address of n{node} is unknown")))?;
                self.has_added_learner = true;
                self.admin.add_learner(id, address.clone(), Some(index), false).await.map(drop)
            }
            Next::TransferLeader { to } => self.transfer_leader(to).await,
            Next::ChangeMembership { voters, learners } => {
                self.admin.change_membership(id, index, voters, learners).await.map(drop)
            }
            Next::Wait(_) | Next::Done | Next::Abort(_) => Ok(()),
        }
    }

    /// Transfers leadership to `to`, or lets the leader choose another voter if that one cannot take over. The fallback
    /// is needed because the leader's status does not show which voters are unloaded or evict their leaders.
    async fn transfer_leader(&self, to: u64) -> Result<(), Error> {
        let admin = self.admin.clone().with_pin(Duration::ZERO);
        match admin.transfer_leader(self.group_id, Some(to)).await {
            Err(error) if error.reason() == Reason::Precondition => {
                admin.transfer_leader(self.group_id, None).await.map(drop)
            }
            outcome => outcome.map(drop),
        }
    }

    /// Ends a wait that has lasted too long. [`Progress`] ends the wait for a learner that makes no progress.
    fn check_wait(
        &self,
        wait: Wait,
        learner: u64,
        stage: &Stage,
        began: Instant,
    ) -> Result<Option<Outcome>, Error> {
        let id = self.group_id;
        let waited = stage.waited.as_secs();
        let message = match wait {
            Wait::CatchUp { .. } => {
                let expired = self.catch_up_timeout.filter(|timeout| began.elapsed() > *timeout);
                return Ok(expired.map(|timeout| {
                    let message = format!("n{learner} has not caught up after {} s", timeout.as_secs());
                    learner_failed(learner, Fault::Stalled, timed_out(message))
                }));
            }
            _ if stage.waited <= self.admin.change_timeout => return Ok(None),
            Wait::Commit => format!(
                "the configuration of group {id} is not committed after {waited} s; check that a majority of its \
                 voters is running"
            ),
            Wait::Successor => format!(
                "no other voter of group {id} could take over from its leader for {waited} s; check that they are running"
            ),
            Wait::Voter { node } => format!(
                "the leader of group {id} has not heard from n{node} for {waited} s, and needs it for this change; bring \
                 that node back, or remove it first"
            ),
        };
        Err(timed_out(message))
    }

    fn aborted(&self, abort: Abort, node: u64) -> Result<Outcome, Error> {
        let id = self.group_id;
        match abort {
            Abort::Outdated => Ok(Outcome::Outdated),
            Abort::Disputed => Err(refused(format!(
                "the replicas of group {id} differ, and a move could destroy the right one; choose a state with dtkv \
                 group repair first"
            ))),
            Abort::CannotLoad => {
                let message = format!(
                    "the new replica does not fit on n{node}; give it more memory or disk space, as dtkv status shows, or add a larger node"
                );
                Ok(learner_failed(node, Fault::CannotLoad, refused(message)))
            }
            Abort::Stalled => {
                let message =
                    format!("the new replica on n{node} made no progress for a minute; see its log");
                Ok(learner_failed(node, Fault::Stalled, timed_out(message)))
            }
        }
    }

    /// Removes a learner that has failed, and destroys its replica.
    async fn give_up(&mut self, failure: LearnerFailure) -> Result<Outcome, Error> {
        let node = failure.node;
        let removed = match Box::pin(self.advance(Goal::remove_learner(node), None)).await {
            Ok(Outcome::Reached) if failure.fault == Fault::NodeStalled => {
                let destroyed =
                    tokio::time::timeout(STALLED_DESTROY_TIMEOUT, self.destroy_removed(node)).await;
                destroyed.unwrap_or_else(|_| Err(remains(node, &timed_out("it has stalled".into()))))
            }
            Ok(Outcome::Reached) => self.destroy_removed(node).await,
            // The node has become a voter before it stalled.
            Ok(_) => return Err(failure.error),
            Err(error) => Err(error.context(format!("n{node} may still be a learner"))),
        };
        Ok(Outcome::LearnerFailed(LearnerFailure { removal_error: removed.err(), ..failure }))
    }

    /// The generation of a node's replica, or `None` if the node has no replica.
    pub(super) async fn generation_on(&self, node: u64) -> Result<Option<u64>, Error> {
        let id = self.group_id;
        let node = self.admin.node(node).with_shards();
        match node.group_status(id, false).await {
            Ok(status) if status.generation != 0 => return Ok(Some(status.generation)),
            Err(error) if error.reason() == Reason::Timeout => return Err(error),
            _ => {}
        }
        // A replica that cannot be opened appears only in the list of groups.
        let replicas = node.list_groups().await?.groups;
        Ok(replicas.iter().find(|replica| replica.group_id == id).map(|replica| replica.generation))
    }
}

impl Stage {
    /// Why no further step is sent in this stage.
    fn final_failure(&self, group_id: u32) -> Option<Error> {
        let is_transient = |error: &Error| {
            error.reason() == Reason::Precondition || retry::decide(error, true, 1) != retry::Next::Fail
        };
        match &self.failure {
            Some(error) if self.waited >= RETRY_TIMEOUT || !is_transient(error) => Some(error.clone()),
            None if self.waited >= EFFECT_TIMEOUT => Some(timed_out(format!(
                "g{group_id} accepts the steps of the change, but has not changed for {} s; see dtkv status",
                self.waited.as_secs()
            ))),
            _ => None,
        }
    }
}

/// Whether the node of a learner has refused its replica.
fn is_refusal(step: &Next, error: &Error) -> bool {
    matches!(step, Next::AddLearner { .. }) && error.reason() == Reason::Precondition
}

fn learner_failed(node: u64, fault: Fault, error: Error) -> Outcome {
    Outcome::LearnerFailed(LearnerFailure { node, fault, error, removal_error: None })
}

fn remains(node: u64, error: &Error) -> Error {
    error.context(format!("n{node} is no member, but may still have its replica"))
}

fn timed_out(message: String) -> Error {
    Error::outcome_unknown(Reason::Timeout, message)
}

pub(super) fn refused(message: String) -> Error {
    Error::did_not_happen(Reason::Precondition, message)
}
