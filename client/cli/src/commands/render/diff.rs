//! `--dry-run`: shows how the files would change, as a unified diff.

use super::access::Access;
use super::files::{File, Files};
use crate::args::{Layout, RenderArgs};
use crate::output;
use dtkv_cli::error::CommandError;
use serde_json::json;
use similar::TextDiff;
use std::time::Duration;

/// After this time, the diff is still correct, but may not be minimal.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

pub fn print(
    files: &Files,
    contents: &[Vec<u8>],
    args: &RenderArgs,
    layout: Layout,
) -> Result<(), CommandError> {
    let mut text = String::new();
    for (file, new) in files.iter().zip(contents) {
        if !args.parents {
            file.target.check_directory()?;
        }
        let name = file.name.display().to_string();
        let old = file.target.read()?;
        let changed = old.as_ref() != Some(new);
        let mut diff = access_changes(file, &name)?;
        if changed {
            diff += &unified(&name, old.as_deref(), new);
        }
        text += &match layout {
            Layout::Table if diff.is_empty() => format!("{name} is up to date\n"),
            Layout::Table => diff,
            Layout::Json => {
                let line = json!({"file": name, "changed": changed, "reloaded": false, "dry_run": true, "diff": diff});
                format!("{line}\n")
            }
        };
    }
    output::write(output::for_reader(&text))?;
    output::log("dry run: no file was written, and no check or reload was run");
    Ok(())
}

fn access_changes(file: &File, name: &str) -> Result<String, CommandError> {
    let Access { mode, user, group } =
        file.target.metadata()?.map_or(file.access, |old| file.access.missing_in(&old));
    let lines = [
        mode.map(|mode| format!("{name} would get the mode {mode:03o}\n")),
        user.map(|user| format!("{name} would get the user {user}\n")),
        group.map(|group| format!("{name} would get the group {group}\n")),
    ];
    Ok(lines.into_iter().flatten().collect())
}

fn unified(name: &str, old: Option<&[u8]>, new: &[u8]) -> String {
    let old_name = if old.is_some() { name } else { "/dev/null" };
    let (Ok(old), Ok(new)) = (str::from_utf8(old.unwrap_or_default()), str::from_utf8(new)) else {
        return format!("Binary files {old_name} and {name} differ\n");
    };
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(old, new);
    // The library would leave out the names for a new file that is empty.
    format!("--- {old_name}\n+++ {name}\n{}", diff.unified_diff())
}
