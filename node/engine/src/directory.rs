//! Checks that a data directory is ours, in a known format, and complete, and keeps it private.

pub(crate) mod advice;
pub(crate) mod foreign;
pub(crate) mod format;
pub(crate) mod inspect;
pub(crate) mod manifest;
pub(crate) mod permissions;
pub(crate) mod watermark;
pub(crate) mod write_ahead;
