//! What users rely on besides the Rust client, as the programs print it: for [`check`] and for the reference pages.

mod help;
mod json;
mod settings;

pub use crate::checker::released::{check, metrics};
pub use help::{Entry, Help};
pub use json::{Fields, check_output};
pub use settings::{Section, Setting, sections, settings};
