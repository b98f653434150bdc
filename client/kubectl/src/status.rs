//! `status`: shows the state of a cluster.

pub mod everywhere;
pub mod keyspaces;

use crate::args::{Global, Layout, Scope};
use crate::error::{CommandError, Exit};
use crate::kubernetes::{Kubernetes, Objects};
use crate::nodes::nodes_table;
use crate::output::{self, Report, render};
use crate::store::{Answers, ShardNames, Store};
use crate::view::{ClusterView, ConditionView, GroupRow, MoveView, OperationView, label};
use dtkv_client::admin::KeyspaceView;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::text::{age, count, nodes, size, table};
use jiff::Timestamp;
use serde::Serialize;
use std::cmp::Reverse;
use std::io::IsTerminal;
use std::time::Duration;

/// Maximum length of a message in a table; `-o json` has the full text.
const MESSAGE_CHARS_MAX: usize = 100;
/// Maximum number of keyspaces, of unhealthy groups, and of warnings, in the output.
const LINES_MAX: usize = 20;
/// Clears the terminal.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Reads the objects of a cluster, and asks its store.
pub async fn read(
    kubernetes: &Kubernetes,
    global: &Global,
    name: Option<&str>,
) -> Result<(Objects, Answers), CommandError> {
    let objects = kubernetes.objects(name).await?;
    let store = Store::open(kubernetes, &objects, global).await?;
    let answers = store.answers().await;
    Ok((objects, answers))
}

/// Like [`read`], but fails if the store does not answer.
pub async fn read_store(
    kubernetes: &Kubernetes,
    global: &Global,
    name: Option<&str>,
) -> Result<(Objects, Answers), CommandError> {
    let (objects, answers) = read(kubernetes, global, name).await?;
    let Some(silence) = answers.silence else { return Ok((objects, answers)) };
    let advice = format!("kubectl dtkv status {} shows what the operator last saw.", objects.name());
    Err(CommandError::failed(format!("no node of {} answers: {silence}", objects.name())).with_advice(advice))
}

/// Looks up shard names for the group ids in a proposal. Returns an empty map if no id can be a shard, or if the store
/// does not answer.
pub async fn shard_names(
    kubernetes: &Kubernetes,
    global: &Global,
    cluster: &str,
    mut ids: impl Iterator<Item = u32>,
) -> ShardNames {
    if ids.all(|id| id < CATALOG_GROUP) {
        return ShardNames::new();
    }
    read(kubernetes, global, Some(cluster)).await.map(|(_, answers)| answers.shards).unwrap_or_default()
}

/// Shows the status once, or repeatedly with `--watch`.
pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    scope: &Scope,
    watch: Option<Duration>,
) -> Result<Exit, CommandError> {
    let Some(every) = watch else {
        let (page, is_healthy) = read_page(kubernetes, global, scope, false).await?;
        output::write(page)?;
        return Ok(if is_healthy { Exit::Done } else { Exit::Refused });
    };
    loop {
        let page = match read_page(kubernetes, global, scope, true).await {
            Ok((page, _)) => page,
            // A failure may be temporary; other errors, such as an unknown name, are not.
            Err(error) if error.exit == Exit::Failed => format!("{}\n{error}\n", clock()),
            Err(error) => return Err(error),
        };
        output::write(page)?;
        tokio::time::sleep(every).await;
    }
}

/// The output, and whether it has no warnings.
async fn read_page(
    kubernetes: &Kubernetes,
    global: &Global,
    scope: &Scope,
    is_watching: bool,
) -> Result<(String, bool), CommandError> {
    if scope.all_namespaces {
        let overview = everywhere::overview(kubernetes, global).await?;
        return Ok((render_report(&overview, global.output, is_watching), overview.is_healthy()));
    }
    let (objects, answers) = read(kubernetes, global, scope.cluster.name.as_deref()).await?;
    let view = ClusterView::of(&objects, &answers, Timestamp::now());
    Ok((render_report(&StatusPage(&view), global.output, is_watching), view.warnings.is_empty()))
}

fn render_report(report: &impl Report, layout: Layout, is_watching: bool) -> String {
    match layout {
        _ if !is_watching => render(report, layout),
        // One line for each refresh, which is easy to parse.
        Layout::Json => serde_json::to_string(report).unwrap_or_default() + "\n",
        Layout::Table => {
            let clear = if std::io::stdout().is_terminal() { CLEAR } else { "" };
            format!("{clear}{}\n{}\n", clock(), render(report, layout))
        }
    }
}

fn clock() -> String {
    Timestamp::now().strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// The output of `status`.
#[derive(Serialize)]
#[serde(transparent)]
pub struct StatusPage<'a>(pub &'a ClusterView);

impl Report for StatusPage<'_> {
    fn text(&self) -> String {
        let view = self.0;
        let mut text = headline(view) + &operation(view.operation.as_ref());
        if let Some(backups) = &view.backups {
            text += &format!("backups: {}\n", backups.text);
        }
        if !view.conditions.is_empty() {
            let header = ["CONDITION", "STATUS", "FOR", "REASON", "MESSAGE"];
            text += &format!("\n{}", table(&header, &[2], view.conditions.iter().map(condition)));
        }
        if !view.nodes.is_empty() {
            text += &format!("\n{}", nodes_table(&view.nodes));
        }
        if !view.keyspaces.is_empty() {
            text += &format!("\n{}", first_keyspaces(&view.keyspaces));
        }
        if !view.moves.is_empty() {
            let header = ["MOVING GROUP", "FROM", "TO", "PHASE", "REASON", "FOR"];
            text += &format!("\n{}", table(&header, &[0, 5], view.moves.iter().map(moving)));
        }
        if !view.unhealthy_shards.is_empty() || !view.unhealthy.is_empty() {
            let header = ["UNHEALTHY GROUP", "LEADER", "VOTERS", "LEARNERS", "LAG", "WHY"];
            let rows = view.unhealthy_shards.iter().chain(&view.unhealthy).take(LINES_MAX).map(unhealthy);
            text += &format!("\n{}", table(&header, &[0, 4], rows));
            if let hidden @ 1.. =
                (view.unhealthy_shards.len() + view.unhealthy.len()).saturating_sub(LINES_MAX)
            {
                text += &format!("and {hidden} more; -o json shows all\n");
            }
        }
        text + &warnings(&view.warnings)
    }
}

/// A table of at most `LINES_MAX` keyspaces: first those with warnings, then the busiest.
fn first_keyspaces(all: &[KeyspaceView]) -> String {
    let mut sorted: Vec<&KeyspaceView> = all.iter().collect();
    sorted.sort_by_key(|keyspace| (keyspace.warnings.is_empty(), Reverse(keyspace.load_millicores)));
    let mut text = KeyspaceView::table(sorted.into_iter().take(LINES_MAX));
    if all.len() > LINES_MAX {
        text += &format!("and {} more; kubectl dtkv keyspaces shows all\n", all.len() - LINES_MAX);
    }
    text
}

fn healthy_keyspaces(view: &ClusterView) -> usize {
    view.keyspaces.iter().filter(|keyspace| keyspace.warnings.is_empty()).count()
}

fn headline(view: &ClusterView) -> String {
    let groups = &view.groups;
    let version = match &view.version {
        Some(version) if *version == view.wanted_version => format!("version {version}"),
        Some(version) => format!("version {version}, updating to {}", view.wanted_version),
        None => format!("version {} requested", view.wanted_version),
    };
    let keyspaces = &view.keyspaces;
    let numbered = groups.wanted.max(groups.total);
    let mut parts = Vec::new();
    if !keyspaces.is_empty() {
        parts.push(format!("{} of {} healthy", healthy_keyspaces(view), count(keyspaces.len(), "keyspace")));
    }
    if numbered > 0 || keyspaces.is_empty() {
        parts.push(format!("{} of {} healthy", groups.healthy, count(numbered, "group")));
    }
    if groups.asked {
        let bytes = groups.bytes + keyspaces.iter().map(|keyspace| keyspace.used_bytes).sum::<u64>();
        let keys = groups.keys + keyspaces.iter().map(|keyspace| keyspace.keys).sum::<u64>();
        parts.push(format!("{} in {keys} keys", size(bytes)));
    }
    format!(
        "{} in {}: {} of {} ready, {}, {version}{}\n",
        view.name,
        view.namespace,
        view.nodes_ready,
        count(view.nodes_wanted as usize, "node"),
        parts.join(", "),
        if view.paused { ", PAUSED" } else { "" }
    )
}

fn operation(operation: Option<&OperationView>) -> String {
    let Some(operation) = operation else { return "operation: none\n".to_owned() };
    let mut text = format!("operation: {}", operation.kind);
    if let Some(for_ms) = operation.for_ms {
        text += &format!(", for {}", age(for_ms));
    }
    if let Some(step) = &operation.step {
        text += &format!(": {step}");
    }
    text.push('\n');
    if let Some(waiting_for) = &operation.waiting_for {
        text += &format!("waiting for: {waiting_for}\n");
    }
    text
}

fn condition(condition: &ConditionView) -> [String; 5] {
    [
        condition.kind.clone(),
        condition.status.clone(),
        age(condition.for_ms),
        condition.reason.clone(),
        shortened(&condition.message),
    ]
}

fn moving(one: &MoveView) -> [String; 6] {
    let node = |id: Option<u64>| id.map_or("-".to_owned(), |id| format!("n{id}"));
    [
        label(one.group, one.shard.as_ref()),
        node(one.from),
        node(one.to),
        one.phase.clone(),
        one.reason.clone(),
        one.for_ms.map_or("-".to_owned(), age),
    ]
}

fn unhealthy(group: &GroupRow) -> [String; 6] {
    [
        label(group.group_id, group.shard.as_ref()),
        group.leader.map_or("-".to_owned(), |leader| format!("n{leader}")),
        nodes(&group.voters),
        nodes(&group.learners),
        group.lag_entries.to_string(),
        group.warnings.join("; "),
    ]
}

pub fn warnings(warnings: &[String]) -> String {
    if warnings.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{}:\n", count(warnings.len(), "warning"));
    for warning in warnings.iter().take(LINES_MAX) {
        text += &format!("  {warning}\n");
    }
    if warnings.len() > LINES_MAX {
        text += &format!("  and {} more; -o json shows all\n", warnings.len() - LINES_MAX);
    }
    text
}

fn shortened(message: &str) -> String {
    let one_line = message.replace(['\n', '\r', '\t'], " ");
    if one_line.chars().count() <= MESSAGE_CHARS_MAX {
        return one_line;
    }
    one_line.chars().take(MESSAGE_CHARS_MAX - 1).chain(['…']).collect()
}

#[cfg(test)]
mod tests;
