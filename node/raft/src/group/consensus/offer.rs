//! Entries that a follower has refused are offered before they are sent again, so that they do not fill a narrow link
//! while its disk is full. The follower judges an offer like the entries themselves.

use dtkv_contract::{cost, packed};
use dtkv_node_base::peer_v1::{AppendRequest, Entry, EntryOffer, entry::Payload};
use prost::Message;

/// The same request, with an offer in place of its entries.
pub fn instead_of(append: AppendRequest) -> AppendRequest {
    let offer = EntryOffer { bytes: bytes(&append) as u64, growing_index: growing_index(&append) };
    AppendRequest { entries: Vec::new(), offer: Some(offer), ..append }
}

/// The size of a request with the entries that it carries or offers.
pub fn bytes(append: &AppendRequest) -> usize {
    append.offer.map_or_else(|| append.encoded_len(), |offer| offer.bytes as usize)
}

/// The first of those entries that may grow the data.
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
