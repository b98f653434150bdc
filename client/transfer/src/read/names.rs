//! Detects duplicate names in a map. Other programs take the last one or refuse the file, but an import would merge the
//! keys of both.

use crate::error::{Error, Result};
use crate::key;
use std::collections::HashMap;
use std::hash::BuildHasher;

/// The line of each name, and whether its value is a map or a list. Names are stored as hashes, because a map can have
/// millions.
#[derive(Default)]
pub struct Names(HashMap<u64, (u32, bool)>);

impl Names {
    /// Returns whether the name is new.
    pub fn insert(&mut self, name: &[u8], is_nested: bool, line: u32) -> bool {
        let count = self.0.len();
        self.0.entry(self.0.hasher().hash_one(name)).or_insert((line, is_nested));
        self.0.len() > count
    }

    /// Refuses a repeated name, unless both values are scalars, which are compared later.
    pub fn check(&mut self, name: &[u8], is_nested: bool, line: u32) -> Result<()> {
        if let Some(&(first, was_nested)) = self.0.get(&self.0.hasher().hash_one(name))
            && (is_nested || was_nested)
        {
            return Err(repeated(name, first, line));
        }
        self.insert(name, is_nested, line);
        Ok(())
    }

    pub fn line_of(&self, name: &[u8]) -> Option<u32> {
        self.0.get(&self.0.hasher().hash_one(name)).map(|(line, _)| *line)
    }
}

pub fn repeated(name: &[u8], first: u32, line: u32) -> Error {
    Error::at(line, format!("{} is also on line {first}; join the two, or remove one", key::show(name)))
}
