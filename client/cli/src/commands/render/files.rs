//! Replaces several files together. No system call does that atomically, so all preparation that can fail comes first,
//! the renames run back to back, and a failed rename rolls back the earlier ones.

use super::access::Access;
use super::file::{Target, with_real_directory};
use super::file_lock::FileLock;
use crate::args::RenderArgs;
use dtkv_cli::error::CommandError;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tempfile::TempPath;

/// The next version of each file, or `None` if its content does not change.
pub type Next = Vec<Option<TempPath>>;

pub struct File {
    /// The path as the user typed it.
    pub name: PathBuf,
    pub target: Target,
    pub access: Access,
}

pub struct Files(Vec<File>);

impl Files {
    pub fn find(args: &RenderArgs, access: &[Access]) -> Result<Files, CommandError> {
        let identity = |path: &Path| path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()));
        let templates = Vec::from_iter(args.templates().into_iter().filter_map(identity));
        let mut places = BTreeSet::new();
        for name in args.files().into_iter().chain(args.status_file.as_deref()) {
            let invalid =
                |what: &str| CommandError::usage(format!("{} {what}; name another file", name.display()));
            if identity(name).is_some_and(|file| templates.contains(&file)) {
                return Err(invalid("is read as a template, so a result would overwrite its template"));
            }
            if !places.insert(with_real_directory(Target::find(name)?.path())?) {
                return Err(invalid("would be written twice"));
            }
        }
        let file = |(name, access): (&Path, &Access)| {
            Ok(File { name: name.to_owned(), target: Target::find(name)?, access: *access })
        };
        args.files().into_iter().zip(access).map(file).collect::<Result<_, _>>().map(Files)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &File> {
        self.0.iter()
    }

    /// The file names, followed by the singular or plural verb.
    pub fn subject(&self, singular: &str, plural: &str) -> String {
        let names = Vec::from_iter(self.iter().map(|file| file.name.display().to_string()));
        format!("{} {}", names.join(", "), if names.len() == 1 { singular } else { plural })
    }

    pub fn unchanged(&self, error: CommandError) -> CommandError {
        error.at(format!("{} not changed", self.subject("was", "were")))
    }

    /// Locks in a fixed order, so that two renders with common files cannot deadlock.
    pub async fn lock(&self, args: &RenderArgs) -> Result<Vec<FileLock>, CommandError> {
        let mut targets = Vec::from_iter(self.iter().map(|file| &file.target));
        targets.sort_by_cached_key(|target| with_real_directory(target.path()).ok());
        let mut locks = Vec::new();
        for target in targets {
            if args.parents {
                target.create_directory()?;
            }
            if let Some(lock) = FileLock::take(target.lock_path(), args.command_timeout).await? {
                target.remove_leftovers();
                locks.push(lock);
            }
        }
        Ok(locks)
    }

    pub fn prepare(&self, contents: &[Vec<u8>]) -> Result<Next, CommandError> {
        let next = |(File { target, access, .. }, content): (&File, &Vec<u8>)| {
            (!target.has(content)?).then(|| target.prepare(content, *access)).transpose()
        };
        self.iter().zip(contents).map(next).collect()
    }

    pub fn replace(&self, next: Next, needs_reload: bool) -> Result<(), CommandError> {
        let mut changes = Vec::new();
        for (file, next) in self.iter().zip(next) {
            match next {
                Some(next) => changes.push((&file.target, next)),
                None => file.target.set_access(file.access).map_err(|error| self.unchanged(error))?,
            }
        }
        let targets = Vec::from_iter(changes.iter().map(|(target, _)| *target));
        // Keep copies for a rollback. The last file needs none, because no rename can fail after it.
        let all_but_last = targets.split_last().map_or(&[][..], |(_, rest)| rest);
        let copies: Result<Next, _> = all_but_last.iter().map(|target| copy(target)).collect();
        let copies = copies.map_err(|error| self.unchanged(error))?;

        // Record the due reload first, so that a crash cannot leave a new file without it.
        let newly_due =
            Vec::from_iter(targets.iter().filter(|target| needs_reload && !target.needs_reload()));
        let mut replaced = 0;
        let result = newly_due.iter().try_for_each(|target| target.record_due_reload()).and_then(|()| {
            changes.into_iter().try_for_each(|(target, next)| target.replace(next).map(|()| replaced += 1))
        });
        let result = result.map_err(|error| match undo(&targets[..replaced], copies) {
            Ok(()) => {
                newly_due.iter().for_each(|target| drop(target.reloaded()));
                self.unchanged(error)
            }
            Err(cause) => CommandError::unfinished(error.message)
                .at("only some of the files were replaced, and nothing was reloaded; render them again")
                .with_advice(cause),
        });
        targets.iter().for_each(|target| target.sync_directory());
        result
    }
}

fn copy(target: &Target) -> Result<Option<TempPath>, CommandError> {
    target.read()?.map(|old| target.prepare(&old, Access::default())).transpose()
}

fn undo(replaced: &[&Target], copies: Next) -> Result<(), CommandError> {
    replaced.iter().zip(copies).try_for_each(|(target, copy)| match copy {
        Some(copy) => target.replace(copy),
        None => target.remove(),
    })
}
