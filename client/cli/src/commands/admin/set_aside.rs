//! `dtkv set-aside`: lists, shows and removes quarantined states, which replicas save before a repair replaces them.

use super::confirm::confirm;
use super::report::Confirmation;
use crate::args::SetAsideCommand;
use crate::context::Context;
use crate::output::{Report, for_reader, size, table, time};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, NodeInfo};
use dtkv_client::v1::SetAside;
use futures::future::join_all;
use serde::Serialize;
use serde_json::json;
use std::io::{ErrorKind, Write};

pub async fn set_aside(context: &Context, command: SetAsideCommand) -> Result<Exit, CommandError> {
    match command {
        SetAsideCommand::Ls => list(context).await,
        SetAsideCommand::Show { node, name } => show(context, node, &name).await,
        SetAsideCommand::Rm { node, name, yes } => remove(context, node, &name, yes).await,
    }
}

async fn list(context: &Context) -> Result<Exit, CommandError> {
    let admin = context.admin();
    let nodes: Vec<NodeInfo> = admin.nodes().await?.into_iter().filter(|node| !node.tombstone).collect();
    let answers = join_all(nodes.iter().map(|node| states_of(&admin, node))).await;
    let mut states = Vec::new();
    let mut exit = Exit::Done;
    for (node_id, answer) in nodes.iter().map(|node| node.address.node_id).zip(answers) {
        match answer {
            Ok(found) => states.extend(found.into_iter().map(|state| State::new(node_id, state))),
            Err(error) => {
                eprintln!("dtkv: note: the states of n{node_id} are not listed: {}", error.message());
                exit = Exit::Failed;
            }
        }
    }
    context.print(&States(states))?;
    Ok(exit)
}

/// Lists the quarantined states of a node. Only nodes that report some are asked, because earlier releases lack the
/// RPC.
async fn states_of(admin: &Admin, node: &NodeInfo) -> Result<Vec<SetAside>, Error> {
    match node.identity.as_ref().map_err(Error::clone)?.states_set_aside {
        0 => Ok(Vec::new()),
        _ => admin.node(node.address.client_address.as_str()).list_set_aside().await,
    }
}

/// Looks the name up, so that a mistyped one is a refusal and not a failure to retry.
async fn find(context: &Context, node: u64, name: &str) -> Result<SetAside, CommandError> {
    let states = context.admin().node(node).list_set_aside().await?;
    let found = states.into_iter().find(|state| state.name == name);
    found.ok_or_else(|| {
        CommandError::refused(format!("n{node} has no state {name}; dtkv set-aside ls lists all"))
    })
}

async fn show(context: &Context, node: u64, name: &str) -> Result<Exit, CommandError> {
    find(context, node, name).await?;
    let node = context.admin().node(node);
    let mut offset = 0;
    let mut pending = Vec::new();
    loop {
        let part = node.read_set_aside(name, offset).await?;
        offset += part.len() as u64;
        pending.extend_from_slice(&part);
        // Print only whole lines, because a chunk may end inside a UTF-8 character.
        let last_line = pending.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines: Vec<u8> =
            pending.drain(..if part.is_empty() { pending.len() } else { last_line }).collect();
        match std::io::stdout().write_all(for_reader(&String::from_utf8_lossy(&lines)).as_bytes()) {
            // The reader has closed the pipe, and the file may be gigabytes long.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(Exit::Done),
            written => written?,
        }
        if part.is_empty() {
            return Ok(Exit::Done);
        }
    }
}

async fn remove(context: &Context, node: u64, name: &str, yes: bool) -> Result<Exit, CommandError> {
    let SetAside { group_id, index, reason, .. } = find(context, node, name).await?;
    let step = format!(
        "This deletes the state that group {group_id} had on n{node} at index {index}, which may have keys that no \
         replica has.\nIt was set aside because: {reason}"
    );
    confirm(yes, &step)?;
    context.admin().node(node).remove_set_aside(name).await?;
    context.print(&Confirmation::new(
        format!("{name} removed from n{node}"),
        json!({ "node_id": node, "name": name }),
    ))?;
    Ok(Exit::Done)
}

/// The output of `set-aside ls`.
#[derive(Serialize)]
#[serde(transparent)]
struct States(Vec<State>);

#[derive(Serialize)]
struct State {
    node_id: u64,
    name: String,
    group_id: u32,
    index: u64,
    bytes: u64,
    time_ms: u64,
    reason: String,
}

impl State {
    fn new(node_id: u64, state: SetAside) -> State {
        let SetAside { name, group_id, index, bytes, time_ms, reason } = state;
        State { node_id, name, group_id, index, bytes, time_ms, reason }
    }
}

impl Report for States {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "no state is set aside\n".to_owned();
        }
        let row = |state: &State| {
            [
                format!("n{}", state.node_id),
                state.name.clone(),
                state.group_id.to_string(),
                state.index.to_string(),
                size(state.bytes),
                time(state.time_ms),
                state.reason.clone(),
            ]
        };
        table(
            &["NODE", "NAME", "GROUP", "INDEX", "SIZE", "SINCE", "REASON"],
            &[2, 3, 4],
            self.0.iter().map(row),
        )
    }
}
