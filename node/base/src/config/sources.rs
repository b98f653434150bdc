//! Reads settings from their sources and collects everything that is wrong with them.

use super::value::shown;
use super::{Config, SETTINGS, Setting};
use dtkv_text::input;
use std::collections::HashMap;
use std::ffi::OsString;
use std::fmt;
use std::path::Path;
use toml::Value;

/// One error in the configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigError {
    /// Key, value and origin.
    pub subject: String,
    /// The broken rule, and what to do.
    pub problem: String,
}

/// All errors in the configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let n = self.0.len();
        write!(f, "the configuration has {n} error{}:", if n == 1 { "" } else { "s" })?;
        self.0.iter().try_for_each(|error| write!(f, "\n  {}: {}", error.subject, error.problem))
    }
}

impl std::error::Error for ConfigErrors {}

/// Settings in the order in which they were added; later ones win.
#[derive(Default)]
pub struct Sources {
    found: Vec<Found>,
    errors: Vec<ConfigError>,
}

struct Found {
    name: String,
    value: Value,
    origin: String,
}

impl Sources {
    /// Adds the text of a file; `name` is for error messages.
    pub fn file(&mut self, name: &str, text: &str) {
        match text.parse::<toml::Table>() {
            Ok(table) => self.table(name, table),
            Err(error) => self.error(name, error.to_string().trim_end().replace('\n', "\n    ")),
        }
    }

    /// Adds a file.
    pub fn path(&mut self, path: &Path) {
        let name = path.display().to_string();
        match input::read_file(path) {
            Ok(text) => self.file(&name, &text),
            Err(error) => self.error(&name, error.to_string()),
        }
    }

    fn table(&mut self, origin: &str, table: toml::Table) {
        for (section, value) in table {
            match value {
                Value::Table(settings) => {
                    for (key, value) in settings {
                        self.add(format!("{section}.{key}"), value, origin.to_owned());
                    }
                }
                _ => self.error(&format!("{section} ({origin})"), unknown("setting", &section)),
            }
        }
    }

    /// Adds environment variables. Variables that do not begin with the name of a section are ignored. An
    /// empty variable counts as unset, because that is how Docker Compose files leave one out.
    pub fn environment(&mut self, variables: impl IntoIterator<Item = (OsString, OsString)>) {
        let by_variable: HashMap<String, &Setting> = SETTINGS.iter().map(|s| (s.variable(), s)).collect();
        for (variable, value) in variables {
            let Ok(variable) = variable.into_string() else { continue };
            let origin = format!("environment {variable}");
            match (by_variable.get(&variable), value.into_string()) {
                (_, Ok(value)) if value.is_empty() => {}
                (Some(setting), Ok(value)) => self.add(setting.name(), Value::String(value), origin),
                (Some(_), Err(_)) => self.error(&origin, "is not UTF-8".to_owned()),
                (None, _) if looks_like_a_setting(&variable) => {
                    let close = closest(&variable, by_variable.keys().map(String::as_str));
                    self.error(&origin, format!("no such setting{}", suggestion(close)));
                }
                (None, _) => {}
            }
        }
    }

    /// Adds `--set section.key=value`.
    pub fn flag(&mut self, assignment: &str) {
        match assignment.split_once('=') {
            Some((name, value)) => self.option("--set", name.trim(), value),
            None => self.error(&format!("--set {assignment}"), "expected section.key=value".to_owned()),
        }
    }

    /// Adds a flag that is short for one setting.
    pub fn option(&mut self, flag: &str, name: &str, value: &str) {
        self.add(name.to_owned(), Value::String(value.to_owned()), flag.to_owned());
    }

    fn add(&mut self, name: String, value: Value, origin: String) {
        self.found.push(Found { name, value, origin });
    }

    fn error(&mut self, subject: &str, problem: String) {
        self.errors.push(ConfigError { subject: subject.to_owned(), problem });
    }

    /// Builds and validates the configuration.
    ///
    /// # Errors
    /// All errors together.
    pub fn load(self) -> Result<Config, ConfigErrors> {
        let mut config = Config::default();
        let mut errors = self.errors;
        let mut subjects = HashMap::new();
        for Found { name, value, origin } in self.found {
            let subject = format!("{name} = {} ({origin})", shown(&value));
            let set = match SETTINGS.iter().find(|setting| setting.name() == name) {
                Some(setting) => (setting.set)(&mut config, &value),
                None => Err(unknown("setting", &name)),
            };
            match set {
                Ok(()) => drop(subjects.insert(name, subject)),
                Err(problem) => errors.push(ConfigError { subject, problem }),
            }
        }
        if config.access.loopback_operates && subjects.contains_key("access.loopback_operates") {
            config.access.loopback_overrides_rules.get_or_insert(true);
        }
        for (name, problem) in config.validate() {
            let subject = subjects.get(name).cloned().unwrap_or_else(|| name.to_owned());
            errors.push(ConfigError { subject, problem });
        }
        if errors.is_empty() { Ok(config) } else { Err(ConfigErrors(errors)) }
    }
}

/// Whether a variable looks like a misspelt setting: it begins with the name of a section. For a service
/// named `dtkv-node`, Kubernetes sets variables like `DTKV_NODE_SERVICE_HOST`, which do not count.
fn looks_like_a_setting(variable: &str) -> bool {
    let of_a_section =
        |setting: &Setting| variable.starts_with(&format!("DTKV_{}_", setting.section.to_ascii_uppercase()));
    let of_a_service =
        ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_"].iter().any(|part| variable.contains(part))
            || variable.ends_with("_PORT");
    !of_a_service && SETTINGS.iter().any(of_a_section)
}

fn unknown(what: &str, name: &str) -> String {
    let names: Vec<String> = SETTINGS.iter().map(Setting::name).collect();
    format!("no such {what}{}", suggestion(closest(name, names.iter().map(String::as_str))))
}

fn suggestion(close: Option<String>) -> String {
    match close {
        Some(name) => format!("; did you mean {name}?"),
        None => "; `dtkv-node config --print-default` shows all of them".to_owned(),
    }
}

/// The known name that is closest to `name`, if any is close enough.
fn closest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    let near = known.map(|candidate| (distance(name, candidate), candidate)).min();
    near.filter(|(distance, _)| *distance <= name.len() / 3).map(|(_, candidate)| candidate.to_owned())
}

/// The Levenshtein distance.
fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.bytes().enumerate() {
            let replaced = diagonal + usize::from(x != y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_distance_counts_insertions_deletions_and_replacements() {
        for (a, b, expected) in
            [("", "abc", 3), ("abc", "abc", 0), ("format", "fromat", 2), ("kitten", "sitting", 3)]
        {
            assert_eq!(distance(a, b), expected, "{a} {b}");
        }
    }

    #[test]
    fn file_is_read_however_editors_save_it() {
        let text = "\u{feff}[node]\r\nid = 7\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().expect("a file");
        for bytes in [text.as_bytes(), &utf16] {
            std::fs::write(file.path(), bytes).expect("written");
            let mut sources = Sources::default();
            sources.path(file.path());
            assert_eq!(sources.load().expect("valid").node.id, Some(7));
        }
    }

    #[test]
    fn nothing_near_gives_no_suggestion() {
        assert_eq!(closest("zzzzzz", ["raft.park_after_ms"].into_iter()), None);
    }
}
