//! Detects the format of a file from its name and its first bytes, the *head*.

use super::comments::Comments;
use super::{csv, env};
use crate::error::{Error, Result};
use crate::format::{Format, PROPERTIES_MARK};
use json_event_parser::{JsonEvent, SliceJsonParser};

/// Enough for etcd's header and its first key.
const EVENTS_MAX: usize = 64;

pub const INI: &str = "INI files are not read, because their dialects differ; convert one to TOML, and name that with --format toml";
pub const ETCD_2: &str = "dumps of etcd's version 2 are not read; convert it with jq '[.. | objects | \
    select(.value and (.ttl | not)) | {key, value}]', and import that with --format json --separator / --strip-prefix /";

/// Detects the format from any extension of the name, so `.env.local` and `app.yaml.example` work too.
pub fn by_name(path: &str) -> Option<Format> {
    extensions(path).find_map(|extension| match extension.as_str() {
        "yml" => Some(Format::Yaml),
        "jsonc" => Some(Format::Json),
        "ndjson" => Some(Format::Jsonl),
        "tsv" => Some(Format::Csv),
        "consul" | "etcd" => None,
        other => other.parse().ok(),
    })
}

/// The extensions of a file's name in lower case, the last one first.
fn extensions(path: &str) -> impl Iterator<Item = String> {
    let name = path.rsplit('/').next().unwrap_or_default();
    name.split_once('.').into_iter().flat_map(|(_, all)| all.rsplit('.')).map(str::to_ascii_lowercase)
}

pub fn format(path: &str, head: &str) -> Result<Format> {
    match by_name(path) {
        // Our export marker overrides the name. Read as another format, a truncated export would pass for a complete
        // file.
        _ if head.starts_with(r#"{"dtkv_export":1"#) => Ok(Format::Jsonl),
        Some(Format::Json) => kind_of_json(head, Format::Json),
        Some(format) => Ok(format),
        // An INI file can be valid in another format, in which its quotes, comments and backslashes mean other things.
        None if extensions(path).any(|extension| extension == "ini") => Err(Error::new(INI)),
        None => by_content(head),
    }
}

pub fn ambiguous(line: u32) -> Error {
    Error::at(line, "env, properties and toml read this line differently; name the format with --format")
}

fn by_content(head: &str) -> Result<Format> {
    if head.starts_with(PROPERTIES_MARK) {
        return Ok(Format::Properties);
    }
    if head.trim_start().starts_with('/')
        && Comments::default().blank(head).trim_start().starts_with(['{', '['])
    {
        return kind_of_json(head, Format::Jsonl);
    }
    let mut lines = (1..)
        .zip(head.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', '!']));
    let Some((line, first)) = lines.next() else { return Ok(Format::Properties) };
    let has_header = csv::find_header(head).map(|(above, _)| above as u32 + 1);
    let before_colon = first.split_once(": ").map(|(name, _)| name).or(first.strip_suffix(':'));
    let is_yaml = before_colon.is_some_and(|name| !name.contains('=') || name.starts_with('"'))
        || ["---", "%YAML", "- ", "? "].iter().any(|start| first.starts_with(start));
    let is_variable = env::assignment(first).is_some_and(|(name, value)| {
        !first.starts_with(name)
            || (!name.contains('.') && (name == name.to_uppercase() || value.starts_with(['\'', '"'])))
    });
    Ok(match first {
        _ if is_table(first) => Format::Toml,
        _ if first.starts_with(';') && head.lines().any(is_table) => return Err(Error::at(line, INI)),
        _ if first.starts_with(['{', '[']) => return kind_of_json(head, Format::Jsonl),
        _ if has_header == Some(line) || (has_header.is_some() && first.starts_with("sep=")) => Format::Csv,
        _ if is_yaml => Format::Yaml,
        _ if first.contains(" = ") && toml::de::DeTable::parse(head).is_ok() => Format::Toml,
        _ if is_variable => Format::Env,
        _ if first.contains('=') && lines.any(|(_, line)| is_table(line)) => Format::Toml,
        _ if first.contains('=') => Format::Properties,
        _ if has_header.is_some() => Format::Csv,
        _ => {
            return Err(Error::at(
                line,
                "cannot recognize the format; remove a title, or name the format with --format",
            ));
        }
    })
}

/// Whether the line begins a table of TOML.
fn is_table(line: &str) -> bool {
    line.starts_with('[') && line.trim_start_matches(['[', ' ']).starts_with(char::is_alphabetic)
}

fn events(head: &str) -> Vec<JsonEvent<'_>> {
    SliceJsonParser::new(head.as_bytes()).map_while(Result::ok).take(EVENTS_MAX).collect()
}

fn is_name(event: &JsonEvent, names: &[&str]) -> bool {
    matches!(event, JsonEvent::ObjectKey(name) if names.iter().any(|wanted| name.eq_ignore_ascii_case(wanted)))
}

/// Whether the object that begins with these events has the field, before any nested one.
fn has_field(events: &[JsonEvent], name: &str) -> bool {
    let [JsonEvent::StartObject, fields @ ..] = events else { return false };
    let is_flat = |event: &&JsonEvent| !matches!(event, JsonEvent::StartObject | JsonEvent::EndObject);
    fields.iter().take_while(is_flat).any(|event| is_name(event, &[name]))
}

/// Whether it is the answer of etcd's HTTP gateway, whose numbers are strings.
fn is_of_gateway(events: &[JsonEvent]) -> bool {
    let has = |name: &str| events.iter().any(|event| is_name(event, &[name]));
    (has("cluster_id") && has("raft_term")) || (has("kvs") && has("mod_revision"))
}

/// Whether it is a tree of etcd's version 2, with or without the answer around it. Our own JSON exports have only
/// strings, so they never match.
fn is_of_etcd_2(events: &[JsonEvent]) -> bool {
    let is_sign = |pair: &[JsonEvent]| match pair[1] {
        JsonEvent::Number(_) => is_name(&pair[0], &["modifiedIndex"]),
        JsonEvent::Boolean(true) => {
            is_name(&pair[0], &["dir"]) && events.iter().any(|it| is_name(it, &["nodes"]))
        }
        _ => false,
    };
    let is_top = |name| is_name(name, &["action", "node", "key", "dir", "nodes"]);
    matches!(events, [JsonEvent::StartObject, name, ..] if is_top(name)) && events.windows(2).any(is_sign)
}

/// Whether the JSON is a list of objects with a key and a value.
pub fn has_records(head: &str) -> bool {
    matches!(&events(head)[..], [JsonEvent::StartArray, first @ ..] if has_field(first, "key") && has_field(first, "value"))
}

/// Distinguishes the JSON-based formats. `of_one_record` is the result for a single line with the fields `key` and
/// `value`, which is valid in two formats.
fn kind_of_json(head: &str, of_one_record: Format) -> Result<Format> {
    let head = &Comments::default().blank(head);
    let events = events(head);
    // Require a numeric value: our own JSON exports have only strings, so a field name alone proves nothing.
    let has_number = |names| {
        events.windows(2).any(|pair| is_name(&pair[0], names) && matches!(pair[1], JsonEvent::Number(_)))
    };
    let (first, rest) = head.trim_start().split_once('\n').unwrap_or((head, ""));
    let is_one_line = first.trim_end().ends_with('}') || rest.is_empty();
    Ok(match &events[..] {
        [JsonEvent::StartArray, first @ ..] if has_field(first, "key") && has_field(first, "flags") => {
            Format::Consul
        }
        _ if has_records(head) => {
            return Err(Error::at(
                1,
                "a list of keys and values: add --format consul if the values are Base64, or else --format json",
            ));
        }
        [_, name, ..]
            if is_name(name, &["header", "kvs", "count"])
                && (has_number(&["cluster_id", "raft_term", "mod_revision"]) || is_of_gateway(&events)) =>
        {
            Format::Etcd
        }
        _ if has_number(&["dtkv_export", "dtkv_end"]) => Format::Jsonl,
        _ if is_one_line && rest.trim_start().starts_with('{') => Format::Jsonl,
        _ if is_of_etcd_2(&events) => return Err(Error::new(ETCD_2)),
        first if is_one_line && has_field(first, "key") && has_field(first, "value") => of_one_record,
        _ => Format::Json,
    })
}
