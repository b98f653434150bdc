//! Extracts the released interfaces other than the Rust client (help texts, JSON fields and settings) from the output
//! of the programs, for [`check`] and for the reference pages.

mod help;
mod json;
mod settings;

pub use crate::checker::released::{check, metrics};
pub use help::{Entry, Help};
pub use json::{Fields, check_output};
pub use settings::{Section, Setting, sections, settings};
