//! Flow control for refused entries. Resending them would fill a narrow link for as long as the follower's disk is
//! full. So the leader first sends an *offer*, which only describes the entries, and the follower admits or refuses it
//! by the same rules as the entries themselves.

use dtkv_contract::{cost, packed};
use dtkv_node_base::peer_v1::{AppendRequest, Entry, EntryOffer, entry::Payload};
use prost::Message;

/// Replaces the entries of a request by an offer.
pub fn instead_of(append: AppendRequest) -> AppendRequest {
    let offer = EntryOffer { bytes: bytes(&append) as u64, growing_index: growing_index(&append) };
    AppendRequest { entries: Vec::new(), offer: Some(offer), ..append }
}

/// The size of a request with the entries that it carries or offers.
pub fn bytes(append: &AppendRequest) -> usize {
    append.offer.map_or_else(|| append.encoded_len(), |offer| offer.bytes as usize)
}

/// The index of the first carried or offered entry that may grow the data.
pub fn growing_index(append: &AppendRequest) -> Option<u64> {
    match append.offer {
        Some(offer) => offer.growing_index,
        None => Some(append.entries.iter().find(|entry| grows(entry))?.log_id?.index),
    }
}

fn grows(entry: &Entry) -> bool {
    let Some(Payload::Commands(commands)) = &entry.payload else { return false };
    packed::ops(&commands.ops).flatten().any(|op| cost::grows(&op))
}
