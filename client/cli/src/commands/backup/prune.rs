//! `backup prune`, and the pruning after `backup create`.

use crate::args::KeepArgs;
use crate::output::{count, show};
use dtkv_backup::catalog::{self, Catalog, Keep};
use dtkv_backup::manifest::abbreviated_list;
use dtkv_backup::{Error, Location};
use dtkv_cli::exit::Exit;
use dtkv_cli::report::Confirmation;
use jiff::Timestamp;
use serde_json::json;

/// The exit code for a command whose main work succeeded, but that needs attention. The operator depends on this code.
pub const WARNING: Exit = Exit::Program(5);

#[derive(Default)]
pub struct Pruned {
    pub removed: Vec<Location>,
    /// The backups that stay because they have a last copy.
    pub kept: Vec<Location>,
    /// Why some expired backups could not be removed.
    pub error: Option<String>,
}

/// Prunes the backups, if a retention rule is given. Returns an error only before anything was removed.
pub async fn prune(root: &Location, keep: &KeepArgs, is_dry: bool) -> Result<Pruned, Error> {
    if keep.keep_last.or(keep.keep_days).is_none() {
        return Ok(Pruned::default());
    }
    let keep = Keep { last: keep.keep_last.unwrap_or(0), days: keep.keep_days.unwrap_or(0) };
    let catalog = Catalog::read(root).await?;
    for (folder, error) in &catalog.unreadable {
        print_note(&format!("{folder} stays: {error}"));
    }
    let plan = catalog.plan(keep, Timestamp::now()).await;
    for (backup, names) in &plan.last_copies {
        print_note(&format!(
            "{backup} stays, because it has the last copy of {}; to give that up, run dtkv backup create with \
             --accept-loss {}",
            abbreviated_list(names.iter()),
            backup.name()
        ));
    }
    let kept = plan.last_copies.into_iter().map(|(backup, _)| backup).collect();
    if is_dry {
        return Ok(Pruned { removed: plan.expired, kept, error: None });
    }
    let catalog::Removal { removed, errors } = catalog::remove(plan.expired).await;
    let error = errors.first().map(|first| match errors.len() - 1 {
        0 => first.to_string(),
        others => format!("{first} (and {others} more)"),
    });
    Ok(Pruned { removed, kept, error })
}

/// Prints an escaped note. Manifests come from external storage, and may contain anything.
fn print_note(text: &str) {
    eprintln!("dtkv: note: {}", show(text.as_bytes()));
}

pub fn report(pruned: &Pruned, is_dry: bool) -> (Confirmation, Exit) {
    let [removed, kept] =
        [&pruned.removed, &pruned.kept].map(|it| Vec::from_iter(it.iter().map(Location::to_string)));
    let mut lines = removed.clone();
    lines.push(format!(
        "{} {}",
        count(removed.len(), "backup"),
        if is_dry { "would be removed" } else { "removed" }
    ));
    lines.extend(pruned.error.iter().map(|error| format!("others were not removed: {error}")));
    let json =
        json!({ "removed": removed, "dry_run": is_dry, "last_copies": kept, "prune_error": pruned.error });
    (Confirmation::new(lines.join("\n"), json), if pruned.error.is_some() { WARNING } else { Exit::Done })
}
