//! The credentials of a client, which are reloaded while it runs.

use crate::error::Error;
use dtkv_credentials::{Credentials, Files, Problem};
use parking_lot::RwLock;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tower::BoxError;

/// Names the directory if the program does not.
const VARIABLE: &str = "DTKV_CREDENTIALS";
/// Used if it exists and no other is named, so that a pod needs only a volume.
const DEFAULT_DIRECTORY: &str = "/var/run/secrets/dtkv";

/// Credentials in memory, with the same parts as a directory of credentials, for
/// [`ClientBuilder::secrets`](crate::ClientBuilder::secrets). The `Debug` output only names the parts that are present.
#[derive(Clone, Debug, Default)]
pub struct Secrets(Files);

impl Secrets {
    /// Sets the authorities that nodes are checked against, in PEM. The client then speaks TLS.
    #[must_use]
    pub fn ca(self, pem: &str) -> Secrets {
        Secrets(Files { ca: Some(ascii(pem)), ..self.0 })
    }

    /// Sets the client's certificate and its private key, both in PEM.
    #[must_use]
    pub fn certificate(self, pem: &str, key: &str) -> Secrets {
        Secrets(Files { certificate: Some(ascii(pem)), key: Some(ascii(key)), ..self.0 })
    }

    /// Sets the token.
    #[must_use]
    pub fn token(self, token: &str) -> Secrets {
        Secrets(Files { token: Some(ascii(token)), ..self.0 })
    }
}

/// Drops a byte-order mark, as for files.
fn ascii(text: &str) -> String {
    text.chars().filter(char::is_ascii).collect()
}

/// Where credentials that can change are read.
#[derive(Clone)]
pub(crate) enum Origin {
    Directory(PathBuf),
    Program(Arc<dyn Fn() -> Result<Secrets, BoxError> + Send + Sync>),
}

/// Returns a token that replaces the one of the [`Origin`].
#[derive(Clone)]
pub(crate) struct TokenSource(pub Arc<dyn Fn() -> Result<String, String> + Send + Sync>);

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSource")
    }
}

impl Origin {
    fn read(&self) -> Result<Files, Problem> {
        let (files, lack) = match self {
            Origin::Directory(directory) => {
                (Files::read(directory)?, "the directory has none of ca.crt, tls.crt, tls.key and token")
            }
            Origin::Program(secrets) => {
                let Secrets(files) = secrets().map_err(|error| Problem(error.to_string()))?;
                (files, "they have no CA, certificate or token")
            }
        };
        if files == Files::default() {
            return Err(Problem(lack.to_owned()));
        }
        Ok(files)
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Directory(directory) => write!(f, "{}", directory.display()),
            Origin::Program(_) => f.write_str("memory"),
        }
    }
}

/// Where credentials come from.
#[derive(Clone, Debug, Default)]
pub(crate) enum Source {
    #[default]
    Environment,
    Changing(Origin),
    Fixed(Arc<Credentials>),
}

/// Holds the newest valid credentials, and reloads them.
#[derive(Default)]
pub(crate) struct Keyring {
    origin: Option<Origin>,
    token: Option<TokenSource>,
    current: RwLock<Arc<Credentials>>,
}

impl Keyring {
    pub fn open(source: &Source, token: Option<TokenSource>) -> Result<Keyring, Error> {
        let origin = match source {
            Source::Fixed(fixed) => {
                return Ok(Keyring { current: fixed.clone().into(), ..Keyring::default() });
            }
            Source::Changing(origin) => Some(origin.clone()),
            Source::Environment => match std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
                Some(directory) => Some(Origin::Directory(directory.into())),
                None if Path::new(DEFAULT_DIRECTORY).is_dir() => {
                    Some(Origin::Directory(DEFAULT_DIRECTORY.into()))
                }
                None => None,
            },
        };
        let keyring = Keyring { origin, token, ..Keyring::default() };
        if keyring.can_change() {
            let loaded =
                Credentials::for_client(keyring.read()?).map_err(|problem| keyring.unusable(&problem))?;
            *keyring.current.write() = Arc::new(loaded);
        }
        Ok(keyring)
    }

    pub fn current(&self) -> Arc<Credentials> {
        self.current.read().clone()
    }

    pub fn can_change(&self) -> bool {
        self.origin.is_some() || self.token.is_some()
    }

    /// Reads the credentials again, which blocks. After an error, they stay as they were.
    pub fn reload(&self) -> Result<(), Error> {
        if !self.can_change() {
            return Ok(());
        }
        self.take(self.read()?).map_err(|problem| self.unusable(&problem))
    }

    fn read(&self) -> Result<Files, Error> {
        let files = self.origin.as_ref().map_or_else(|| Ok(Files::default()), Origin::read);
        let mut files = files.map_err(|problem| self.unusable(&problem))?;
        if let Some(TokenSource(token)) = &self.token {
            files.token = Some(token().map_err(Error::unusable_credentials)?);
        }
        Ok(files)
    }

    fn unusable(&self, problem: &Problem) -> Error {
        let place = self.origin.as_ref().map(|origin| format!(" in {origin:?}")).unwrap_or_default();
        Error::unusable_credentials(format!("the credentials{place} cannot be used: {problem}"))
    }

    fn take(&self, files: Files) -> Result<(), Problem> {
        let old = self.current();
        if files == *old.files() {
            return Ok(());
        }
        // If the old certificate verifies against `ca.crt`, so must the new one. A known good certificate is not given
        // up for one that only a node can check.
        let is_checked = old.issuer_of(old.chain()).is_ok();
        let new = if is_checked { Credentials::new(files) } else { Credentials::for_client(files) }?;
        // The client id depends on the identity, and whether connections use TLS depends on `ca.crt`.
        if new.identity() != old.identity() || new.authorities().is_empty() != old.authorities().is_empty() {
            let text =
                "the identity has changed, or ca.crt was added or removed; restart the program to use them";
            return Err(Problem(text.to_owned()));
        }
        *self.current.write() = Arc::new(new);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_credentials::token::generate;

    #[test]
    fn only_good_credentials_of_the_same_identity_replace_the_old_ones() {
        let files = |token: String| Files { token: Some(token), ..Files::default() };
        let first = Arc::new(Credentials::new(files(generate("a").unwrap())).unwrap());
        let keyring = Keyring::open(&Source::Fixed(first.clone()), None).unwrap();
        for bad in [String::new(), generate("b").unwrap()] {
            assert!(keyring.take(files(bad)).is_err());
        }
        keyring.take(first.files().clone()).unwrap();
        assert!(Arc::ptr_eq(&keyring.current(), &first), "connections are not renewed without a change");
        let second = files(generate("a").unwrap());
        keyring.take(second.clone()).unwrap();
        assert_eq!(*keyring.current().files(), second);
    }

    #[test]
    fn secrets_from_memory_are_renewed_and_outlive_a_failure() {
        let token = Arc::new(RwLock::new(generate("a").ok()));
        let stored = token.clone();
        let read = move || -> Result<Secrets, BoxError> {
            let token = stored.read().clone().ok_or("the vault is sealed")?;
            Ok(Secrets::default().token(&format!("\u{feff}{token}")))
        };
        let keyring = Keyring::open(&Source::Changing(Origin::Program(Arc::new(read))), None).unwrap();
        let second = generate("a").ok();
        token.write().clone_from(&second);
        keyring.reload().unwrap();
        *token.write() = None;
        assert!(
            keyring.reload().unwrap_err().message().contains("in memory cannot be used: the vault is sealed")
        );
        assert_eq!(keyring.current().files().token, second);
    }
}
