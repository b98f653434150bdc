//! Turns keys into environment variables. Messages name keys and variables, never values.

use super::protected::is_protected;
use crate::args::RunArgs;
use crate::commands::follow::name_of;
use bytes::Bytes;
use dtkv_client::names::key_to_path;
use dtkv_client::selection::Nodes;
use std::collections::{BTreeMap, BTreeSet};

/// Linux refuses to start a program with a longer `NAME=VALUE`. A restart must detect that before it stops the old
/// process.
const VARIABLE_BYTES_MAX: usize = (128 << 10) - 1;
/// Half of the usual limit of Linux, which leaves space for arguments and inherited variables.
const BYTES_MAX: usize = 1 << 20;
/// Each variable also has an `=`, a final NUL and a pointer.
const OVERHEAD_BYTES: usize = 10;
const NAMES_SHOWN_MAX: usize = 10;

pub type Variables = BTreeMap<String, Bytes>;

/// Variables with the keys that they come from.
type Sources<'a> = BTreeMap<String, (&'a Bytes, &'a Bytes)>;

pub fn from(snapshot: &Nodes, args: &RunArgs) -> Result<Variables, String> {
    let mut sources = Sources::new();
    for directory in &args.directories {
        if !directory.is_optional || snapshot.get(directory.key.as_bytes()).is_some() {
            sources.extend(of_directory(snapshot, directory.key.as_bytes(), args)?);
        }
    }
    for (name, key) in &args.key {
        let shown = name_of(key.0.as_bytes());
        let node =
            snapshot.get(key.0.as_bytes()).ok_or(format!("the key {shown} does not exist; create it"))?;
        let value = node.value.as_ref().ok_or(format!("{shown} is a directory; name it with --env"))?;
        sources.insert(name.clone(), (&node.key, value));
    }
    if sources.is_empty() && args.directories.iter().any(|directory| !directory.is_optional) {
        return Err("there is no value below the directories of --env; create one".into());
    }
    let mut bytes = 0;
    for (name, (key, value)) in &sources {
        check(name, key, value, args)?;
        bytes += name.len() + value.len() + OVERHEAD_BYTES;
    }
    if bytes > BYTES_MAX {
        return Err(format!(
            "the variables have {bytes} bytes, and the limit is 1 MiB; use dtkv render for large values"
        ));
    }
    Ok(sources.into_iter().map(|(name, (_, value))| (name, Bytes::copy_from_slice(value))).collect())
}

fn of_directory<'a>(snapshot: &'a Nodes, directory: &[u8], args: &RunArgs) -> Result<Sources<'a>, String> {
    let shown = name_of(directory);
    let node = snapshot.get(directory).ok_or(format!("the directory {shown} does not exist; create it"))?;
    if !node.dir {
        return Err(format!("{shown} is a value, not a directory; name it with --key NAME={shown}"));
    }
    // Skip the entries of locks: they are not settings, and would restart the command with each new holder.
    let locks = snapshot.below(directory).filter(|node| node.lock);
    let entries: BTreeSet<&Bytes> =
        locks.flat_map(|lock| snapshot.below(&lock.key)).map(|entry| &entry.key).collect();
    let mut sources = Sources::new();
    for node in snapshot.below(directory).filter(|node| !entries.contains(&node.key)) {
        let Some(value) = &node.value else { continue };
        let start = if directory.is_empty() { 0 } else { directory.len() + 1 };
        let name = name_from(&node.key[start..], args);
        if let Some((other, _)) = sources.insert(name.clone(), (&node.key, value)) {
            let one = name_of(other);
            let other = name_of(&node.key);
            return Err(format!(
                "the keys {one} and {other} both give the variable {name}; rename or remove one"
            ));
        }
    }
    Ok(sources)
}

/// The name for the part of a key that follows its directory.
fn name_from(rest: &[u8], args: &RunArgs) -> String {
    let letter = |c: char| match c {
        c if !c.is_ascii_alphanumeric() => '_',
        c if args.keep_case => c,
        c => c.to_ascii_uppercase(),
    };
    let name: String = String::from_utf8_lossy(&key_to_path(rest, "_")).chars().map(letter).collect();
    format!("{}{name}", args.prefix.as_deref().unwrap_or_default())
}

fn check(name: &str, key: &[u8], value: &[u8], args: &RunArgs) -> Result<(), String> {
    let key = name_of(key);
    let is_named = args.allow.iter().chain(args.key.iter().map(|(name, _)| name)).any(|named| named == name);
    if !name.starts_with(|c: char| !c.is_ascii_digit()) {
        Err(format!(
            "the key {key} gives the name \"{name}\", which shells would drop; rename it, or add --prefix"
        ))
    } else if is_protected(name) && !is_named {
        Err(format!(
            "the key {key} would set {name}, which can change what the command runs or trusts; remove the key, or \
             add --allow {name}"
        ))
    } else if value.contains(&0) {
        Err(format!("the value of {key} has a NUL byte, which no variable can hold; store it as Base64"))
    } else if name.len() + 1 + value.len() > VARIABLE_BYTES_MAX {
        Err(format!("the value of {key} does not fit into the 128 KiB of a variable; use dtkv render for it"))
    } else {
        Ok(())
    }
}

/// The names of the variables that differ, for the log.
pub fn differences(old: &Variables, new: &Variables) -> String {
    let all: BTreeSet<&str> = old.keys().chain(new.keys()).map(String::as_str).collect();
    let names: Vec<&str> = all.into_iter().filter(|name| old.get(*name) != new.get(*name)).collect();
    match names.split_at_checked(NAMES_SHOWN_MAX) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
