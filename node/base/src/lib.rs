//! What all layers of a store node share: ids, settings, failures, the clock, and the formats on disk and between nodes.

mod cgroup;
pub mod clock;
pub mod config;
pub mod counter;
pub mod disk_format;
pub mod failure;
pub mod ids;
pub mod memory;
pub mod peer_codec;
pub mod planted;
pub mod processor;
pub mod reload;
pub mod supervisor;
pub mod tally;
pub mod telemetry;
pub mod threshold;
pub mod work;

/// The protocol between store nodes, and the format of log entries on disk.
#[allow(clippy::unwrap_used, clippy::doc_lazy_continuation, clippy::large_enum_variant)]
pub mod peer_v1 {
    tonic::include_proto!("dtkv.peer.v1");
}

/// The records on disk, except log entries and tree nodes.
#[allow(clippy::unwrap_used, clippy::doc_lazy_continuation)]
pub mod storage_v1 {
    include!(concat!(env!("OUT_DIR"), "/storage/dtkv.storage.v1.rs"));
}
