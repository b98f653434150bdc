//! Reads of many keys: listings in pages, and filtered scans.

pub(super) mod list;
pub(super) mod scan;
