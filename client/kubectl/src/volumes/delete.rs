//! `volumes delete`: deletes volume claims that no node uses.

use super::{Inventory, State, VolumeRow};
use crate::args::{DeleteArgs, Global};
use crate::error::{CommandError, Exit, from_api};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Confirmation};
use dtkv_client::text::count;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};
use serde_json::json;
use std::io::{IsTerminal, Write};

/// Deletes all named claims, or none if one of them must not be deleted.
pub async fn run(kubernetes: &Kubernetes, global: &Global, args: DeleteArgs) -> Result<Exit, CommandError> {
    let mut inventory = Inventory::read(kubernetes, false).await?;
    if !args.yes {
        confirm(&choose(&inventory, &args.names)?)?;
        // Read again: a new cluster may have adopted a claim while the user was deciding.
        inventory = Inventory::read(kubernetes, false).await?;
    }
    let chosen = choose(&inventory, &args.names)?;
    let mut deleted = Vec::new();
    for (row, claim) in &chosen {
        delete(kubernetes, claim).await.map_err(|error| {
            let before = if deleted.is_empty() { "none".to_owned() } else { deleted.join(", ") };
            let error = if deleted.is_empty() { error } else { CommandError::unfinished(error.message) };
            error
                .at(format!("{} was not deleted", row.name))
                .with_advice(format!("Deleted before it: {before}."))
        })?;
        deleted.push(row.name.clone());
    }
    let text = format!("deleted {}:\n{}", count(deleted.len(), "volume claim"), listed(&chosen));
    output::print(&Confirmation::new(text, json!({ "deleted": deleted })), global.output)?;
    Ok(Exit::Done)
}

type Chosen<'a> = Vec<(VolumeRow, &'a PersistentVolumeClaim)>;

fn choose<'a>(inventory: &'a Inventory, names: &[String]) -> Result<Chosen<'a>, CommandError> {
    let mut chosen = Chosen::new();
    for name in names {
        let Some(claim) = inventory.claims.iter().find(|claim| claim.name_any() == *name) else {
            return Err(CommandError::usage(format!(
                "{name} is not a volume claim of a node; nothing was deleted"
            ))
            .with_advice("To list all: kubectl dtkv volumes"));
        };
        let row = inventory.row(claim, Timestamp::now());
        if let Some(user) = &row.used_by {
            return Err(CommandError::refused(format!("{name} is used by the {user}; nothing was deleted"))
                .with_advice("Only volumes that are Retired or ClusterDeleted can be deleted."));
        }
        if chosen.iter().all(|(known, _)| known.name != *name) {
            chosen.push((row, claim));
        }
    }
    Ok(chosen)
}

fn listed(chosen: &Chosen<'_>) -> String {
    let lines: Vec<String> = chosen.iter().map(|(row, _)| format!("  {}", describe(row))).collect();
    lines.join("\n")
}

/// Describes a volume and the data that would be lost with it.
fn describe(row: &VolumeRow) -> String {
    let node = row.node_id.map_or("a node".to_owned(), |id| format!("node {id}"));
    let size = row.size.as_deref().unwrap_or("of unknown size");
    match row.state {
        State::ClusterDeleted => {
            format!("{}: {size}, data of {node} of the deleted cluster {}", row.name, row.cluster)
        }
        _ => format!("{}: {size}, retired, of the former {node} of {}", row.name, row.cluster),
    }
}

/// Asks for confirmation at a terminal. Without one, `--yes` is required.
fn confirm(chosen: &Chosen<'_>) -> Result<(), CommandError> {
    let what = count(chosen.len(), "volume claim");
    let list = listed(chosen);
    if !std::io::stdin().is_terminal() {
        return Err(CommandError::usage(format!("this would delete {what}, with all data on them:\n{list}"))
            .with_advice("Nothing was deleted. Add --yes to delete them."));
    }
    eprint!("This deletes {what}, with all data on them:\n{list}\nContinue? [y/N] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CommandError::refused("nothing was deleted")),
    }
}

/// Deletes a claim only if it has not changed since it was read, because a new cluster may have adopted it.
async fn delete(kubernetes: &Kubernetes, claim: &PersistentVolumeClaim) -> Result<(), CommandError> {
    let seen = Preconditions { uid: claim.uid(), resource_version: claim.resource_version() };
    let how = DeleteParams { preconditions: Some(seen), ..DeleteParams::default() };
    kubernetes.api::<PersistentVolumeClaim>().delete(&claim.name_any(), &how).await.map_err(from_api)?;
    Ok(())
}
