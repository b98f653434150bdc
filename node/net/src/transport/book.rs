//! The address book: all known nodes and where they listen.

use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// What is known about a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeAddress {
    pub node: NodeId,
    /// Address for peers (host:port); empty if not known.
    pub peer_address: String,
    /// Address for clients (host:port); empty if not known.
    pub client_address: String,
    /// Created with the node's data directory; empty until the first contact. A node that returns with
    /// another incarnation has lost its disk and is refused.
    pub incarnation: String,
    /// The node was permanently removed.
    pub tombstone: bool,
}

/// Every node of the cluster that this node knows. Cheap to clone. The store loads it at the start and
/// persists its changes.
#[derive(Clone, Debug)]
pub struct AddressBook(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    nodes: RwLock<BTreeMap<NodeId, NodeAddress>>,
    changed: watch::Sender<u64>,
}

impl Default for AddressBook {
    fn default() -> Self {
        AddressBook::new([])
    }
}

impl AddressBook {
    pub fn new(entries: impl IntoIterator<Item = NodeAddress>) -> AddressBook {
        let nodes = entries.into_iter().map(|entry| (entry.node, entry)).collect();
        AddressBook(Arc::new(Shared { nodes: RwLock::new(nodes), changed: watch::channel(0).0 }))
    }

    pub fn get(&self, node: NodeId) -> Option<NodeAddress> {
        self.0.nodes.read().get(&node).cloned()
    }

    /// All entries, including tombstones, by node id.
    pub fn list(&self) -> Vec<NodeAddress> {
        self.0.nodes.read().values().cloned().collect()
    }

    /// The address for peers, unless the node is unknown or has a tombstone.
    pub fn peer_address(&self, node: NodeId) -> Option<String> {
        let nodes = self.0.nodes.read();
        let entry = nodes.get(&node).filter(|entry| !entry.tombstone)?;
        (!entry.peer_address.is_empty()).then(|| entry.peer_address.clone())
    }

    /// Whether this node was permanently removed.
    pub fn is_tombstone(&self, node: NodeId) -> bool {
        self.0.nodes.read().get(&node).is_some_and(|entry| entry.tombstone)
    }

    /// Adds a node or updates its addresses. Empty fields of `entry` keep the known values, and a tombstone
    /// stays. Returns the entry if it changed.
    ///
    /// # Errors
    /// When the node is known with another incarnation.
    pub fn put(&self, entry: NodeAddress) -> Result<Option<NodeAddress>, Failure> {
        let changed = {
            let mut nodes = self.0.nodes.write();
            let known = nodes
                .entry(entry.node)
                .or_insert_with(|| NodeAddress { node: entry.node, ..NodeAddress::default() });
            let merged = merge(known, entry)?;
            if *known == merged {
                None
            } else {
                *known = merged;
                Some(known.clone())
            }
        };
        if changed.is_some() {
            self.touch();
        }
        Ok(changed)
    }

    /// The entry as [`AddressBook::put`] would store it.
    pub(super) fn merged(&self, entry: NodeAddress) -> Result<NodeAddress, Failure> {
        merge(&self.get(entry.node).unwrap_or_default(), entry)
    }

    /// Marks the node as permanently removed and closes its streams. Returns the entry if it changed.
    pub fn tombstone(&self, node: NodeId) -> Option<NodeAddress> {
        let changed = {
            let mut nodes = self.0.nodes.write();
            let known = nodes.entry(node).or_insert_with(|| NodeAddress { node, ..NodeAddress::default() });
            let was_tombstone = std::mem::replace(&mut known.tombstone, true);
            if was_tombstone { None } else { Some(known.clone()) }
        };
        if changed.is_some() {
            self.touch();
        }
        changed
    }

    /// Signals every change of an entry.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changed.subscribe()
    }

    /// Makes every stream check again whether the addresses and identities that it was opened with are still
    /// valid.
    pub(super) fn touch(&self) {
        self.0.changed.send_modify(|version| *version += 1);
    }
}

fn merge(known: &NodeAddress, new: NodeAddress) -> Result<NodeAddress, Failure> {
    let pick = |new: String, old: &String| if new.is_empty() { old.clone() } else { new };
    let other =
        !known.incarnation.is_empty() && !new.incarnation.is_empty() && known.incarnation != new.incarnation;
    if other {
        return Err(Failure::precondition(format!(
            "{} is known with incarnation {}, not {}: it has lost its disk, or another node uses its id; add the node under a new id",
            new.node, known.incarnation, new.incarnation
        )));
    }
    Ok(NodeAddress {
        node: new.node,
        peer_address: pick(new.peer_address, &known.peer_address),
        client_address: pick(new.client_address, &known.client_address),
        incarnation: pick(new.incarnation, &known.incarnation),
        tombstone: known.tombstone || new.tombstone,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(peer: &str, incarnation: &str) -> NodeAddress {
        NodeAddress {
            node: NodeId(7),
            peer_address: peer.into(),
            incarnation: incarnation.into(),
            ..NodeAddress::default()
        }
    }

    #[test]
    fn put_reports_only_changes_and_keeps_what_is_known() {
        let book = AddressBook::default();
        let mut changes = book.changes();
        changes.mark_unchanged();
        assert!(book.put(entry("a:1", "")).unwrap().is_some());
        assert!(changes.has_changed().unwrap());
        assert!(book.put(entry("a:1", "")).unwrap().is_none());
        assert_eq!(book.put(entry("", "x")).unwrap().unwrap().peer_address, "a:1");
        assert_eq!(book.put(entry("b:1", "")).unwrap().unwrap().incarnation, "x");
    }

    #[test]
    fn another_incarnation_is_refused_and_changes_nothing() {
        let book = AddressBook::new([entry("a:1", "x")]);
        let failure = book.put(entry("b:1", "y")).unwrap_err();
        assert!(failure.message.contains("under a new id"), "{failure}");
        assert_eq!(book.peer_address(NodeId(7)).unwrap(), "a:1");
    }

    #[test]
    fn a_tombstone_stays_and_has_no_address() {
        let book = AddressBook::new([entry("a:1", "x")]);
        assert!(book.tombstone(NodeId(7)).is_some());
        assert!(book.tombstone(NodeId(7)).is_none());
        book.put(entry("c:1", "x")).unwrap();
        assert!(book.is_tombstone(NodeId(7)));
        assert_eq!(book.peer_address(NodeId(7)), None);
    }
}
