//! The definitions as they are installed: their files, their rules, their examples, their size.

mod definitions;
mod examples;
mod rules;
mod status;
