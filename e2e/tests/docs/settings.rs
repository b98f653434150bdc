//! Settings of nodes that pages name between backquotes, like `raft.park_after_ms` or `watch.history_*`.

use super::pages;
use anyhow::Result;
use dtkv_e2e::released::settings;
use std::collections::BTreeSet;

/// Whether a name is that of a setting, or fits one with a `*` in it.
fn names_one(name: &str, existing: &BTreeSet<String>) -> bool {
    let (begin, end) = name.split_once('*').unwrap_or((name, ""));
    existing.iter().any(|setting| {
        if name.contains('*') {
            setting.starts_with(begin) && setting.ends_with(end)
        } else {
            setting == name
        }
    })
}

#[test]
fn settings_exist() -> Result<()> {
    let existing = settings()?;
    let sections: BTreeSet<&str> = existing.iter().filter_map(|name| Some(name.split_once('.')?.0)).collect();
    let mut checked = 0;
    let mut unknown = Vec::new();
    for page in pages::all()? {
        for line in page.lines.iter().filter(|line| line.block.is_none()) {
            for code in pages::inline_code(&line.text) {
                let name = code.split([' ', '=']).next().unwrap_or_default();
                let is_key = |key: &str| {
                    !key.is_empty() && key.chars().all(|c| c.is_ascii_lowercase() || "_*".contains(c))
                };
                let Some((section, key)) = name.split_once('.') else { continue };
                if !sections.contains(section)
                    || !is_key(key)
                    || ["rs", "crt", "key", "toml", "local"].contains(&key)
                {
                    continue;
                }
                checked += 1;
                if !names_one(name, &existing) {
                    unknown.push(format!("{}:{}: {name}", page.path.display(), line.number));
                }
            }
        }
    }
    assert!(unknown.is_empty(), "settings that do not exist:\n{}", unknown.join("\n"));
    assert!(checked > 10, "only {checked} settings were found");
    Ok(())
}
