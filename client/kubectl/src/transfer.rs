//! `transfer`: transfers the leadership of a group.

use crate::args::{Global, GroupArg, NodeName};
use crate::error::{CommandError, Exit};
use crate::kubernetes::{Kubernetes, Objects, cluster_of};
use crate::output::{self, Confirmation};
use crate::store::Store;
use dtkv_client::text::{nodes, pinned};
use serde_json::json;
use std::time::Duration;

/// Transfers leadership, and returns when a quorum has confirmed the new leader.
pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    named: &GroupArg,
    to: &NodeName,
    pin: Duration,
    cluster: Option<&str>,
) -> Result<Exit, CommandError> {
    let objects = kubernetes.objects(cluster_of(cluster, &[to])).await?;
    let id = objects.node_id(to)?;
    let store = Store::open(kubernetes, &objects, global).await?;
    output::print(&transfer(&store, &objects, named, id, pin).await?, global.output)?;
    Ok(Exit::Done)
}

async fn transfer(
    store: &Store,
    objects: &Objects,
    named: &GroupArg,
    id: u64,
    pin: Duration,
) -> Result<Confirmation, CommandError> {
    let group = store.group_id(named).await?;
    let before = store.ask().group_status(group, true).await?;
    if !before.voters.contains(&id) {
        return Err(CommandError::refused(format!(
            "n{id} is not a voter of {named}, whose voters are {}; nothing was done",
            nodes(&before.voters)
        )));
    }
    let from = before.node_id;
    let admin = store.change(store.epoch(objects).await).with_pin(pin);
    let pinned_ms = admin.transfer_leader(group, Some(id)).await?.pinned_ms;
    if from != id {
        let after = store.ask().group_status(group, true).await;
        let after =
            after.map_err(|error| CommandError::after(&error, format!("n{id} has taken over {named}")))?;
        if after.node_id != id {
            return Err(CommandError::unfinished(format!(
                "n{id} led {named}, but n{} leads it now in term {}",
                after.node_id, after.term
            ))
            .with_advice("Another election followed the transfer. kubectl dtkv status shows whether the group is healthy."));
        }
    }
    let text = if from == id {
        format!("n{id} already leads {named}")
    } else {
        format!("n{id} leads {named} now; the previous leader was n{from}")
    };
    let json = json!({ "group": group, "from": from, "leader": id, "pinned_ms": pinned_ms });
    Ok(Confirmation::new(text + &pinned(pinned_ms), json))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::fake::shop;
    use crate::store::fake;

    #[tokio::test]
    async fn a_transfer_that_has_happened_is_never_a_definite_failure() {
        let objects = shop(&json!({})).connect().objects(None).await.expect("found");
        // There is no n9, so no leader answers afterwards.
        for (next_leader, seconds, words) in [(3, 10, "but n3 leads it now"), (9, 2, "n2 has taken over")] {
            let (_world, nodes, store) = fake::start(Duration::from_secs(seconds));
            nodes[0].settings().next_leader = Some(next_leader);
            let group = GroupArg { group: 1, keyspace: None };
            let Err(error) = transfer(&store, &objects, &group, 2, Duration::ZERO).await else {
                panic!("n2 does not lead");
            };
            assert!(error.exit == Exit::Unknown && error.message.contains(words), "{error}");
            assert_eq!(nodes[0].calls(), ["transfer_leader 1 to 2"]);
        }
    }
}
