//! `group grow`: gives groups, shards and the catalog the voters that they lack.

use super::admin_for_changes;
use super::report::Confirmation;
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::Growth;
use dtkv_client::v1::failure::Reason;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub async fn grow(context: &Context, ids: &[u32], replicas: Option<u8>) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    let mut groups =
        admin.grow_groups(ids, replicas.map(usize::from)).await.map_err(|error| match error.reason() {
            _ if !error.is_definite() => {
                CommandError::unfinished(error.message()).with_advice("It is safe to repeat the command.")
            }
            Reason::Precondition => CommandError::refused(error.message()),
            _ => error.into(),
        })?;
    admin.share_groups().await;
    let kept: BTreeSet<(String, usize)> =
        groups.iter().filter_map(|group| group.kept_count.clone()).collect();
    let lacks_voters = |group: &Growth| group.voters.len() < group.wanted;
    groups.retain(|group| !ids.is_empty() || !group.added.is_empty() || lacks_voters(group));
    let mut lines: Vec<String> = groups.iter().map(format_growth).collect();
    let lacking = groups.iter().filter(|group| lacks_voters(group)).count();
    if lacking > 0 {
        lines.push(format!(
            "too few nodes take replicas for {} now; repeat the command once the cause is gone",
            count(lacking, "group")
        ));
    } else if ids.is_empty() {
        lines.push("no group lacks voters".to_owned());
    }
    lines.extend(kept.iter().map(|(keyspace, replicas)| kept_count(keyspace, *replicas)));
    let json = json!({ "groups": groups.iter().map(entry).collect::<Value>() });
    context.print(&Confirmation::new(lines.join("\n"), json))?;
    Ok(if lacking == 0 { Exit::Done } else { Exit::Refused })
}

fn format_growth(Growth { name, voters, wanted, shortfall, .. }: &Growth) -> String {
    let why = shortfall.as_ref().map(|why| format!("; {why}")).unwrap_or_default();
    format!("{name} has {} of {}: {}{why}", voters.len(), count(*wanted, "voter"), nodes(voters))
}

fn kept_count(keyspace: &str, replicas: usize) -> String {
    format!(
        "the replica count of keyspace {keyspace} stays at {replicas}, because not all its shards were named, so a \
         rebalance may undo this; to change it, run dtkv keyspace set {keyspace} --replicas N"
    )
}

fn entry(group: &Growth) -> Value {
    let added: Vec<u64> = group.added.iter().map(|node| node.node_id).collect();
    json!({
        "group_id": group.group_id,
        "voters": group.voters,
        "added": added,
        "wanted": group.wanted,
        "shortfall": group.shortfall,
    })
}
