//! `group destroy --generation`: gives up one generation of a group id, and keeps the others.

use super::report::Confirmation;
use super::{admin_with_operator_epoch, check_confirmation};
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::v1::failure::Reason;
use serde_json::json;

/// Destroys the replicas of one generation, after one node has quarantined its state if it can.
pub async fn give_up(
    context: &Context,
    id: u32,
    generation: u64,
    confirm: &str,
) -> Result<Exit, CommandError> {
    // The operator leaves this choice to an administrator.
    let admin = admin_with_operator_epoch(context).await?;
    check_confirmation(&admin, confirm).await?;
    let outcome = admin.give_up_generation(id, generation).await.map_err(precondition_as_refusal)?;
    let kept = match &outcome.set_aside {
        Some((node, name)) => format!("its state is set aside: dtkv set-aside show {node} {name}"),
        None => "no node could set its state aside".to_owned(),
    };
    let replicas = count(outcome.replicas, "replica");
    let text = format!("generation {generation} of group {id} destroyed ({replicas}); {kept}");
    let set_aside = outcome.set_aside.map(|(node, name)| json!({ "node_id": node, "name": name }));
    let json = json!({ "group_id": id, "replicas": outcome.replicas, "set_aside": set_aside });
    context.print(&Confirmation::new(text, json))?;
    if outcome.silent.is_empty() {
        return Ok(Exit::Done);
    }
    let silent = nodes(&outcome.silent);
    eprintln!(
        "dtkv: note: a replica may be left on {silent}; repeat the command later, unless that is gone for good"
    );
    Ok(Exit::Unknown)
}

/// Reports a failed precondition as a refusal (exit code 1), not as a failure that is worth retrying.
pub(super) fn precondition_as_refusal(error: Error) -> CommandError {
    match error.reason() {
        Reason::Precondition if error.is_definite() => CommandError::refused(error.message()),
        _ => error.into(),
    }
}
