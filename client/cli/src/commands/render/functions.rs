//! The functions with which a template reads keys.

use super::binary::Binary;
use super::list;
use crate::commands::follow::{name_of, read_failure};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Node;
use dtkv_client::limits::check_key_or_root;
use dtkv_client::names::{path_to_key, unescape};
use dtkv_client::selection::{Nodes, Reach, Selection};
use minijinja::value::Rest;
use minijinja::{Environment, Error, ErrorKind, Value};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The most keys that a template may read separately. Each needs a watch.
const WANTED_MAX: usize = 10_000;
/// Bounds the recursion of `tree`.
const LEVELS_MAX: usize = 64;

/// A request from the template's thread for keys that the snapshot lacks.
pub type Request = (Selection, oneshot::Sender<Result<Nodes, CommandError>>);

/// The keys that are available to one rendering pass.
#[derive(Default)]
pub struct Keys {
    /// The keys that the snapshot covers.
    known: Selection,
    pub snapshot: Nodes,
    store: Option<mpsc::UnboundedSender<Request>>,
    /// The keys that the template has asked for.
    pub wanted: Selection,
    /// Whether the snapshot has nodes from several moments.
    pub is_mixed: bool,
    pub has_failed_to_read: bool,
    /// The error with which a function aborted the pass.
    pub failure: Option<CommandError>,
}

type Function = fn(&mut Keys, &[u8], Option<Value>) -> Result<Value, CommandError>;

pub fn add(environment: &mut Environment<'static>, keys: &Arc<Mutex<Keys>>) {
    let functions: [(&str, Function); 5] =
        [("get", get), ("get_bytes", get_bytes), ("exists", exists), ("ls", ls), ("tree", tree)];
    for (name, function) in functions {
        let keys = keys.clone();
        environment.add_function(
            name,
            move |key: &str, Rest(mut rest): Rest<Value>| -> Result<Value, Error> {
                let default = rest.pop();
                if !rest.is_empty() {
                    return Err(ErrorKind::TooManyArguments.into());
                }
                let mut keys = keys.lock();
                checked(key).and_then(|key| function(&mut keys, key, default)).map_err(|failure| {
                    keys.failure = Some(failure);
                    ErrorKind::InvalidOperation.into()
                })
            },
        );
    }
}

/// Validates a key. The error does not quote it, because a secret value may have been passed by mistake.
fn checked(key: &str) -> Result<&[u8], CommandError> {
    let own = if key == "." { "" } else { key }.as_bytes();
    match check_key_or_root(own) {
        Ok(()) if !key.is_empty() => Ok(own),
        _ => Err(CommandError::usage(
            "the key is not valid; use one like app.db.url, without blanks or empty levels",
        )),
    }
}

impl Keys {
    pub fn new(known: Selection, snapshot: Nodes, store: mpsc::UnboundedSender<Request>) -> Keys {
        Keys { known, snapshot, store: Some(store), ..Keys::default() }
    }

    fn find(&mut self, key: &[u8], reach: Reach) -> Result<Option<&Node>, CommandError> {
        self.wanted.add(key, reach);
        if self.wanted.iter().len() > WANTED_MAX {
            return Err(CommandError::usage(format!(
                "the template reads more than {WANTED_MAX} single keys; read their directory with ls or tree first"
            )));
        }
        if !self.known.covers(key, reach) {
            self.read(key, reach).inspect_err(|_| self.has_failed_to_read = true)?;
        }
        if self.snapshot.get(key).is_none() && key.contains(&b'/') {
            self.check_path(key)?;
        }
        Ok(self.snapshot.get(key))
    }

    /// Fails if a missing key is a path, as in a template for Consul or etcd, and exists with dots. The template would
    /// otherwise take its default for ever.
    fn check_path(&mut self, path: &[u8]) -> Result<(), CommandError> {
        for key in dotted_keys(&String::from_utf8_lossy(path)) {
            if self.probe(key.as_bytes())? {
                let path = name_of(path);
                let key = name_of(key.as_bytes());
                return Err(CommandError::refused(format!(
                    "{path} does not exist, but {key} does; dots make levels, and a slash is part of a name"
                )));
            }
        }
        Ok(())
    }

    /// Whether a key exists that the template has not named. One that the caller may not read counts as missing.
    fn probe(&mut self, key: &[u8]) -> Result<bool, CommandError> {
        if !self.known.covers(key, Reach::Node) {
            match self.read(key, Reach::Node) {
                Err(error) if error.exit == Exit::Refused => return Ok(false),
                read => read.inspect_err(|_| self.has_failed_to_read = true)?,
            }
        }
        self.wanted.add(key, Reach::Node);
        Ok(self.snapshot.get(key).is_some())
    }

    fn read(&mut self, key: &[u8], reach: Reach) -> Result<(), CommandError> {
        let (answer, nodes) = oneshot::channel();
        if let Some(store) = &self.store {
            // If the command is ending, the request is dropped, and so is `answer`.
            let _ = store.send((Selection::one(key, reach), answer));
        }
        let nodes = nodes.blocking_recv().map_err(|_| CommandError::failed("the command is ending"))??;
        self.is_mixed = true;
        self.known.add(key, reach);
        self.snapshot.add(nodes.into_nodes()).map_err(read_failure)
    }

    /// Whether the directory exists.
    fn has_directory(&mut self, key: &[u8]) -> Result<bool, CommandError> {
        match self.find(key, Reach::Tree)? {
            Some(node) if !node.dir => Err(CommandError::refused(format!(
                "{} is a value, not a directory; read it with get",
                name_of(key)
            ))),
            node => Ok(node.is_some()),
        }
    }
}

/// The keys that a path may stand for: as an import stores it, with or without its outer slashes, and with plain dots.
fn dotted_keys(path: &str) -> BTreeSet<String> {
    let inner = path.trim_matches('/');
    let keys =
        [path_to_key(path.trim_end_matches('/'), "/"), path_to_key(inner, "/"), inner.replace('/', ".")];
    keys.into_iter().filter(|key| check_key_or_root(key.as_bytes()).is_ok()).collect()
}

fn get(keys: &mut Keys, key: &[u8], default: Option<Value>) -> Result<Value, CommandError> {
    match keys.find(key, Reach::Node)? {
        Some(node) => text(node),
        None => default.ok_or_else(|| missing(key, "get(KEY, \"text\")")),
    }
}

fn get_bytes(keys: &mut Keys, key: &[u8], default: Option<Value>) -> Result<Value, CommandError> {
    match keys.find(key, Reach::Node)? {
        Some(node) if !node.dir => Ok(Binary::value(node.value.clone().unwrap_or_default())),
        _ => get(keys, key, default),
    }
}

fn exists(keys: &mut Keys, key: &[u8], _: Option<Value>) -> Result<Value, CommandError> {
    Ok(keys.find(key, Reach::Node)?.is_some().into())
}

fn ls(keys: &mut Keys, key: &[u8], default: Option<Value>) -> Result<Value, CommandError> {
    if !keys.has_directory(key)? {
        return default.ok_or_else(|| missing(key, "ls(DIR, [])"));
    }
    let mut children: Vec<_> = keys.snapshot.children(key).map(|node| (name(node), child(node))).collect();
    list::sort(&mut children);
    Ok(children.into_iter().map(|(_, child)| child).collect())
}

fn tree(keys: &mut Keys, key: &[u8], default: Option<Value>) -> Result<Value, CommandError> {
    if !keys.has_directory(key)? {
        return default.ok_or_else(|| missing(key, "tree(DIR, {})"));
    }
    nested(&keys.snapshot, key, LEVELS_MAX)
}

fn child(node: &Node) -> Value {
    // An error value fails the template only if it is used. An undefined value would pass through `join` as an empty
    // string.
    let invalid = |failure: CommandError| Error::new(ErrorKind::InvalidOperation, failure.message).into();
    Value::from_pairs([
        ("name", Value::from(name(node))),
        ("key", String::from_utf8_lossy(&node.key).into()),
        ("value", text(node).unwrap_or_else(invalid)),
        ("dir", node.dir.into()),
        ("temporary", node.temp.into()),
    ])
}

fn nested(snapshot: &Nodes, key: &[u8], levels: usize) -> Result<Value, CommandError> {
    let Some(levels) = levels.checked_sub(1) else {
        let message =
            format!("{} is more than {LEVELS_MAX} levels deep in the tree; read it with ls", name_of(key));
        return Err(CommandError::refused(message));
    };
    let mut entries = Vec::new();
    for node in snapshot.children(key).filter(|node| !node.lock) {
        let value = if node.dir { nested(snapshot, &node.key, levels)? } else { text(node)? };
        entries.push((name(node), value));
    }
    Ok(list::map(entries))
}

/// The last segment of the key, unescaped.
fn name(node: &Node) -> String {
    let segment = node.key.rsplit(|byte| *byte == b'.').next().unwrap_or_default();
    String::from_utf8(unescape(segment)).unwrap_or_else(|_| String::from_utf8_lossy(segment).into_owned())
}

fn text(node: &Node) -> Result<Value, CommandError> {
    if node.dir {
        let message = format!("{} is a directory; read it with ls or tree", name_of(&node.key));
        return Err(CommandError::refused(message));
    }
    let text = std::str::from_utf8(node.value.as_deref().unwrap_or_default());
    text.map(Value::from).map_err(|_| {
        CommandError::refused(format!(
            "the value of {} is not UTF-8; read it with get_bytes",
            name_of(&node.key)
        ))
    })
}

fn missing(key: &[u8], example: &str) -> CommandError {
    CommandError::refused(format!(
        "{} does not exist; create it, or give a default as in {example}",
        name_of(key)
    ))
}
