//! `keyspaces`: shows the keyspaces of the store together with their `DtKvKeyspace` objects.

#[cfg(test)]
mod tests;

use crate::args::Global;
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Report};
use crate::status;
use crate::store::no_keyspace;
use dtkv_client::admin::KeyspaceView;
use dtkv_client::text::{count, table};
use dtkv_crds::{DtKvKeyspace, condition};
use kube::ResourceExt;
use serde::Serialize;
use std::collections::BTreeMap;

pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    cluster: Option<&str>,
    keyspace: Option<&str>,
) -> Result<Exit, CommandError> {
    let (objects, answers) = status::read_store(kubernetes, global, cluster).await?;
    if let Some(why) = answers.keyspaces_unknown {
        return Err(CommandError::failed(format!("cannot list the keyspaces of {}: {why}", objects.name())));
    }
    if answers.keyspaces_hidden > 0 {
        eprintln!(
            "kubectl dtkv: note: the rules hide {} from you",
            count(answers.keyspaces_hidden as usize, "keyspace")
        );
    }
    let found = kubernetes.keyspaces(&objects.cluster).await;
    if let Err(error) = &found {
        eprintln!("kubectl dtkv: note: the DtKvKeyspace objects are unknown: {error}");
    }
    let page = KeyspacesPage::new(answers.keyspaces, found.ok().as_deref());
    match keyspace {
        Some(name) => output::print(page.find(name)?, global.output)?,
        None => output::print(&page, global.output)?,
    }
    Ok(Exit::Done)
}

#[derive(Serialize)]
struct KeyspacesPage {
    keyspaces: Vec<KeyspaceRow>,
    /// Why objects are not ready, by the name of their keyspace, which may not exist.
    not_ready: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct KeyspaceRow {
    #[serde(flatten)]
    view: KeyspaceView,
    /// `NAMESPACE/NAME`, `none` or `unknown`.
    object: String,
}

impl KeyspacesPage {
    /// `objects` is `None` if the `DtKvKeyspace` objects could not be read.
    fn new(views: Vec<KeyspaceView>, objects: Option<&[DtKvKeyspace]>) -> KeyspacesPage {
        let by_name: BTreeMap<_, _> = objects.into_iter().flatten().map(|it| (it.keyspace(), it)).collect();
        let row = |view: KeyspaceView| {
            let object = match by_name.get(&view.name) {
                Some(object) => format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any()),
                None => if objects.is_some() { "none" } else { "unknown" }.to_owned(),
            };
            KeyspaceRow { view, object }
        };
        KeyspacesPage {
            keyspaces: views.into_iter().map(row).collect(),
            not_ready: by_name
                .into_iter()
                .filter_map(|(name, it)| Some((name, not_ready_reason(it)?)))
                .collect(),
        }
    }

    fn find(&self, name: &str) -> Result<&KeyspaceRow, CommandError> {
        self.keyspaces.iter().find(|row| row.view.name == name).ok_or_else(|| {
            match self.not_ready.get(name) {
                Some(why) => CommandError::refused(format!("{name} has an object, but no keyspace: {why}")),
                None => no_keyspace(name),
            }
        })
    }
}

/// Why an object is not ready.
fn not_ready_reason(object: &DtKvKeyspace) -> Option<String> {
    let mut conditions = object.status.iter().flat_map(|status| &status.conditions);
    match conditions.find(|it| it.type_ == condition::READY) {
        Some(ready) => (ready.status != "True").then(|| ready.message.clone()),
        None => Some("no operator has seen it; check that one is running for its namespace".to_owned()),
    }
}

impl Report for KeyspaceRow {
    fn text(&self) -> String {
        format!("{}\nDtKvKeyspace: {}\n", self.view.describe(), self.object)
    }
}

impl Report for KeyspacesPage {
    fn text(&self) -> String {
        let has_history = self.keyspaces.iter().any(|row| row.view.history.is_some());
        let row = |KeyspaceRow { view, object }: &KeyspaceRow| {
            let state = if view.warnings.is_empty() { "ok".to_owned() } else { view.warnings.join("; ") };
            let depth = view.partition_depth.to_string();
            let shards = view.shards.to_string();
            let cells =
                [view.name.clone(), object.clone(), depth, shards, view.keys.to_string(), view.usage()];
            cells.into_iter().chain(has_history.then(|| view.history_usage())).chain([state])
        };
        let mut header = vec!["KEYSPACE", "OBJECT", "DEPTH", "SHARDS", "KEYS", "USED"];
        header.extend(has_history.then_some("HISTORY"));
        header.push("STATE");
        let mut text = if self.keyspaces.is_empty() {
            "there are no keyspaces; a DtKvKeyspace creates one\n".to_owned()
        } else {
            table(&header, &[2, 3, 4], self.keyspaces.iter().map(row))
        };
        if !self.not_ready.is_empty() {
            let rows = self.not_ready.iter().map(|(name, why)| [name.clone(), why.clone()]);
            text += &format!("\n{}", table(&["NOT READY", "WHY"], &[], rows));
        }
        if self.keyspaces.iter().any(|row| row.object == "none") {
            text += "\nA keyspace without an object keeps its data. Apply its manifest again to use it, or with spec.destroy to delete it.\n";
        }
        text
    }
}
