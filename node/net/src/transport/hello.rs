//! The handshake with which every stream begins: the nodes exchange *hellos*, and each checks whether it may
//! communicate with the other.
//!
//! An address can lead to the wrong process: to a node of another cluster, a removed node, a node that has lost its
//! disk, or a clone. Raft would count the votes of such a process as those of the real node. So a hello identifies its
//! sender on three levels: the node id, the *incarnation* (an id that is created with the data directory), and the
//! *run* (a random number that is chosen whenever the node starts).
//!
//! The order of the checks, in `Shared::meet`, matters. First come those of this module: data format, protocol, cluster,
//! addressee, tombstone and incarnation. Then `admission` uses the run to distinguish a restart from a clone. Only then
//! are the sender's addresses stored, so that a clone cannot divert the original's traffic. Last, `disks` checks the
//! *stamp* (the position of a node's last acknowledged write) that the peer remembers of this node, which reveals a
//! rolled-back disk.

use super::book::{AddressBook, NodeAddress};
use dtkv_node_base::disk_format::{
    FORMAT_ANNOTATIONS, FORMAT_CLOCK_PERIODS, FORMAT_EMPTY_VALUES, FORMAT_JOURNAL, FORMAT_KEYSPACES,
    FORMAT_PINNED_SESSIONS, FORMAT_RULES_IN_ENTRY, FORMAT_SEPARATE_OWNER, FORMAT_VERSION,
};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;

/// Never changes. A new capability gets a new field in the hello, and a rule in `features`.
const PROTOCOL_VERSION: u32 = 1;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The identity of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// Empty until the node has joined a cluster. Until then, it communicates with no peer.
    pub cluster_id: String,
    pub node: NodeId,
    /// Created with the data directory.
    pub incarnation: String,
    /// Address for peers (host:port).
    pub peer_address: String,
    /// Address for clients (host:port).
    pub client_address: String,
}

/// Why a hello was refused. `message` says what to do.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Refusal {
    /// Label of the metric.
    pub reason: &'static str,
    pub message: String,
}

impl Refusal {
    fn new(reason: &'static str, message: String) -> Refusal {
        Refusal { reason, message }
    }
}

/// The template of a hello to `to`, with the identity and the capabilities of this node. `Shared::introduction` fills in
/// `run` and `is_fenced`, and `Shared::hello` also `written_format`, `your_disk` and `access`.
pub(super) fn hello(identity: &Identity, to: NodeId, lane: pb::Lane) -> pb::Hello {
    pb::Hello {
        protocol_version: PROTOCOL_VERSION,
        cluster_id: identity.cluster_id.clone(),
        node_id: identity.node.0,
        incarnation: identity.incarnation.clone(),
        to_node_id: to.0,
        lane: lane.into(),
        peer_address: identity.peer_address.clone(),
        client_address: identity.client_address.clone(),
        release: RELEASE.to_owned(),
        answers_roll_calls: true,
        data_format: FORMAT_VERSION,
        answers_forwarded: true,
        takes_snapshot_receipts: true,
        opens_tunnels: true,
        run: 0,
        is_probe: false,
        is_fenced: false,
        written_format: 0,
        your_disk: None,
        access: None,
    }
}

/// The hello in the first batch of a stream. Releases up to 0.25.0 send their run only in the batch's disk
/// stamp, so it is copied from there.
pub(super) fn in_batch(batch: pb::Batch) -> Option<pb::Hello> {
    let hello = batch.hello?;
    Some(pb::Hello { run: batch.disk.map_or(hello.run, |stamp| stamp.run), ..hello })
}

/// The release of the peer if it differs from this one, as during a rolling upgrade.
pub(super) fn other_release(theirs: &pb::Hello) -> Option<&str> {
    match theirs.release.as_str() {
        RELEASE => None,
        // Only release 0.1.0 does not send the field.
        "" => Some("0.1.0"),
        other => Some(other),
    }
}

/// Checks a hello. Returns the address book entry if the hello changed it.
pub(super) fn check_and_store(
    identity: &Identity,
    book: &AddressBook,
    hello: &pb::Hello,
) -> Result<Option<NodeAddress>, Refusal> {
    let entry = check(identity, book, hello)?;
    book.put(entry).map_err(other_incarnation)
}

/// Checks a hello without changing the address book. Returns the sender's entry as it would be stored.
pub(super) fn check(
    identity: &Identity,
    book: &AddressBook,
    hello: &pb::Hello,
) -> Result<NodeAddress, Refusal> {
    same_protocol(hello)?;
    same_cluster(identity, hello)?;
    meant_for_us(identity, hello)?;
    let from = NodeId(hello.node_id);
    if book.is_tombstone(from) {
        return Err(Refusal::new("tombstone", removal_message(from)));
    }
    let entry = NodeAddress {
        node: from,
        peer_address: hello.peer_address.clone(),
        client_address: hello.client_address.clone(),
        incarnation: hello.incarnation.clone(),
        tombstone: false,
    };
    book.merged(entry).map_err(other_incarnation)
}

fn other_incarnation(failure: Failure) -> Refusal {
    Refusal::new("incarnation", failure.message)
}

/// The message with which a removed node is refused. The removed node compares the text to learn of its removal, so the
/// text must never change.
pub(super) fn removal_message(node: NodeId) -> String {
    format!("{node} was permanently removed from the cluster; let the node join under a new id")
}

/// Refuses a peer whose release cannot read `own`, the data format that this node writes: the peer would apply the log
/// wrongly.
pub(super) fn knows_format(own: u32, hello: &pb::Hello) -> Result<(), Refusal> {
    // Every release can apply the log of the formats before `FORMAT_SEPARATE_OWNER`.
    if own < FORMAT_SEPARATE_OWNER || hello.data_format >= own {
        return Ok(());
    }
    // The first release that knows the format.
    let release = match own {
        FORMAT_SEPARATE_OWNER => "0.9.0",
        FORMAT_RULES_IN_ENTRY => "0.10.0",
        FORMAT_PINNED_SESSIONS => "0.15.0",
        FORMAT_ANNOTATIONS => "0.21.0",
        FORMAT_KEYSPACES => "0.22.0",
        FORMAT_EMPTY_VALUES => "0.23.0",
        FORMAT_JOURNAL => "0.25.0",
        FORMAT_CLOCK_PERIODS => "0.26.0",
        _ => "0.27.0",
    };
    let text = format!(
        "n{} does not know data format {own} of this cluster; run {release} or later on it",
        hello.node_id
    );
    Err(Refusal::new("version", text))
}

fn same_protocol(hello: &pb::Hello) -> Result<(), Refusal> {
    if hello.protocol_version == PROTOCOL_VERSION {
        return Ok(());
    }
    Err(Refusal::new(
        "version",
        format!(
            "n{} uses peer protocol {}, but this node uses {PROTOCOL_VERSION}; run a compatible release on it",
            hello.node_id, hello.protocol_version
        ),
    ))
}

fn same_cluster(identity: &Identity, hello: &pb::Hello) -> Result<(), Refusal> {
    let ours = &identity.cluster_id;
    let theirs = &hello.cluster_id;
    let me = identity.node;
    if ours.is_empty() {
        return Err(Refusal::new(
            "no_cluster",
            format!(
                "{me} has not joined a cluster yet; let it join first, or replace it if it has lost its data"
            ),
        ));
    }
    if theirs.is_empty() {
        let text = format!("n{} has not joined a cluster yet; let it join {ours:?} first", hello.node_id);
        return Err(Refusal::new("no_cluster", text));
    }
    if ours == theirs {
        return Ok(());
    }
    Err(Refusal::new(
        "cluster",
        format!(
            "n{} belongs to cluster {theirs:?}, {me} to {ours:?}; correct the address that points here",
            hello.node_id
        ),
    ))
}

fn meant_for_us(identity: &Identity, hello: &pb::Hello) -> Result<(), Refusal> {
    let me = identity.node;
    let meant = NodeId(hello.to_node_id);
    if hello.node_id == 0 || hello.incarnation.is_empty() {
        return Err(Refusal::new("malformed", "a hello needs a node id and an incarnation".into()));
    }
    if meant != me {
        let text = format!("this is {me}, not {meant}; correct the address of {meant} in the address book");
        return Err(Refusal::new("wrong_node", text));
    }
    if hello.node_id == me.0 {
        let text = format!("two nodes have the id {me}; stop one of them and let it join under a new id");
        return Err(Refusal::new("wrong_node", text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node: u64) -> Identity {
        Identity {
            cluster_id: "c".into(),
            node: NodeId(node),
            incarnation: format!("i{node}"),
            peer_address: format!("h{node}:1"),
            client_address: format!("h{node}:2"),
        }
    }

    fn refused(change: impl FnOnce(&mut pb::Hello, &mut Identity)) -> Refusal {
        let mut me = identity(2);
        let book = AddressBook::new([
            NodeAddress { node: NodeId(1), incarnation: "i1".into(), ..NodeAddress::default() },
            NodeAddress { node: NodeId(9), tombstone: true, ..NodeAddress::default() },
        ]);
        let mut said = hello(&identity(1), NodeId(2), pb::Lane::Control);
        change(&mut said, &mut me);
        check_and_store(&me, &book, &said).unwrap_err()
    }

    #[test]
    fn a_good_hello_teaches_the_addresses_once() {
        let book = AddressBook::default();
        let said = hello(&identity(1), NodeId(2), pb::Lane::Append);
        let learned = check_and_store(&identity(2), &book, &said).unwrap().unwrap();
        assert_eq!((learned.peer_address.as_str(), learned.incarnation.as_str()), ("h1:1", "i1"));
        assert_eq!(check_and_store(&identity(2), &book, &said).unwrap(), None);
    }

    #[test]
    fn an_earlier_release_is_refused_once_the_log_may_be_too_new_for_it() {
        let new = hello(&identity(1), NodeId(2), pb::Lane::Append);
        let knowing = |data_format| pb::Hello { data_format, ..new.clone() };
        for (format, release) in [
            (3, "0.9.0"),
            (4, "0.10.0"),
            (5, "0.15.0"),
            (6, "0.21.0"),
            (7, "0.22.0"),
            (8, "0.23.0"),
            (9, "0.25.0"),
            (10, "0.26.0"),
            (11, "0.27.0"),
        ] {
            let old = knowing(format - 1);
            assert_eq!((knows_format(format - 1, &old), knows_format(format, &new)), (Ok(()), Ok(())));
            let refusal = knows_format(format, &old).unwrap_err().message;
            assert!(refusal.contains(&format!("format {format} of this cluster; run {release} or later")));
        }
        assert_eq!(FORMAT_VERSION, 11, "name the first release of the new format in the refusal");
    }

    #[test]
    fn every_rule_refuses_and_says_what_to_do() {
        let cases: [(&str, Refusal); 8] = [
            ("run a compatible release", refused(|said, _| said.protocol_version = 9)),
            ("let it join first", refused(|_, me| me.cluster_id.clear())),
            ("first", refused(|said, _| said.cluster_id.clear())),
            ("belongs to cluster", refused(|said, _| said.cluster_id = "other".into())),
            ("this is n2, not n3", refused(|said, _| said.to_node_id = 3)),
            ("permanently removed", refused(|said, _| said.node_id = 9)),
            ("under a new id", refused(|said, _| said.incarnation = "other".into())),
            ("two nodes have the id n2", refused(|said, _| said.node_id = 2)),
        ];
        for (part, refusal) in cases {
            assert!(refusal.message.contains(part), "{part}: {refusal:?}");
        }
    }
}
