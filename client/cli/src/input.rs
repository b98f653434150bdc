//! Reads and parses the text that commands take from files and standard input.

pub mod source;
pub mod txn;
pub mod words;
