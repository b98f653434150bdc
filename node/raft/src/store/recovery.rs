//! Backups, restores and revivals.

pub(super) mod backup;
pub(super) mod origin;
mod restore;
mod revive;
mod seed;
