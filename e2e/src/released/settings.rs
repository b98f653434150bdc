//! The settings of nodes, as `dtkv-node config --print-default` prints them.

use crate::cluster::host;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::process::Command;

/// A section of the configuration file.
#[derive(Debug)]
pub struct Section {
    /// Like `node`.
    pub name: String,
    /// The section's documentation.
    pub meaning: String,
    /// In the order of the file.
    pub settings: Vec<Setting>,
}

#[derive(Debug)]
pub struct Setting {
    /// With its section, like `node.id`.
    pub name: String,
    /// The default in TOML; empty if there is none.
    pub default: String,
    /// The setting's documentation.
    pub meaning: String,
}

/// All sections with their settings.
///
/// # Errors
/// When `dtkv-node` does not print them.
pub fn sections() -> Result<Vec<Section>> {
    let output = Command::new(host::program("dtkv-node")?).args(["config", "--print-default"]).output()?;
    let text = String::from_utf8(output.stdout).context("the default file is text")?;
    let mut sections: Vec<Section> = Vec::new();
    let mut comment = Vec::new();
    for line in text.lines() {
        if let Some(text) = line.strip_prefix("# ") {
            comment.push(text);
            continue;
        }
        let meaning = std::mem::take(&mut comment).join(" ");
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            sections.push(Section { name: name.to_owned(), meaning, settings: Vec::new() });
        } else if let Some((key, default)) = line.strip_prefix('#').and_then(|rest| rest.split_once(" =")) {
            let section = sections.last_mut().context("a setting outside of a section")?;
            let name = format!("{}.{key}", section.name);
            section.settings.push(Setting { name, default: default.trim().to_owned(), meaning });
        }
    }
    ensure!(sections.len() > 5, "only {} sections were found", sections.len());
    Ok(sections)
}

/// The name of every setting, like `node.id`.
///
/// # Errors
/// As [`sections`].
pub fn settings() -> Result<BTreeSet<String>> {
    Ok(sections()?.into_iter().flat_map(|section| section.settings).map(|setting| setting.name).collect())
}
