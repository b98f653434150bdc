//! A buffer that spills to disk, for the values of an import and the pages of a listing. The newest bytes are in memory,
//! and the others in an anonymous temporary file.

mod pages;

pub use pages::PageSpool;

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

const MEMORY_BYTES_MAX: usize = 32 << 20;
/// The bits for the length in a [`SpoolRef`], enough for the longest value.
const LENGTH_BITS: u32 = 24;

#[derive(Default)]
pub struct Spool {
    file: Option<File>,
    file_bytes: u64,
    newest: Vec<u8>,
}

/// A reference to bytes in the spool: an offset and a length, packed because there are millions. References sort in the
/// order of their pushes, and the default is empty.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpoolRef(u64);

impl SpoolRef {
    pub fn bytes(self) -> usize {
        (self.0 % (1 << LENGTH_BITS)) as usize
    }
}

impl Spool {
    pub fn push(&mut self, bytes: &[u8]) -> io::Result<SpoolRef> {
        if self.newest.len() + bytes.len() > MEMORY_BYTES_MAX {
            self.spill().map_err(|error| {
                io::Error::other(format!(
                    "cannot write a temporary file: {error}; name another directory in TMPDIR"
                ))
            })?;
        }
        let offset = self.file_bytes + self.newest.len() as u64;
        self.newest.extend_from_slice(bytes);
        Ok(SpoolRef((offset << LENGTH_BITS) | bytes.len() as u64))
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        self.file.insert(file).write_all(&self.newest)?;
        self.file_bytes += self.newest.len() as u64;
        self.newest.clear();
        Ok(())
    }

    pub fn get(&self, place: SpoolRef) -> io::Result<Vec<u8>> {
        let offset = place.0 >> LENGTH_BITS;
        let length = place.bytes();
        match &self.file {
            Some(file) if offset < self.file_bytes => {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, offset)?;
                Ok(bytes)
            }
            _ => Ok(self.newest[(offset - self.file_bytes) as usize..][..length].to_vec()),
        }
    }
}
