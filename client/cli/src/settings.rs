//! Settings of a command. Flags override the environment, which overrides the configuration file.

use crate::args::{Command, Freshness, Global, Layout, write_duration};
use crate::token_command::TokenCommand;
use dtkv_cli::error::CommandError;
use dtkv_client::input::{self, Unreadable};
use serde::Deserialize;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The configuration file. All fields are optional.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct File {
    #[serde(default)]
    endpoints: Vec<String>,
    credentials: Option<PathBuf>,
    token_command: Option<TokenCommand>,
    keyspace: Option<String>,
    group: Option<u32>,
    #[serde(default, deserialize_with = "crate::args::deserialize_duration")]
    timeout: Option<Duration>,
    consistency: Option<Freshness>,
    output: Option<Layout>,
}

impl File {
    /// Reads the file. It may be missing unless the user named it.
    pub fn load(named: Option<&Path>, home: Option<&Path>) -> Result<File, CommandError> {
        let default = home.map(|home| home.join(".config/dtkv/config.toml"));
        let Some(path) = named.map(Path::to_path_buf).or(default) else { return Ok(File::default()) };
        match input::read_file(&path) {
            Ok(text) => Ok(File::parse(&text, &path)?.anchored(&path, home)),
            // Ignore an unreachable default file: after a change of user, HOME may still name a directory that this
            // user cannot enter.
            Err(Unreadable::Io(e))
                if named.is_none()
                    && (e.kind() == ErrorKind::NotFound || path.symlink_metadata().is_err()) =>
            {
                Ok(File::default())
            }
            Err(e) => Err(CommandError::usage(format!(
                "configuration file {}: {e}\nUse --config or DTKV_CONFIG to name another one.",
                path.display()
            ))),
        }
    }

    /// Resolves the credentials directory against `~` or the configuration file, so that it does not depend on the
    /// working directory.
    fn anchored(self, path: &Path, home: Option<&Path>) -> File {
        let anchor = |directory: PathBuf| match (directory.strip_prefix("~"), home) {
            (Ok(rest), Some(home)) => home.join(rest),
            _ => path.with_file_name(directory),
        };
        File { credentials: self.credentials.filter(|it| !it.as_os_str().is_empty()).map(anchor), ..self }
    }

    fn checked(self) -> Result<File, String> {
        match (&self.keyspace, self.group) {
            (Some(_), Some(_)) => Err("it sets both keyspace and group; remove one".into()),
            (Some(name), None) => dtkv_client::keyspace::check_name(name).map(|()| self),
            (None, _) => Ok(self),
        }
    }

    fn parse(text: &str, path: &Path) -> Result<File, CommandError> {
        toml::from_str(text).map_err(|e| e.to_string()).and_then(File::checked).map_err(|what| {
            CommandError::usage(format!(
                "configuration file {} is not valid:\n{}",
                path.display(),
                what.trim_end()
            ))
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// The credentials mounted in a pod, if there are any.
    Default,
    Named(PathBuf),
    /// A token from a command. The other credentials come from this directory, or from the default one.
    Command(TokenCommand, Option<PathBuf>),
    None,
}

impl Credentials {
    /// Overrides these credentials. A directory also replaces an earlier token command, whose token would otherwise
    /// take precedence.
    fn with(&self, directory: Option<PathBuf>, command: Option<TokenCommand>) -> Credentials {
        let command = if TokenCommand::is_ancestor() { None } else { command };
        match (directory, command) {
            (directory, Some(command)) => {
                Credentials::Command(command, directory.or_else(|| self.directory().cloned()))
            }
            (Some(directory), None) => Credentials::Named(directory),
            (None, None) => self.clone(),
        }
    }

    fn directory(&self) -> Option<&PathBuf> {
        match self {
            Credentials::Named(directory) | Credentials::Command(_, Some(directory)) => Some(directory),
            _ => None,
        }
    }

    /// The environment variables that pass these credentials to a child process. The path is absolute, because the
    /// child may change its working directory.
    pub fn variables(&self) -> Vec<(&'static str, OsString)> {
        let mut variables = Vec::new();
        if let Some(directory) = self.directory() {
            let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
            variables.push(("DTKV_CREDENTIALS", absolute.into()));
        }
        match self {
            Credentials::Command(command, _) => variables.push(("DTKV_TOKEN_COMMAND", command.line().into())),
            // An empty variable replaces an inherited one.
            Credentials::Named(_) => variables.push(("DTKV_TOKEN_COMMAND", OsString::new())),
            Credentials::Default | Credentials::None => {}
        }
        variables
    }

    /// Advice for when a node refuses these credentials.
    pub fn advice(&self) -> String {
        let how = "with --credentials DIR or DTKV_CREDENTIALS.";
        match self {
            Credentials::Named(directory) => {
                format!("Check the credentials in {}, or name others {how}", directory.display())
            }
            Credentials::Command(_, Some(directory)) => {
                format!("Check the token command, and the ca.crt in {}.", directory.display())
            }
            // Advise "the same place", because credentials from a flag or variable would replace a token command from
            // the file.
            Credentials::Command(_, None) => {
                "Check the token command. For TLS, set credentials in the same place, to a directory with the cluster's ca.crt."
                    .to_owned()
            }
            _ => format!("Name credentials {how}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub endpoints: Vec<String>,
    /// Advertised addresses of nodes, and those where they can be reached.
    pub address_map: Vec<(String, String)>,
    pub credentials: Credentials,
    /// If there is one, commands use it instead of `group`.
    pub keyspace: Option<String>,
    pub group: Option<u32>,
    pub timeout: Duration,
    /// Timeout of changes to the cluster, and other requests that may take long: a minute unless the user set a timeout.
    pub change_timeout: Duration,
    /// Whether the user has set a timeout.
    pub has_timeout: bool,
    pub freshness: Freshness,
    pub layout: Layout,
    /// Client id; None = random.
    pub owner: Option<crate::args::Owner>,
    /// Why keys are written; empty = not given.
    pub reason: String,
}

impl Settings {
    /// Merges flags, file and defaults. `global` already includes the environment.
    pub fn resolve(global: &Global, file: File) -> Settings {
        let defaults = Settings {
            endpoints: if file.endpoints.is_empty() { vec!["127.0.0.1:9332".into()] } else { file.endpoints },
            address_map: Vec::new(),
            credentials: Credentials::Default.with(file.credentials, file.token_command),
            keyspace: file.keyspace,
            group: file.group,
            timeout: file.timeout.unwrap_or(Duration::from_secs(5)),
            change_timeout: file.timeout.unwrap_or(Duration::from_secs(60)),
            has_timeout: file.timeout.is_some(),
            freshness: file.consistency.unwrap_or_default(),
            layout: file.output.unwrap_or_default(),
            owner: None,
            reason: String::new(),
        };
        defaults.with(global)
    }

    /// Overrides these settings with the given flags.
    pub fn with(&self, global: &Global) -> Settings {
        let endpoints = if global.endpoints.is_empty() { &self.endpoints } else { &global.endpoints };
        let address_map = if global.address_map.is_empty() { &self.address_map } else { &global.address_map };
        Settings {
            endpoints: endpoints.clone(),
            address_map: address_map.clone(),
            credentials: self.credentials.with(global.credentials.clone(), global.token_command.clone()),
            keyspace: match (&global.keyspace, global.group) {
                (Some(name), _) => Some(name.clone()),
                (None, Some(_)) => None,
                (None, None) => self.keyspace.clone(),
            },
            group: global.group.or(self.group),
            timeout: global.timeout.unwrap_or(self.timeout),
            change_timeout: global.timeout.unwrap_or(self.change_timeout),
            has_timeout: global.timeout.is_some() || self.has_timeout,
            freshness: global.consistency.unwrap_or(self.freshness),
            layout: global.output.unwrap_or(self.layout),
            owner: global.owner.clone().or_else(|| self.owner.clone()),
            reason: global.reason.clone().unwrap_or_else(|| self.reason.clone()),
        }
    }

    /// Refuses a command on keys unless a keyspace or group is named. With a default, a job that lost its variable would
    /// silently use other keys and locks.
    pub fn check_for(&self, command: &Command) -> Result<(), CommandError> {
        if self.keyspace.is_some() || self.group.is_some() || !command.needs_keyspace_or_group() {
            return Ok(());
        }
        Err(CommandError::usage("no keyspace or group is named; add -K NAME or set DTKV_KEYSPACE")
            .with_advice(
                "For a numbered group, add -g ID or set DTKV_GROUP. Up to 0.26.0, the default was group 1.",
            ))
    }

    /// The group of a command that has passed [`Settings::check_for`] without a keyspace. For other commands it is 0,
    /// which no group has.
    pub fn group_id(&self) -> u32 {
        self.group.unwrap_or_default()
    }

    /// Flags that give another process the same settings, except owner, reason and credentials.
    pub fn flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--endpoints={}", self.endpoints.join(",")),
            match &self.keyspace {
                Some(name) => format!("--keyspace={name}"),
                None => format!("--group={}", self.group_id()),
            },
            format!("--timeout={}", write_duration(self.timeout)),
            format!("--consistency={}", self.freshness.word()),
        ];
        flags.extend(
            self.address_map
                .iter()
                .map(|(advertised, reachable)| format!("--address-map={advertised}={reachable}")),
        );
        flags
    }
}

/// The user's home directory.
pub fn home() -> Option<PathBuf> {
    std::env::home_dir().filter(|home| !home.as_os_str().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        "endpoints = ['a:1', 'b:1']\ngroup = 4\ntimeout = '2s'\nconsistency = 'stale'\noutput = 'json'";

    fn file() -> File {
        File::parse(TEXT, Path::new("config.toml")).unwrap()
    }

    #[test]
    fn file_overrides_defaults() {
        let settings = Settings::resolve(&Global::default(), file());
        assert_eq!(settings.endpoints, ["a:1", "b:1"]);
        assert_eq!((settings.group, settings.timeout), (Some(4), Duration::from_secs(2)));
        assert_eq!((settings.freshness, settings.layout), (Freshness::Stale, Layout::Json));
    }

    #[test]
    fn flags_override_file() {
        let global = Global { endpoints: vec!["c:1".into()], group: Some(9), ..Global::default() };
        let settings = Settings::resolve(&global, file());
        assert_eq!((settings.endpoints, settings.group), (vec!["c:1".to_string()], Some(9)));
        assert_eq!(settings.timeout, Duration::from_secs(2));
    }

    #[test]
    fn unknown_word_in_the_file_is_named() {
        let error = File::parse("grup = 4", Path::new("/x/config.toml")).unwrap_err();
        assert!(error.message.contains("/x/config.toml") && error.message.contains("grup"), "{error}");
        assert_eq!(error.exit, dtkv_cli::exit::Exit::Usage);
    }

    #[test]
    fn missing_file_is_an_error_only_when_named() {
        let nowhere = Path::new("/nowhere/config.toml");
        assert!(File::load(Some(nowhere), None).is_err());
        assert!(File::load(None, Some(Path::new("/nowhere"))).is_ok());
    }
}
