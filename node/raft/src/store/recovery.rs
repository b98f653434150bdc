//! Backups, restores and revivals.

pub(super) mod backup;
pub(super) mod origin;
mod owners;
mod restore;
mod restore_state;
mod revive;
mod seed;
