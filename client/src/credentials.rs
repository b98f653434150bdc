//! The credentials of a client, which change while it runs.

use crate::error::Error;
use dtkv_credentials::{Credentials, Files, Problem};
use parking_lot::RwLock;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Names the directory if the program does not.
const VARIABLE: &str = "DTKV_CREDENTIALS";
/// Used if it exists and no other is named, so that a pod needs only a volume.
const DEFAULT_DIRECTORY: &str = "/var/run/secrets/dtkv";

/// Where credentials come from.
#[derive(Clone, Debug, Default)]
pub(crate) enum Source {
    #[default]
    Environment,
    Directory(PathBuf),
    Fixed(Arc<Credentials>),
}

/// The newest good credentials.
#[derive(Default)]
pub(crate) struct Keyring {
    directory: Option<PathBuf>,
    current: RwLock<Arc<Credentials>>,
}

impl Keyring {
    pub fn open(source: &Source) -> Result<Keyring, Error> {
        let directory = match source {
            Source::Fixed(fixed) => return Ok(Keyring { directory: None, current: fixed.clone().into() }),
            Source::Directory(directory) => directory.clone(),
            Source::Environment => match std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
                Some(directory) => directory.into(),
                None if Path::new(DEFAULT_DIRECTORY).is_dir() => DEFAULT_DIRECTORY.into(),
                None => return Ok(Keyring::default()),
            },
        };
        let loaded = read(&directory).and_then(Credentials::for_client);
        let loaded = loaded.map_err(|problem| unusable(&directory, &problem))?;
        Ok(Keyring { directory: Some(directory), current: Arc::new(loaded).into() })
    }

    pub fn current(&self) -> Arc<Credentials> {
        self.current.read().clone()
    }

    pub fn can_change(&self) -> bool {
        self.directory.is_some()
    }

    /// Reads the directory again, which blocks. After an error, the credentials stay as they were.
    pub fn reload(&self) -> Result<(), Error> {
        let Some(directory) = &self.directory else { return Ok(()) };
        self.take(read(directory)).map_err(|problem| unusable(directory, &problem))
    }

    fn take(&self, files: Result<Files, Problem>) -> Result<(), Problem> {
        let (files, old) = (files?, self.current());
        if files == *old.files() {
            return Ok(());
        }
        // A certificate that is known to be good is not given up for one that only a node can check.
        let is_checked = old.issuer_of(old.chain()).is_ok();
        let new = if is_checked { Credentials::new(files) } else { Credentials::for_client(files) }?;
        // The client id depends on the one, and all connections on the other.
        if new.identity() != old.identity() || new.authorities().is_empty() != old.authorities().is_empty() {
            let text =
                "the identity has changed, or ca.crt was added or removed; restart the program to use them";
            return Err(Problem(text.to_owned()));
        }
        *self.current.write() = Arc::new(new);
        Ok(())
    }
}

fn read(directory: &Path) -> Result<Files, Problem> {
    let files = Files::read(directory)?;
    if files == Files::default() {
        return Err(Problem("the directory has none of ca.crt, tls.crt, tls.key and token".to_owned()));
    }
    Ok(files)
}

fn unusable(directory: &Path, problem: &Problem) -> Error {
    Error::unusable_credentials(format!(
        "the credentials in {} cannot be used: {problem}",
        directory.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_credentials::token::generate;

    #[test]
    fn only_good_credentials_of_the_same_identity_replace_the_old_ones() {
        let files = |token: String| Files { token: Some(token), ..Files::default() };
        let first = Arc::new(Credentials::new(files(generate("a").unwrap())).unwrap());
        let keyring = Keyring::open(&Source::Fixed(first.clone())).unwrap();
        for bad in [String::new(), generate("b").unwrap()] {
            assert!(keyring.take(Ok(files(bad))).is_err());
        }
        keyring.take(Ok(first.files().clone())).unwrap();
        assert!(Arc::ptr_eq(&keyring.current(), &first), "connections are not renewed without a change");
        let second = files(generate("a").unwrap());
        keyring.take(Ok(second.clone())).unwrap();
        assert_eq!(*keyring.current().files(), second);
    }
}
