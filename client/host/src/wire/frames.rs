//! An incremental parser that finds the HTTP/2 frame headers in one direction of a connection.

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
/// No standard uses this type, and HTTP/2 requires that unknown types are ignored.
const RECEIPT_TYPE: u8 = 0xf7;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

pub(super) const RECEIPT: [u8; HEAD_BYTES] = [0, 0, 0, RECEIPT_TYPE, 0, 0, 0, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Ping,
    Pong,
    Receipt,
    Other,
}

#[derive(Default)]
pub(super) struct Frames {
    /// The beginning of the next frame.
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// The bytes to skip before the next frame header.
    skipped: usize,
    /// False before the first frame and within a block of headers, where HTTP/2 allows no other frame.
    allows_any: bool,
}

impl Frames {
    /// A parser for the bytes that a client sends, which begin with the connection preface.
    pub fn after_preface() -> Frames {
        Frames { skipped: PREFACE_BYTES, ..Frames::default() }
    }

    /// Whether a frame of any type may come next.
    pub fn is_at_boundary(&self) -> bool {
        self.allows_any && self.skipped == 0 && self.head_bytes == 0
    }

    /// Reports each frame whose head ends within these bytes.
    pub fn follow(&mut self, mut bytes: &[u8], mut found: impl FnMut(Kind)) {
        while !bytes.is_empty() {
            let skipped = self.skipped.min(bytes.len());
            self.skipped -= skipped;
            bytes = &bytes[skipped..];
            let (part, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES - self.head_bytes));
            self.head[self.head_bytes..][..part.len()].copy_from_slice(part);
            self.head_bytes += part.len();
            bytes = rest;
            if self.head_bytes == HEAD_BYTES {
                found(self.begin_frame());
            }
        }
    }

    fn begin_frame(&mut self) -> Kind {
        let [high, middle, low, kind, flags, ..] = self.head;
        self.head_bytes = 0;
        self.skipped = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.allows_any = !matches!(kind, HEADERS | CONTINUATION) || flags & END_HEADERS != 0;
        match kind {
            PING if flags & ACK == 0 => Kind::Ping,
            PING => Kind::Pong,
            RECEIPT_TYPE => Kind::Receipt,
            _ => Kind::Other,
        }
    }
}
