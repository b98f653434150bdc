//! Text that the programs of DtKV read and write: input files, names, tables and errors.
//!
//! Rust programs use `dtkv-client`, which re-exports all of this. The crate is separate so that the node does not depend
//! on the client library.

#![warn(missing_docs)]

mod byte_size;
mod codes;
pub mod error;
pub mod input;
pub mod names;
pub mod text;
pub mod url_token;

pub use byte_size::ByteSize;
pub use codes::explain;
