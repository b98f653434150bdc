//! Decides which documents of a file Spring Boot would use.

mod expression;

use super::documents::Part;
use crate::error::{Error, Result};
use crate::notes::Notes;
use std::collections::{BTreeSet, HashMap};

const DEFAULT: &str = "default";

/// A Spring key that affects which documents apply.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Kind {
    OnProfile,
    OnPlatform,
    Active,
    Include,
    Default,
    Group(String),
}

/// One occurrence of such a key in the file, or one item of its list.
pub struct Setting {
    pub kind: Kind,
    pub text: String,
    pub line: u32,
    /// The position of its entry.
    pub at: usize,
}

impl Kind {
    pub fn of(name: &str) -> Option<Kind> {
        let is_index = |text: &str| text.trim_end_matches(']').parse::<u32>().is_ok();
        let list = name.rsplit_once(['.', '[']).filter(|(_, last)| is_index(last));
        let name = list.map_or(name, |(list, _)| list);
        if let Some(group) = name.strip_prefix("spring.profiles.group.") {
            return Some(Kind::Group(group.to_owned()));
        }
        match relaxed(name).as_str() {
            // The second name is that of versions before 2.4.
            "spring.config.activate.onprofile" | "spring.profiles" => Some(Kind::OnProfile),
            "spring.config.activate.oncloudplatform" => Some(Kind::OnPlatform),
            "spring.profiles.active" => Some(Kind::Active),
            "spring.profiles.include" => Some(Kind::Include),
            "spring.profiles.default" => Some(Kind::Default),
            _ => None,
        }
    }

    pub fn is_condition(&self) -> bool {
        matches!(self, Kind::OnProfile | Kind::OnPlatform)
    }
}

impl Setting {
    fn items(&self) -> impl Iterator<Item = &str> {
        self.text.split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// Spring fills in `${name}`, and Maven `@name@`.
    fn has_placeholder(&self) -> bool {
        self.text.contains("${") || self.text.matches('@').count() > 1
    }
}

/// Normalizes a key as Spring's relaxed binding does: `max-size`, `max_size` and `maxSize` are one name, and every dot
/// makes a level.
pub fn relaxed(key: &str) -> String {
    key.replace("%2E", ".").replace(['-', '_'], "").to_ascii_lowercase()
}

fn is_conditional(part: &Part) -> bool {
    part.settings.iter().any(|setting| setting.kind.is_condition())
}

/// Returns the documents that apply. `chosen` takes the place of `spring.profiles.active`.
pub fn select(parts: Vec<Part>, chosen: &[String], notes: &mut Notes) -> Result<Vec<Part>> {
    note_unknown(&parts, chosen, notes);
    if !parts.iter().any(is_conditional) {
        return Ok(parts);
    }
    let active = active(&parts, chosen)?;
    let text = match chosen {
        [] => "the active profiles are those that Spring would take from the file; --profile chooses others",
        _ => "these profiles are active",
    };
    active.iter().for_each(|name| notes.key(text, name.as_bytes()));
    let mut selected = Vec::new();
    for part in parts {
        if applies(&part, &active, notes)? {
            selected.push(part);
        }
    }
    Ok(selected)
}

/// Warns about chosen profiles that no document names. A mistyped profile would otherwise look like one without
/// settings.
fn note_unknown(parts: &[Part], chosen: &[String], notes: &mut Notes) {
    let names = |setting: &Setting, name: &str| match &setting.kind {
        Kind::OnProfile => setting.items().flat_map(expression::tokens).any(|token| token == name),
        Kind::Group(group) => group == name,
        _ => false,
    };
    for name in chosen.iter().filter(|name| *name != DEFAULT) {
        if !parts.iter().flat_map(|part| &part.settings).any(|setting| names(setting, name)) {
            notes.key("no document names this profile, and other files are not read", name.as_bytes());
        }
    }
}

fn active(parts: &[Part], chosen: &[String]) -> Result<BTreeSet<String>> {
    let general = general_settings(parts);
    let of = |kind: Kind| general.get(&kind).into_iter().flatten();
    let names = |kind: Kind| of(kind).flat_map(|setting| setting.items()).map(str::to_owned);
    let mut pending: Vec<String> = chosen.to_vec();
    if chosen.is_empty() {
        let mut deciding = of(Kind::Active).chain(of(Kind::Include)).chain(of(Kind::Default));
        if let Some(setting) = deciding.find(|setting| setting.has_placeholder()) {
            let cause = "a placeholder decides which profiles are active; name them with --profile";
            return Err(Error::at(setting.line, cause));
        }
        pending.extend(names(Kind::Active));
    }
    pending.extend(names(Kind::Include));
    if pending.is_empty() {
        pending.extend(names(Kind::Default));
    }
    if pending.is_empty() {
        pending.push(DEFAULT.to_owned());
    }
    let mut active = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if active.insert(name.clone()) {
            pending.extend(names(Kind::Group(name)));
        }
    }
    Ok(active)
}

/// Collects the settings of the unconditional documents. Includes accumulate; for any other setting, the last document
/// wins.
fn general_settings(parts: &[Part]) -> HashMap<Kind, Vec<&Setting>> {
    let mut general: HashMap<Kind, Vec<&Setting>> = HashMap::new();
    for part in parts.iter().filter(|part| !is_conditional(part)) {
        for setting in part.settings.iter().filter(|setting| setting.kind != Kind::Include) {
            general.remove(&setting.kind);
        }
        for setting in &part.settings {
            general.entry(setting.kind.clone()).or_default().push(setting);
        }
    }
    general
}

fn applies(part: &Part, active: &BTreeSet<String>, notes: &mut Notes) -> Result<bool> {
    if !is_conditional(part) {
        return Ok(true);
    }
    if part.settings.iter().any(|setting| setting.kind == Kind::OnPlatform) {
        notes.line("documents for a cloud platform are left out; --document imports one", part.line);
        return Ok(false);
    }
    let mut is_met = false;
    for setting in part.settings.iter().filter(|setting| setting.kind == Kind::OnProfile) {
        is_met |= is_any_met(setting, active)?;
    }
    if !is_met {
        notes.line("documents of other profiles are left out", part.line);
        return Ok(false);
    }
    let mut activating =
        part.settings.iter().filter(|setting| matches!(setting.kind, Kind::Active | Kind::Include));
    if let Some(setting) = activating.find(|setting| setting.items().any(|name| !active.contains(name))) {
        let cause = "the document of a profile activates others, which Spring refuses since 2.4; add them to --profile";
        return Err(Error::at(setting.line, cause));
    }
    Ok(true)
}

fn is_any_met(setting: &Setting, active: &BTreeSet<String>) -> Result<bool> {
    if setting.has_placeholder() {
        return Err(Error::at(setting.line, "the profile of a document is a placeholder; fill it in"));
    }
    let cause = "expected a profile, or an expression like a & (b | !c); & and | together need parentheses";
    let results: Option<Vec<bool>> = setting.items().map(|item| expression::holds(item, active)).collect();
    Ok(results.ok_or_else(|| Error::at(setting.line, cause))?.contains(&true))
}
