//! Maps a group id to the resource that rules name: a numbered group, a keyspace or the catalog.

use super::{AccessControl, AuthContext};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_node_base::ids::GroupId;
use dtkv_node_net::audit::Line;
use dtkv_node_raft::store::Store;
use std::fmt;
use std::sync::Arc;

/// The keys that a call is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Realm {
    Group(u32),
    /// A keyspace, with the group of the shard once the call has been routed to one.
    Keyspace(Arc<str>, Option<u32>),
    /// Only for callers that may operate.
    Catalog,
    /// A shard whose keyspace this node does not know. Only rules for all keyspaces cover it.
    Nameless(u32),
}

/// Finds the realm of a group id from `CATALOG_GROUP` up. Returns `None` once the node has stopped.
pub(super) type FindRealm = Box<dyn Fn(u32) -> Option<Realm> + Send + Sync>;

impl Realm {
    /// Finds the realm of a group, preferably from the local replica, else from the catalog. A node with neither treats
    /// a shard as a numbered group, and the node to which it forwards checks again.
    pub fn find(store: &Store, id: u32) -> Realm {
        let replica = store.group(GroupId(id)).ok();
        if let Some(defined) = replica.as_ref().and_then(|replica| replica.shard()) {
            return Realm::Keyspace(defined.keyspace.clone(), Some(id));
        }
        if !replica.map_or_else(|| store.knows_catalog(), |replica| replica.is_of_keyspaces()) {
            return Realm::Group(id);
        }
        match store.catalog().of_group(id) {
            Some(keyspace) => Realm::Keyspace(keyspace.name.as_str().into(), Some(id)),
            None if id == CATALOG_GROUP => Realm::Catalog,
            None => Realm::Nameless(id),
        }
    }

    /// The group id, if this may be a shard of a keyspace that the node does not know yet.
    pub fn unknown_shard(&self, has_rules_for_keyspaces: impl FnOnce() -> bool) -> Option<u32> {
        match *self {
            Realm::Nameless(id) => Some(id),
            Realm::Group(id) if id > CATALOG_GROUP && has_rules_for_keyspaces() => Some(id),
            _ => None,
        }
    }

    /// Adds the keyspace and the group to a line of the audit log.
    pub fn add_to(&self, line: Line) -> Line {
        match self {
            Realm::Group(id) | Realm::Nameless(id) => Line { group: Some(*id), ..line },
            Realm::Keyspace(name, group) => Line { keyspace: Some(name.to_string()), group: *group, ..line },
            Realm::Catalog => Line { group: Some(CATALOG_GROUP), ..line },
        }
    }
}

impl fmt::Display for Realm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Realm::Group(id) | Realm::Nameless(id) => GroupId(*id).fmt(f),
            Realm::Keyspace(name, _) => write!(f, "keyspace {name}"),
            Realm::Catalog => f.write_str("the catalog"),
        }
    }
}

impl AccessControl {
    pub(crate) fn find_realms_with(&self, find: impl Fn(u32) -> Option<Realm> + Send + Sync + 'static) {
        self.find_realm.get_or_init(|| Box::new(find));
    }
}

impl AuthContext {
    /// The realm of a group. From `CATALOG_GROUP` up it can change, so a call that has waited must ask again.
    #[inline]
    pub(crate) fn realm(&self, group: u32) -> Realm {
        if group < CATALOG_GROUP {
            return Realm::Group(group);
        }
        self.control.find_realm.get().and_then(|find| find(group)).unwrap_or(Realm::Nameless(group))
    }
}
