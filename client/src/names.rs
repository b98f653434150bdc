//! Turns any name or path into a valid key, and back. `dtkv import` and the clients of all languages use the same rule.
//!
//! ```
//! use dtkv_client::names::{key_to_path, path_to_key};
//!
//! let key = path_to_key("nodes/node.example.org", "/");
//! assert_eq!(key, "nodes.node%2Eexample%2Eorg");
//! assert_eq!(key_to_path(key, "/"), b"nodes/node.example.org");
//! ```

#[doc(inline)]
pub use dtkv_text::names::{OWN_VALUE, escape, key_to_path, path_to_key, unescape};
