//! The output of the commands for keys.

use crate::args::When;
use crate::output::{self, Report, age, json_bytes_option, show, show_short, table, time};
use bytes::Bytes;
use dtkv_client::Node;
use dtkv_client::v1::{Code, OwnerLabel};
use serde::Serialize;

/// Maximum number of characters of a value in a table.
const VALUE_WIDTH: usize = 60;

/// The answer to one write.
#[derive(Serialize)]
pub struct Done {
    key: String,
    code: &'static str,
    index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partitions: Option<usize>,
    #[serde(skip)]
    what: &'static str,
}

impl Done {
    pub fn new(key: &str, what: &'static str, code: Code, index: u64) -> Done {
        Done { key: key.to_string(), code: code.as_str_name(), index, owner: None, partitions: None, what }
    }

    /// Sets the number of changed partitions, for a write above the partitions.
    pub fn in_partitions(self, partitions: Option<usize>) -> Done {
        Done { partitions, ..self }
    }

    /// Adds the owner of a temporary node.
    pub fn owned_by(self, owner: Option<[u8; 16]>) -> Done {
        Done { owner: owner.map(|owner| output::hex(&owner)), ..self }
    }
}

impl Report for Done {
    fn text(&self) -> String {
        if let Some(partitions) = self.partitions {
            return format!("{} {} ({})\n", self.key, self.what, output::count(partitions, "partition"));
        }
        let owner = self.owner.as_ref().map(|owner| format!(", owner {owner}")).unwrap_or_default();
        format!("{} {} (index {}{owner})\n", self.key, self.what, self.index)
    }
}

/// A node of the tree, for output.
#[derive(Serialize)]
pub struct NodeView {
    key: String,
    kind: &'static str,
    #[serde(serialize_with = "json_bytes_option", skip_serializing_if = "Option::is_none")]
    value: Option<Bytes>,
    /// The indexes and times. A node from the history has none.
    #[serde(flatten)]
    stamps: Option<Stamps>,
    #[serde(skip_serializing_if = "Option::is_none")]
    child_count: Option<u32>,
    temp: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_remaining_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(serialize_with = "json_label", skip_serializing_if = "Option::is_none")]
    owner_label: Option<OwnerLabel>,
}

#[derive(Clone, Copy, Default, Serialize)]
struct Stamps {
    create_index: u64,
    create_time_ms: u64,
    update_index: u64,
    update_time_ms: u64,
}

pub fn json_label<S: serde::Serializer>(label: &Option<OwnerLabel>, to: S) -> Result<S::Ok, S::Error> {
    let parts = label
        .iter()
        .flat_map(|label| [("name", &label.name), ("identity", &label.identity), ("host", &label.host)]);
    to.collect_map(parts.filter(|(_, part)| !part.is_empty()))
}

impl From<Node> for NodeView {
    fn from(node: Node) -> NodeView {
        let Node { create_index, create_time_ms, update_index, update_time_ms, .. } = node;
        NodeView {
            key: String::from_utf8(node.key.to_vec()).unwrap_or_else(|_| show(&node.key)),
            kind: kind(&node),
            value: node.value,
            stamps: Some(Stamps { create_index, create_time_ms, update_index, update_time_ms }),
            child_count: node.dir.then_some(node.child_count),
            temp: node.temp,
            ttl_remaining_ms: node.ttl_remaining_ms,
            owner_label: None,
            owner: node.owner.map(|owner| output::hex(&owner)),
        }
    }
}

fn kind(node: &Node) -> &'static str {
    match (node.lock, node.dir) {
        (true, _) => "lock",
        (false, true) => "dir",
        (false, false) => "value",
    }
}

impl NodeView {
    /// A node of a keyspace. A directory above the partitions has no indexes, and its children are not counted.
    pub fn in_keyspace(node: Node) -> NodeView {
        let is_counted = node.update_index > 0;
        let view = NodeView::from(node);
        let child_count = if is_counted { view.child_count } else { None };
        NodeView { child_count, ..view }
    }

    /// A node from the history has only its key, its kind and its value.
    pub fn past(node: Node) -> NodeView {
        NodeView { stamps: None, child_count: None, ..NodeView::from(node) }
    }

    fn is_value(&self) -> bool {
        self.kind == "value"
    }

    pub fn labelled(self, owner_label: Option<OwnerLabel>) -> NodeView {
        NodeView { owner_label, ..self }
    }

    pub fn value(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }

    pub fn summary(&self) -> String {
        match self.child_count {
            Some(children) => format!("({})", output::count_of(u64::from(children), "child", "children")),
            None => show_short(self.value(), VALUE_WIDTH),
        }
    }

    /// The kind, and the remaining TTL if any.
    fn mark(&self) -> String {
        match self.ttl_remaining_ms {
            Some(ttl) => format!("{} ({} left)", self.kind, age(ttl)),
            None => self.kind.to_string(),
        }
    }

    fn name(&self) -> String {
        if self.key.is_empty() { ".".into() } else { show(self.key.as_bytes()) }
    }

    fn details(&self) -> String {
        let mut rows = vec![
            ("key", self.name()),
            ("kind", format!("{}{}", if self.temp { "temporary " } else { "" }, self.kind)),
        ];
        match self.child_count {
            Some(children) => rows.push(("children", children.to_string())),
            None if !self.is_value() => return output::pairs(&rows),
            None => {
                rows.push(("bytes", self.value().len().to_string()));
                rows.push(("value", show(self.value())));
            }
        }
        if let Some(Stamps { create_index, create_time_ms, update_index, update_time_ms }) = self.stamps {
            rows.push(("created", format!("{} at index {create_index}", time(create_time_ms))));
            rows.push(("updated", format!("{} at index {update_index}", time(update_time_ms))));
        }
        if let Some(ttl) = self.ttl_remaining_ms {
            rows.push(("expires in", age(ttl)));
        }
        if let Some(owner) = &self.owner {
            rows.push(("owner", owner.clone()));
        }
        rows.extend(self.owner_label.as_ref().map(|label| ("label", label.to_string())));
        output::pairs(&rows)
    }
}

/// The answer to the read of one key.
#[derive(Serialize)]
pub struct Read {
    pub key: String,
    code: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<When>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeView>,
}

impl Read {
    pub fn new(key: &str, index: u64, lag_ms: Option<u64>, node: Option<Node>) -> Read {
        let code = if node.is_some() { Code::Success } else { Code::NotFound };
        let key = if key.is_empty() { "." } else { key }.to_string();
        Read {
            key,
            code: code.as_str_name(),
            index: Some(index),
            at: None,
            lag_ms,
            node: node.map(Into::into),
        }
    }

    pub fn past(key: &str, at: When, node: Option<Node>) -> Read {
        let read = Read::new(key, 0, None, node.clone());
        Read { index: None, at: Some(at), node: node.map(NodeView::past), ..read }
    }
}

/// The output of `get`. In JSON, one key is an object, and several are an array.
pub struct NodeReport<'a> {
    pub reads: &'a [Read],
    pub meta: bool,
}

impl NodeReport<'_> {
    /// The value of a single key, if only the value is printed. Text gets a line end if it has none; other
    /// bytes are unchanged.
    pub fn lone_value(&self) -> Option<Vec<u8>> {
        let [Read { node: Some(node), .. }] = self.reads else { return None };
        if self.meta || !node.is_value() {
            return None;
        }
        let value = node.value().to_vec();
        Some(
            String::from_utf8(value).map_or_else(|e| e.into_bytes(), |text| with_line_end(text).into_bytes()),
        )
    }
}

impl Serialize for NodeReport<'_> {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.reads {
            [read] => read.serialize(to),
            reads => reads.serialize(to),
        }
    }
}

impl Report for NodeReport<'_> {
    fn text(&self) -> String {
        let found = || self.reads.iter().filter_map(|read| read.node.as_ref());
        let is_one = self.reads.len() == 1;
        match found().next() {
            None => String::new(),
            Some(node) if is_one && (self.meta || !node.is_value()) => node.details(),
            Some(node) if is_one => with_line_end(show(node.value())),
            _ if self.meta => long_table(found()),
            _ => table(&["KEY", "VALUE"], &[], found().map(|node| [node.name(), node.summary()])),
        }
    }

    fn values(&self) -> Vec<&[u8]> {
        self.reads.iter().filter_map(|read| read.node.as_ref()).map(NodeView::value).collect()
    }
}

fn with_line_end(mut text: String) -> String {
    if !text.ends_with('\n') {
        text.push('\n');
    }
    text
}

/// The output of `ls`.
#[derive(Default, Serialize)]
pub struct Listing {
    pub index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<When>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    pub nodes: Vec<NodeView>,
    #[serde(rename = "continue")]
    pub continuation: Option<String>,
    #[serde(skip)]
    pub long: bool,
    #[serde(skip)]
    pub keys_only: bool,
}

impl Report for Listing {
    fn text(&self) -> String {
        if self.nodes.is_empty() {
            return String::new();
        }
        if self.long {
            return long_table(self.nodes.iter());
        }
        if self.keys_only {
            return self.nodes.iter().map(|node| output::for_reader(&node.key) + "\n").collect();
        }
        let row = |node: &NodeView| [node.name(), node.mark(), node.summary()];
        table(&["KEY", "KIND", "VALUE"], &[], self.nodes.iter().map(row))
    }

    fn values(&self) -> Vec<&[u8]> {
        self.nodes.iter().map(NodeView::value).collect()
    }
}

fn long_table<'a>(nodes: impl Iterator<Item = &'a NodeView>) -> String {
    let nodes: Vec<&NodeView> = nodes.collect();
    let has_labels = nodes.iter().any(|node| node.owner_label.is_some());
    let has_owners = nodes.iter().any(|node| node.owner.is_some());
    let row = |node: &NodeView| {
        let stamps = node.stamps.unwrap_or_default();
        let mut row = vec![
            node.name(),
            node.kind.to_string(),
            time(stamps.create_time_ms),
            stamps.create_index.to_string(),
            time(stamps.update_time_ms),
            stamps.update_index.to_string(),
        ];
        if has_owners {
            row.push(node.ttl_remaining_ms.map_or_else(|| "-".into(), age));
            row.push(node.owner.clone().unwrap_or_else(|| "-".into()));
        }
        if has_labels {
            row.push(node.owner_label.as_ref().map_or_else(|| "-".into(), OwnerLabel::to_string));
        }
        row.push(node.summary());
        row
    };
    let mut header = vec!["KEY", "KIND", "CREATED (UTC)", "AT", "UPDATED (UTC)", "AT"];
    if has_owners {
        header.extend(["LEFT", "OWNER"]);
    }
    header.extend(has_labels.then_some("LABEL"));
    header.push("VALUE");
    table(&header, &[3, 5], nodes.into_iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Layout;
    use crate::output::render;

    fn value(key: &'static str, bytes: &'static [u8]) -> Node {
        Node {
            key: Bytes::from_static(key.as_bytes()),
            value: Some(Bytes::from_static(bytes)),
            create_index: 3,
            create_time_ms: 1_709_210_096_007,
            update_index: 12,
            update_time_ms: 1_709_210_097_000,
            ..Node::default()
        }
    }

    fn directory(key: &'static str, child_count: u32) -> Node {
        Node { dir: true, value: None, child_count, ..value(key, b"") }
    }

    fn report(reads: &[Read], meta: bool) -> String {
        NodeReport { reads, meta }.text()
    }

    #[test]
    fn one_value_is_printed_alone() {
        assert_eq!(report(&[Read::new("a", 9, None, Some(value("a", b"hi")))], false), "hi\n");
        assert_eq!(report(&[Read::new("a", 9, None, Some(value("a", &[255])))], false), "0xff\n");
        assert_eq!(report(&[Read::new("a", 9, None, None)], false), "");
    }

    #[test]
    fn details_of_a_node_name_indexes_and_times() {
        let text = report(&[Read::new("user.alice", 20, None, Some(value("user.alice", b"hi")))], true);
        let wanted = "\
key      user.alice
kind     value
bytes    2
value    hi
created  2024-02-29 12:34:56.007 at index 3
updated  2024-02-29 12:34:57.000 at index 12
";
        assert_eq!(text, wanted);
    }

    #[test]
    fn directories_show_their_details() {
        let text = report(&[Read::new("", 20, None, Some(directory("", 2)))], false);
        assert!(text.starts_with("key       .\nkind      dir\nchildren  2\n"), "{text}");
    }

    #[test]
    fn several_keys_are_a_table_and_a_json_array() {
        let reads = [
            Read::new("a", 9, None, Some(value("a", b"1"))),
            Read::new("b", 9, Some(40), None),
            Read::new("c", 9, None, Some(directory("c", 1))),
        ];
        assert_eq!(report(&reads, false), "KEY  VALUE\na    1\nc    (1 child)\n");
        let json = render(&NodeReport { reads: &reads[1..2], meta: false }, Layout::Json);
        assert_eq!(
            json,
            "{\n  \"key\": \"b\",\n  \"code\": \"NOT_FOUND\",\n  \"index\": 9,\n  \"lag_ms\": 40\n}\n"
        );
        let json: serde_json::Value =
            serde_json::from_str(&render(&NodeReport { reads: &reads, meta: false }, Layout::Json)).unwrap();
        assert_eq!(json[0]["node"]["value"], "1");
        assert_eq!(json[2]["node"]["child_count"], 1);
        assert!(json[2]["node"].get("value").is_none());
    }

    #[test]
    fn listings_are_tables() {
        let nodes = || vec![value("a.x", b"1").into(), directory("a.y", 0).into()];
        let listing = Listing { nodes: nodes(), ..Listing::default() };
        assert_eq!(listing.text(), "KEY  KIND   VALUE\na.x  value  1\na.y  dir    (0 children)\n");
        let listing = Listing { nodes: nodes(), keys_only: true, ..Listing::default() };
        assert_eq!(listing.text(), "a.x\na.y\n");
        let listing = Listing { nodes: nodes(), long: true, ..Listing::default() };
        let wanted = "\
KEY  KIND   CREATED (UTC)            AT  UPDATED (UTC)            AT  VALUE
a.x  value  2024-02-29 12:34:56.007   3  2024-02-29 12:34:57.000  12  1
a.y  dir    2024-02-29 12:34:56.007   3  2024-02-29 12:34:57.000  12  (0 children)
";
        assert_eq!(listing.text(), wanted);
    }

    #[test]
    fn changes_are_one_line_or_one_object() {
        let done = Done::new("a", "created", Code::Success, 7);
        assert_eq!(done.text(), "a created (index 7)\n");
        let json = render(&done, Layout::Json);
        assert_eq!(json, "{\n  \"key\": \"a\",\n  \"code\": \"SUCCESS\",\n  \"index\": 7\n}\n");
    }
}
