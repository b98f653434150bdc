//! The mode and owner that the options give a file.

use crate::args::{FileOwner, PerFile, RenderArgs};
use dtkv_cli::error::CommandError;
use nix::unistd::{Group, User};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A mode, user and group. Each stays unchanged if it is `None`.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Access {
    pub mode: Option<u32>,
    pub user: Option<u32>,
    pub group: Option<u32>,
}

impl Access {
    pub fn of(file: &Path, args: &RenderArgs) -> Result<Access, CommandError> {
        let mut access = Access { mode: PerFile::find(&args.mode, file).copied(), ..Access::default() };
        if let Some(FileOwner { user, group }) = PerFile::find(&args.file_owner, file) {
            let user_id = |name: &str| Some(User::from_name(name).ok()??.uid.as_raw());
            let group_id = |name: &str| Some(Group::from_name(name).ok()??.gid.as_raw());
            access.user = user.as_deref().map(|name| id("user", name, user_id)).transpose()?;
            access.group = group.as_deref().map(|name| id("group", name, group_id)).transpose()?;
        }
        Ok(access)
    }

    /// Fills the unset fields from an existing file.
    pub fn or(self, file: &Metadata) -> Access {
        Access {
            mode: self.mode.or(Some(file.mode() & 0o7777)),
            user: self.user.or(Some(file.uid())),
            group: self.group.or(Some(file.gid())),
        }
    }

    /// Keeps only the fields in which the file differs.
    pub fn missing_in(self, file: &Metadata) -> Access {
        Access {
            mode: self.mode.filter(|mode| *mode != file.mode() & 0o7777),
            user: self.user.filter(|user| *user != file.uid()),
            group: self.group.filter(|group| *group != file.gid()),
        }
    }
}

/// Resolves a user or group. A number needs no lookup, so it also works in an image without `/etc/passwd`.
fn id(kind: &str, name: &str, find: fn(&str) -> Option<u32>) -> Result<u32, CommandError> {
    // Refuse the largest number, which means "no change" to `chown`.
    let id = name.parse().ok().or_else(|| find(name)).filter(|id| *id != u32::MAX);
    id.ok_or_else(|| {
        CommandError::usage(format!(
            "--file-owner: this system knows no {kind} {name}; correct it, or give its number"
        ))
    })
}
