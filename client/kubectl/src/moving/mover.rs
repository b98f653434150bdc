//! Carries out a move with the driver of the client library, and shows its steps.

use super::checks::Move;
use crate::error::CommandError;
use dtkv_client::Error;
use dtkv_client::admin::Admin;
use dtkv_client::admin::membership::{Driver, Goal, LearnerFailure, Next, Outcome, Wait};
use dtkv_client::text::count_of;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GroupStatus, NodeAddress};
use std::time::Duration;
use tokio::time::Instant;

/// How often the lag of the learner is shown.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub struct Mover {
    pub plan: Move,
    pub goal: Goal,
    /// The generation of the group at the time the move was checked.
    pub generation: u64,
    pub to: NodeAddress,
    pub catch_up: Duration,
}

impl Mover {
    pub async fn run(self, admin: &Admin) -> Result<(), CommandError> {
        let Move { group, from, .. } = self.plan;
        let mut observer = Observer { plan: self.plan, shown: None };
        let mut driver = Driver::new(admin, group, Some(self.generation))
            .with_catch_up_timeout(self.catch_up)
            .with_observer(move |goal, leader, next| observer.before_step(goal, leader, next));
        match driver.reach(self.goal, Some(&self.to)).await.map_err(|error| stopped(&error))? {
            Outcome::Reached => {
                eprintln!("removing the replica on n{from}");
                driver.destroy_removed(from).await.map_err(|error| stopped(&error))
            }
            Outcome::Outdated => Err(CommandError::failed(format!(
                "the voters of group {group} have changed; another command or an operator may be changing it"
            ))),
            Outcome::LearnerFailed(LearnerFailure { error, removal_error, .. }) => {
                let removed = "Its replica was removed again; the group is unchanged.";
                let removal = removal_error.as_ref().map_or(removed, Error::message);
                Err(CommandError::failed(error.message()).with_advice(removal))
            }
        }
    }
}

struct Observer {
    plan: Move,
    /// The last line printed, and when.
    shown: Option<(String, Instant)>,
}

impl Observer {
    fn before_step(&mut self, goal: Goal, leader: &GroupStatus, next: &Next) -> Result<(), Error> {
        // Check the voters only while adding: a failed learner must be removed however healthy they are.
        if goal.add.is_some() {
            self.plan.check_others(leader).map_err(|why| Error::did_not_happen(Reason::Precondition, why))?;
        }
        let Some(line) = self.describe(goal, leader, next) else { return Ok(()) };
        let is_wait = matches!(next, Next::Wait(_));
        let is_repeated =
            |(last, at): &(String, Instant)| (is_wait || *last == line) && at.elapsed() < PROGRESS_INTERVAL;
        if !self.shown.as_ref().is_some_and(is_repeated) {
            eprintln!("{line}");
            self.shown = Some((line, Instant::now()));
        }
        Ok(())
    }

    fn describe(&self, goal: Goal, leader: &GroupStatus, next: &Next) -> Option<String> {
        let Move { group, from, to } = self.plan;
        Some(match next {
            Next::AddLearner { node } => format!("adding n{node} as a learner"),
            Next::Wait(Wait::CatchUp { behind }) => {
                format!("n{to} is {} behind", count_of(*behind, "entry", "entries"))
            }
            Next::TransferLeader { to } => {
                format!("transferring leadership from n{} to n{to}", leader.node_id)
            }
            Next::ChangeMembership { .. } if !leader.outgoing_voters.is_empty() => {
                format!("completing an interrupted change of the voters of group {group}")
            }
            Next::ChangeMembership { .. } if goal.add.is_none() => format!("removing the replica on n{to}"),
            Next::ChangeMembership { voters, .. } if voters.contains(&from) => {
                format!("adding n{to} as a voter, so that it can take over from n{from}")
            }
            Next::ChangeMembership { .. } => format!("replacing n{from} by n{to} as a voter"),
            Next::Wait(_) | Next::Done | Next::Abort(_) => return None,
        })
    }
}

/// Reports an error as an unknown outcome, because earlier steps of the move may have taken effect.
fn stopped(error: &Error) -> CommandError {
    CommandError::unfinished(error.message())
}
