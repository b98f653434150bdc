//! The records that a store keeps in the engine.

use dtkv_node_base::disk_format::{self, Family, GroupKind, MetaKey};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_engine::{Engine, WriteOp};
use dtkv_node_net::transport::NodeAddress;
use prost::Message;
use std::io;

fn put(key: MetaKey, record: &impl Message) -> WriteOp {
    WriteOp::Put { family: Family::Meta, key: key.encode(), value: disk_format::encode_record(record).into() }
}

fn get<R: Message + Default>(engine: &Engine, key: MetaKey) -> io::Result<Option<R>> {
    engine.get(Family::Meta, &key.encode())?.map(|bytes| disk_format::decode_record(&bytes)).transpose()
}

pub(super) fn identity(engine: &Engine) -> io::Result<Option<pb::Identity>> {
    get(engine, MetaKey::Identity)
}

pub(super) fn identity_op(record: &pb::Identity) -> WriteOp {
    put(MetaKey::Identity, record)
}

/// The descriptors of all replicas on this node.
pub(super) fn descriptors(engine: &Engine) -> io::Result<Vec<pb::Descriptor>> {
    let (from, to) = disk_format::all_groups_meta_range();
    let mut found = Vec::new();
    for item in engine.scan(Family::Meta, &from, &to) {
        let (key, record) = item?;
        if matches!(MetaKey::decode(&key), Some(MetaKey::Group(_, GroupKind::Descriptor))) {
            found.push(disk_format::decode_record(&record)?);
        }
    }
    Ok(found)
}

pub(super) fn descriptor(engine: &Engine, group: GroupId) -> io::Result<Option<pb::Descriptor>> {
    get(engine, MetaKey::Group(group, GroupKind::Descriptor))
}

pub(super) fn descriptor_op(record: &pb::Descriptor) -> WriteOp {
    put(MetaKey::Group(GroupId(record.group_id), GroupKind::Descriptor), record)
}

/// What this node remembers about its destroyed replicas of a group.
pub(super) fn replica_tombstone(engine: &Engine, group: GroupId) -> io::Result<Option<pb::ReplicaTombstone>> {
    get(engine, MetaKey::ReplicaTombstone(group))
}

/// The replica tombstones of all groups.
pub(super) fn replica_tombstones(engine: &Engine) -> io::Result<Vec<pb::ReplicaTombstone>> {
    let (from, to) = disk_format::replica_tombstones_range();
    let records = engine.scan(Family::Meta, &from, &to);
    records.map(|item| disk_format::decode_record(&item?.1)).collect()
}

pub(super) fn replica_tombstone_op(record: &pb::ReplicaTombstone) -> WriteOp {
    put(MetaKey::ReplicaTombstone(GroupId(record.group_id)), record)
}

/// The address book, for the transport.
///
/// # Errors
/// When the engine fails or a record is damaged.
pub fn addresses(engine: &Engine) -> io::Result<Vec<NodeAddress>> {
    let (from, to) = disk_format::addresses_range();
    engine
        .scan(Family::Meta, &from, &to)
        .map(|item| disk_format::decode_record(&item?.1).map(address))
        .collect()
}

fn address(record: pb::NodeAddress) -> NodeAddress {
    NodeAddress {
        node: NodeId(record.node_id),
        peer_address: record.peer_address,
        client_address: record.client_address,
        incarnation: record.incarnation,
        tombstone: record.tombstone,
    }
}

pub(super) fn address_op(entry: NodeAddress) -> WriteOp {
    let record = pb::NodeAddress {
        node_id: entry.node.0,
        peer_address: entry.peer_address,
        client_address: entry.client_address,
        incarnation: entry.incarnation,
        tombstone: entry.tombstone,
    };
    put(MetaKey::Address(entry.node), &record)
}

pub(super) fn external_addresses(engine: &Engine) -> io::Result<pb::ExternalAddresses> {
    get(engine, MetaKey::ExternalAddresses).map(Option::unwrap_or_default)
}

pub(super) fn external_addresses_op(record: &pb::ExternalAddresses) -> WriteOp {
    put(MetaKey::ExternalAddresses, record)
}

pub(super) fn disk_history(engine: &Engine) -> io::Result<pb::DiskHistory> {
    get(engine, MetaKey::DiskHistory).map(Option::unwrap_or_default)
}

pub(super) fn disk_history_op(record: &pb::DiskHistory) -> WriteOp {
    put(MetaKey::DiskHistory, record)
}

pub(super) fn peer_disks(engine: &Engine) -> io::Result<pb::PeerDisks> {
    get(engine, MetaKey::PeerDisks).map(Option::unwrap_or_default)
}

pub(super) fn peer_disks_op(record: &pb::PeerDisks) -> WriteOp {
    put(MetaKey::PeerDisks, record)
}

pub(super) fn catalog(engine: &Engine) -> io::Result<pb::CatalogCopy> {
    get(engine, MetaKey::Catalog).map(Option::unwrap_or_default)
}

pub(super) fn catalog_op(record: &pb::CatalogCopy) -> WriteOp {
    put(MetaKey::Catalog, record)
}
