//! A node of the tree in JSON and in plain text.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dtkv_contract::packed::lock::LockEntry;
use dtkv_contract::v1::{self, Code};
use schemars::JsonSchema;
use serde::Serialize;

/// A node of the tree. Times are in ms since the Unix epoch.
#[derive(Serialize, JsonSchema)]
pub struct Node {
    #[serde(flatten)]
    content: Content,
    #[schemars(extend("enum" = ["value", "dir", "lock", "lock_entry"]))]
    kind: &'static str,
    create_index: u64,
    create_time_ms: u64,
    /// Index of the last change; for a directory, of anything below it.
    update_index: u64,
    update_time_ms: u64,
    /// Absent for a directory above the partitions of a keyspace, whose indexes and times are 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub child_count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner_label: Option<OwnerLabel>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_remaining_ms: Option<u64>,
    #[serde(flatten)]
    pub place: Place,
}

/// The caller that has last put a temporary node, requested a lock or changed a key.
#[derive(Serialize, JsonSchema)]
pub struct OwnerLabel {
    /// The name of the owner, as the caller has given it.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Like `sa:shop/cart`. This is the only part that the store has verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    /// From the header `Dtkv-Host` or `X-Forwarded-For`; otherwise the IP address of the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
}

impl From<&v1::OwnerLabel> for OwnerLabel {
    fn from(label: &v1::OwnerLabel) -> OwnerLabel {
        let [name, identity, host] =
            [&label.name, &label.identity, &label.host].map(|part| (!part.is_empty()).then(|| part.clone()));
        OwnerLabel { name, identity, host }
    }
}

#[derive(Serialize, JsonSchema)]
pub struct Place {
    /// Of a lock entry: its place in the queue. The lowest is first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ticket: Option<u64>,
    /// Of a lock entry: how long its grant was to last when it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    hold_ms: Option<u64>,
    /// Of the entry that holds a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    fencing_token: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct Content {
    #[serde(flatten)]
    key: KeyName,
    #[serde(flatten)]
    value: ValueText,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct KeyName {
    /// With replacement characters where it is not UTF-8.
    key: String,
    /// The key, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct ValueText {
    /// The value, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The value, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// The result of one operation of a batch or transaction.
#[derive(Serialize, JsonSchema)]
pub struct ItemResult {
    code: &'static str,
    /// What a get has found.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<Node>,
}

impl ItemResult {
    pub fn new(code: Code, node: Option<&v1::Node>) -> ItemResult {
        ItemResult { code: code.as_str_name(), node: node.map(Node::from) }
    }
}

impl Content {
    pub fn new(key: &[u8], value: Option<&[u8]>) -> Content {
        Content { key: KeyName::new(key), value: ValueText::new(value) }
    }
}

impl KeyName {
    pub fn new(key: &[u8]) -> KeyName {
        KeyName {
            key: String::from_utf8_lossy(key).into_owned(),
            key_base64: std::str::from_utf8(key).is_err().then(|| BASE64_STANDARD.encode(key)),
        }
    }
}

impl ValueText {
    pub fn new(value: Option<&[u8]>) -> ValueText {
        let text = value.and_then(as_text);
        ValueText {
            value: text.map(str::to_owned),
            value_base64: if text.is_none() {
                value.map(|value| BASE64_STANDARD.encode(value))
            } else {
                None
            },
        }
    }
}

impl From<&v1::Node> for Node {
    fn from(node: &v1::Node) -> Node {
        Node {
            content: Content::new(&node.key, if node.lock { None } else { node.value.as_deref() }),
            kind: kind(node.lock, node.dir),
            create_index: node.create_index,
            create_time_ms: node.create_time_ms,
            update_index: node.update_index,
            update_time_ms: node.update_time_ms,
            child_count: (node.dir && (node.create_index > 0 || node.key.is_empty()))
                .then_some(node.child_count),
            owner: node.owner.as_deref().map(hex),
            ttl_remaining_ms: node.ttl_remaining_ms,
            owner_label: node.owner_label.as_ref().map(OwnerLabel::from),
            place: Place::of(node.lock, node.value()),
        }
    }
}

impl Place {
    /// The queue position and grant in a lock entry. All fields are `None` for other nodes.
    pub fn of(is_lock: bool, value: &[u8]) -> Place {
        let entry = if is_lock { LockEntry::read(value) } else { None };
        Place {
            ticket: entry.map(|entry| entry.ticket),
            hold_ms: entry.map(|entry| entry.hold_ms),
            fencing_token: entry.map(|entry| entry.token).filter(|token| *token != 0),
        }
    }
}

pub fn kind(is_lock: bool, is_dir: bool) -> &'static str {
    match (is_lock, is_dir) {
        (false, false) => "value",
        (false, true) => "dir",
        (true, false) => "lock_entry",
        (true, true) => "lock",
    }
}

/// Text is UTF-8 without control characters other than tabs and line ends.
pub fn as_text(value: &[u8]) -> Option<&str> {
    std::str::from_utf8(value)
        .ok()
        .filter(|text| text.bytes().all(|byte| byte >= b' ' || b"\t\n\r".contains(&byte)))
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A line for each node: its key and, after a tab, its value.
pub fn lines(nodes: &[v1::Node]) -> String {
    let mut text = String::new();
    for node in nodes {
        escape(&node.key, &mut text);
        if !node.lock
            && let Some(value) = &node.value
        {
            text.push('\t');
            escape(value, &mut text);
        }
        text.push('\n');
    }
    text
}

/// Appends bytes with control characters, backslashes and invalid UTF-8 escaped, as Bash's `printf %b` reads them.
fn escape(bytes: &[u8], text: &mut String) {
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() || character == '\\' {
                text.extend(character.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().map(char::from))
            } else {
                text.push(character)
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
}
