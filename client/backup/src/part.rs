//! The format of a part: [`MAGIC`], and then blocks. A block is its length (4, little endian) and a zstd frame with whole
//! records. An encrypted part has a random salt after [`MAGIC`], then the blocks under AES-256-GCM, and then the tag.
//!
//! The manifest has the SHA-256 of every part, so a part needs no checksum of its own.

use crate::Key;
use aws_lc_rs::aead::Aad;
use bytes::Bytes;
use std::io;

const MAGIC: &[u8] = b"DTKVBK1\n";
const SALT_BYTES: usize = 32;
const LEVEL: i32 = 1;

/// The writer ends a part once its records reach this size.
pub const RECORDS_BYTES: usize = 2 << 20;
/// The largest part that a reader accepts, both before and after decompression.
pub const BYTES_MAX: usize = 32 << 20;

/// Each chunk of records becomes a block.
pub fn encode(chunks: Vec<Bytes>, key: Option<&Key>) -> io::Result<Vec<u8>> {
    let salt: [u8; SALT_BYTES] = rand::random();
    let mut part = [MAGIC, if key.is_some() { &salt } else { &[] }].concat();
    let head = part.len();
    let mut compressor = zstd::bulk::Compressor::new(LEVEL)?;
    part.reserve(chunks.iter().map(|chunk| zstd::zstd_safe::compress_bound(chunk.len())).sum());
    for chunk in chunks {
        let frame = compressor.compress(&chunk)?;
        part.extend_from_slice(&(frame.len() as u32).to_le_bytes());
        part.extend_from_slice(&frame);
    }
    if let Some((cipher, nonce)) = key.map(|key| key.cipher(&salt)) {
        let tag = cipher.seal_in_place_separate_tag(nonce, Aad::empty(), &mut part[head..]);
        part.extend_from_slice(tag.map_err(|_| io::Error::other("cannot encrypt"))?.as_ref());
    }
    Ok(part)
}

/// The chunks of records in a part; None if it is malformed, too large, or encrypted with another key.
pub fn decode(mut part: Vec<u8>, key: Option<&Key>) -> Option<Vec<Bytes>> {
    let (_, rest) = part.split_at_mut_checked(MAGIC.len()).filter(|(magic, _)| **magic == *MAGIC)?;
    let mut blocks: &[u8] = match key {
        None => rest,
        Some(key) => {
            let (salt, sealed) = rest.split_at_mut_checked(SALT_BYTES)?;
            let (cipher, nonce) = key.cipher(salt);
            cipher.open_in_place(nonce, Aad::empty(), sealed).ok()?
        }
    };
    let mut chunks = Vec::new();
    let mut remaining_bytes = BYTES_MAX;
    let mut decompressor = zstd::bulk::Decompressor::new().ok()?;
    while !blocks.is_empty() {
        let (length, rest) = blocks.split_first_chunk()?;
        let (frame, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let size = usize::try_from(zstd::zstd_safe::get_frame_content_size(frame).ok()??).ok()?;
        (blocks, remaining_bytes) = (rest, remaining_bytes.checked_sub(size)?);
        chunks.push(decompressor.decompress(frame, size).ok()?.into());
    }
    Some(chunks)
}
