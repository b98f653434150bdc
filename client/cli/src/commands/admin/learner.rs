//! Checks that a learner has loaded its data into memory before it is promoted. The leader cannot tell, because a
//! replica that is not loaded still stores and acknowledges the log.

use crate::context::Context;
use dtkv_cli::error::CommandError;
use dtkv_client::admin::membership::{Learner, is_same_generation};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GroupStatus, Integrity};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a new voter may still be applying its log.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Refuses to promote a learner that is not loaded. The leader itself refuses a node that is not a learner.
pub async fn check_new_voters(
    context: &Context,
    leader: &GroupStatus,
    voters: &[u64],
) -> Result<(), CommandError> {
    for &node in voters.iter().filter(|node| leader.learners.contains(node)) {
        check_loaded(context, leader, node, APPLY_TIMEOUT)
            .await
            .map_err(|error| error.with_advice("Nothing was changed."))?;
    }
    Ok(())
}

/// Waits until a learner is loaded. Fails at once if the learner is unloaded for lack of memory, or has failed.
pub async fn check_loaded(
    context: &Context,
    leader: &GroupStatus,
    node: u64,
    timeout: Duration,
) -> Result<(), CommandError> {
    let id = leader.group_id;
    let deadline = Instant::now() + timeout;
    loop {
        let own = match context.admin().node(node).group_status(id, false).await {
            Ok(own) => own,
            Err(error) if error.reason() == Reason::GroupNotFound => {
                return Err(not_caught_up(id, node, "has no replica"));
            }
            Err(error) => {
                return Err(not_caught_up(id, node, &format!("does not answer ({})", error.message())));
            }
        };
        if let Some(message) = fault(leader, &own) {
            return Err(CommandError::refused(message));
        }
        if Learner::of(leader, Some(&own)) == Learner::Loaded {
            return Ok(());
        }
        if Instant::now() >= deadline {
            // Refuse here: if the learner has just stored the rest of the log, the leader would accept it, loaded or
            // not.
            return Err(not_caught_up(id, node, &lag(leader, &own)));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// If this learner can never become ready, returns the cause and advice.
fn fault(leader: &GroupStatus, own: &GroupStatus) -> Option<String> {
    let (cause, advice) = if own.unloaded_bytes > 0 {
        ("does not fit into memory".to_owned(), "raise the memory limit of that node")
    } else if !own.failure.is_empty() {
        (format!("has stopped ({})", own.failure), "read the log of that node and restart it")
    } else if own.integrity() == Integrity::Damaged {
        ("is damaged".to_owned(), "see dtkv status")
    } else if !is_same_generation(own.generation, leader.generation) {
        ("is of another generation".to_owned(), "see dtkv status")
    } else {
        return None;
    };
    let id = leader.group_id;
    let node = own.node_id;
    let voters = Vec::from_iter(leader.voters.iter().map(u64::to_string)).join(",");
    Some(format!(
        "the replica of g{id} on n{node} {cause}, so it cannot become a voter; {advice}, or remove the learners with \
         `dtkv group change {id} --voters {voters}` and choose another node"
    ))
}

fn lag(leader: &GroupStatus, own: &GroupStatus) -> String {
    if leader.peers.iter().any(|peer| peer.node_id == own.node_id && peer.snapshot_in_flight) {
        return "is receiving a snapshot".to_owned();
    }
    format!("is not up to date (entries behind: {})", leader.commit_index.saturating_sub(own.applied_index))
}

fn not_caught_up(id: u32, node: u64, state: &str) -> CommandError {
    CommandError::failed(format!(
        "a new voter of g{id} must have caught up, but n{node} {state}. Run `dtkv group add-learner {id} {node}`, which \
         waits for it, and retry"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learner_that_is_unloaded_or_has_failed_is_refused_with_advice() {
        let leader =
            GroupStatus { group_id: 7, generation: 1, voters: vec![1, 2, 3], ..GroupStatus::default() };
        let sound = GroupStatus { node_id: 4, ..leader.clone() };
        assert_eq!(fault(&leader, &sound), None);
        for (own, cause) in [
            (
                GroupStatus { unloaded_bytes: 1, failure: "full".into(), ..sound.clone() },
                "n4 does not fit into memory",
            ),
            (GroupStatus { failure: "disk".into(), ..sound.clone() }, "n4 has stopped (disk)"),
            (GroupStatus { integrity: Integrity::Damaged.into(), ..sound.clone() }, "n4 is damaged"),
            (GroupStatus { generation: 2, ..sound.clone() }, "n4 is of another generation"),
        ] {
            let message = fault(&leader, &own).unwrap();
            assert!(message.contains(cause) && message.contains("change 7 --voters 1,2,3"), "{message}");
        }
    }
}
