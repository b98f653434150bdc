//! Scans of a model store, in which a scripted write follows each read.

use super::*;
use dtkv_contract::key::{ancestors, by_segment, covers, is_below, parent};
use dtkv_contract::keyspace::cursor::Position;
use dtkv_contract::plan::Exceptions;
use dtkv_contract::v1::EventKind;
use futures::{StreamExt, stream};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

const PAGE_NODES: usize = 2;

/// Keys to put or, without a value, to remove recursively.
type Write = Vec<(String, Option<String>)>;
type Tree = BTreeMap<Bytes, Node>;

#[derive(Clone, Copy, Default, PartialEq)]
enum Watches {
    #[default]
    Work,
    HaveGap,
    /// Other writes have evicted the event history, so only a watch that is already open has no gap.
    OnlyFirstWorks,
    Hang,
}

#[derive(Default)]
struct Model {
    depth: u32,
    watches: Watches,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    /// The tree after each index, and the events of that index.
    entries: Vec<(Tree, Vec<v1::WatchedEvent>)>,
    script: VecDeque<Write>,
    has_been_watched: bool,
}

fn put(key: &str, value: &str) -> (String, Option<String>) {
    (key.into(), Some(value.into()))
}

fn moved(from: &str, to: &str) -> Write {
    vec![(from.into(), None), put(to, "only")]
}

fn cursor(index: u64) -> Cursor {
    Cursor { positions: vec![Position { index: index + 1, generation: 1, ..Position::default() }] }
}

impl Model {
    fn new(depth: u32, first: Write, script: Vec<Write>) -> Model {
        let root = Tree::from([(Bytes::new(), Node { dir: true, ..Node::default() })]);
        let log = Log { entries: vec![(root, Vec::new())], script: script.into(), ..Log::default() };
        let model = Model { depth, log: Mutex::new(log), ..Model::default() };
        model.write(first);
        model
    }

    fn with_moving_key(script: Vec<Write>) -> Model {
        Model::new(0, ["d.m", "d.n", "d.o", "d.p", "d.z"].map(|key| put(key, "only")).into(), script)
    }

    fn write(&self, write: Write) {
        let entries = &mut self.log.lock().unwrap().entries;
        let index = entries.len() as u64;
        let mut tree = entries.last().unwrap().0.clone();
        let mut events = Vec::new();
        let mut emit = |kind: EventKind, node: &Node| {
            let value = node.value.clone().unwrap_or_default();
            let event = v1::WatchedEvent {
                key: node.key.clone(),
                value,
                index,
                temp: Some(false),
                ..Default::default()
            };
            events.extend(
                (!self.spans_partitions(&node.key))
                    .then_some(v1::WatchedEvent { kind: kind.into(), ..event }),
            );
        };
        for (key, value) in write {
            let key = Bytes::from(key);
            let is_in_the_way =
                |other: &Bytes, node: &mut Node| covers(&key, other) || !node.dir && covers(other, &key);
            tree.extract_if(.., is_in_the_way).for_each(|(_, node)| emit(EventKind::EventRemove, &node));
            let Some(value) = value else { continue };
            for dir in ancestors(&key).map(|dir| key.slice_ref(dir)) {
                let node = Node { key: dir.clone(), dir: true, ..Node::default() };
                if tree.insert(dir, node.clone()).is_none() {
                    emit(EventKind::EventMkdir, &node);
                }
            }
            let node = Node { key: key.clone(), value: Some(value.into()), ..Node::default() };
            emit(EventKind::EventPut, &node);
            tree.insert(key, node);
        }
        let explicit = Vec::from_iter(tree.keys().filter(|key| !self.spans_partitions(key)).cloned());
        tree.retain(|key, _| key.is_empty() || explicit.iter().any(|below| covers(key, below)));
        let keys = Vec::from_iter(tree.keys().filter(|key| !key.is_empty()).cloned());
        for node in tree.values_mut() {
            node.child_count = keys.iter().filter(|key| parent(key) == node.key).count() as u32;
            if events.iter().any(|event| covers(&node.key, &event.key)) {
                node.update_index = index;
            } else if let Some(old) = entries.last().unwrap().0.get(&node.key) {
                node.update_index = old.update_index;
            }
        }
        entries.push((tree, events));
    }

    async fn events_at(&self, index: u64) -> Vec<v1::WatchedEvent> {
        loop {
            let events = self.log.lock().unwrap().entries.get(index as usize).map(|entry| entry.1.clone());
            match events {
                Some(events) => return events,
                None => tokio::time::sleep(Duration::from_secs(5)).await,
            }
        }
    }

    /// Returns the index and the nodes at or below a key, and then makes the next write.
    fn read(&self, key: &[u8]) -> (u64, Vec<Node>) {
        let mut log = self.log.lock().unwrap();
        let found = (log.entries.len() as u64 - 1, listing(&log.entries.last().unwrap().0, key));
        let next = log.script.pop_front();
        drop(log);
        next.into_iter().for_each(|write| self.write(write));
        found
    }
}

fn listing(tree: &Tree, key: &[u8]) -> Vec<Node> {
    let mut nodes = Vec::from_iter(tree.values().filter(|node| covers(key, &node.key)).cloned());
    nodes.sort_by(|a, b| by_segment(&a.key, &b.key));
    nodes
}

impl Source for Model {
    type Error = ();
    const OVERLAY_BYTES_MAX: usize = 1 << 20;

    fn partition_depth(&self) -> u32 {
        self.depth
    }

    async fn get(&self, key: &Bytes) -> Result<(u64, Option<Node>), ()> {
        let (index, nodes) = self.read(key);
        Ok((index, nodes.into_iter().next()))
    }

    async fn list(&self, request: v1::ListRequest) -> Result<Option<v1::ListResponse>, ()> {
        tokio::task::yield_now().await;
        let (index, mut nodes) = self.read(&request.key);
        if !nodes.first().is_some_and(|top| top.dir) {
            return Ok(None);
        }
        nodes.retain(|node| {
            is_below(&node.key, &request.key) && by_segment(&node.key, &request.continuation).is_gt()
        });
        let continuation =
            if nodes.len() > PAGE_NODES { nodes[PAGE_NODES - 1].key.clone() } else { Bytes::new() };
        let convert = |Node { key, value, dir, child_count, .. }| v1::Node {
            key,
            value,
            dir,
            child_count,
            ..Default::default()
        };
        let nodes = nodes.into_iter().take(PAGE_NODES).map(convert).collect();
        let watch_cursor = cursor(index).to_bytes();
        Ok(Some(v1::ListResponse { index, nodes, continuation, watch_cursor, ..Default::default() }))
    }

    /// The difference to an empty tree.
    async fn diff(&self, request: v1::DiffRequest) -> Result<v1::DiffResponse, ()> {
        let v1::DiffRequest { key, continuation, .. } = request;
        let page = self.list(v1::ListRequest { key, continuation, ..Default::default() }).await?.ok_or(())?;
        let edits =
            page.nodes.into_iter().map(|node| v1::Edit { key: node.key, ..Default::default() }).collect();
        Ok(v1::DiffResponse { edits, continuation: page.continuation, ..Default::default() })
    }

    fn watch(&self, key: Bytes, from: Cursor) -> BoxStream<'_, Result<Writes, Error<()>>> {
        let is_later = std::mem::replace(&mut self.log.lock().unwrap().has_been_watched, true);
        match (self.watches, is_later) {
            (Watches::Work, _) | (Watches::OnlyFirstWorks, false) => {}
            (Watches::HaveGap | Watches::OnlyFirstWorks, _) => {
                return stream::iter([Err(Torn::Gap.into())]).boxed();
            }
            (Watches::Hang, _) => return stream::pending().boxed(),
        }
        let next = move |(key, index): (Bytes, u64)| async move {
            let mut events = self.events_at(index).await;
            events.retain(|event| covers(&key, &event.key));
            Some((Ok(Writes { events, cursor: cursor(index) }), (key, index + 1)))
        };
        stream::unfold((key, from.positions[0].index), next).boxed()
    }
}

async fn scan(model: &Model, key: &str) -> Result<Vec<Node>, Error<()>> {
    let mut scan = Scan::new(model, key.as_bytes());
    let mut nodes = Vec::new();
    while let Some(page) = scan.next_page().await? {
        nodes.extend(page);
    }
    Ok(scan.finish().await?.apply(nodes))
}

fn contents(nodes: Vec<Node>) -> Vec<(Bytes, Option<Bytes>, u32)> {
    nodes.into_iter().map(|node| (node.key, node.value, node.child_count)).collect()
}

fn writes() -> impl Strategy<Value = Write> {
    vec(("[ab]\\.[ab]-?(\\.[ab]){0,2}", proptest::option::weighted(0.7, "[0-9]")), 0..8)
}

proptest! {
    #[test]
    fn a_scan_shows_a_state_that_the_store_had(
        (depth, key) in prop_oneof![Just((0, "")), Just((0, "a.a")), Just((1, "a")), Just((2, "")), Just((2, "b.a"))],
        first in writes(),
        script in vec(writes(), 0..8),
    ) {
        let model = Model::new(depth, first, script);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let found = contents(runtime.block_on(scan(&model, key)).unwrap());
        let entries = &model.log.lock().unwrap().entries;
        prop_assert!(entries[1..].iter().any(|(tree, _)| contents(listing(tree, key.as_bytes())) == found), "{found:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_fails_without_all_changes_but_needs_no_watch_if_there_are_none() {
    for (watches, torn) in [(Watches::HaveGap, Torn::Gap), (Watches::Hang, Torn::Stalled)] {
        let model = Model { watches, ..Model::with_moving_key(vec![vec![], moved("d.z", "d.a")]) };
        assert_eq!(scan(&model, "d").await, Err(torn.into()));
        let model = Model { watches, ..Model::with_moving_key(vec![vec![], vec![put("other", "v")]]) };
        assert_eq!(scan(&model, "d").await.map(|nodes| nodes.len()), Ok(6));
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_keeps_its_open_watch_because_a_new_one_may_have_a_gap() {
    let script = vec![vec![], vec![], moved("d.z", "d.a")];
    let model = Model { watches: Watches::OnlyFirstWorks, ..Model::with_moving_key(script) };
    let nodes = scan(&model, "d").await.unwrap();
    assert_eq!(
        Vec::from_iter(nodes.into_iter().map(|node| node.key)),
        ["d", "d.a", "d.m", "d.n", "d.o", "d.p"]
    );
}

#[tokio::test(start_paused = true)]
async fn the_limit_counts_each_key_once() {
    let large = "v".repeat(600 << 10);
    let model = Model::with_moving_key(vec![vec![put("d.a", &large)]; 3]);
    assert_eq!(scan(&model, "d").await.map(|nodes| nodes.len()), Ok(7));
    let model = Model::with_moving_key(vec![vec![put("d.a", &large)], vec![put("d.b", &large)]]);
    assert_eq!(scan(&model, "d").await, Err(Torn::TooManyChanges(1 << 20).into()));
}

#[tokio::test(start_paused = true)]
async fn a_difference_is_read_again_unless_only_exceptions_have_changed() {
    let diff = async |script: Vec<Write>, except: &[&str]| {
        let exceptions = Exceptions::new("d", except).unwrap();
        let edits = diff_to(&Model::with_moving_key(script), b"d", None, &exceptions, |_, _| Ok(())).await?;
        Ok::<_, Error<()>>(Vec::from_iter(edits.into_iter().map(|edit| edit.key)))
    };
    let once = vec![vec![], vec![], moved("d.z", "d.a")];
    assert_eq!(diff(once, &[]).await.unwrap(), ["d.a", "d.m", "d.n", "d.o", "d.p"]);
    let busy = vec![vec![put("d.n", "again")]; 100];
    assert_eq!(diff(busy.clone(), &[]).await, Err(Torn::Contended(Bytes::from("d.n")).into()));
    assert!(diff(busy, &["d.n"]).await.is_ok());
}
