//! The programs that are measured.

use dtkv_cli::error::CommandError;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::Command;

const NAME: &str = "dtkv-node";
/// How long a program may take to print its version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// A `dtkv-node`.
#[derive(Clone, Debug, Serialize)]
pub struct Program {
    pub path: PathBuf,
    pub version: String,
}

impl Program {
    /// The program at this path; without one, the program beside this one, or else on the PATH.
    pub async fn find(named: Option<&Path>) -> Result<Program, CommandError> {
        let path = match named {
            Some(path) => path.canonicalize().map_err(|e| unusable(path, e))?,
            None => default_path()?,
        };
        let version = version(&path).await?;
        Ok(Program { path, version })
    }
}

fn unusable(path: &Path, error: std::io::Error) -> CommandError {
    CommandError::usage(format!("cannot run {}: {error}", path.display()))
}

fn default_path() -> Result<PathBuf, CommandError> {
    let own = std::env::current_exe()?;
    let beside = own.parent().map(Path::to_path_buf);
    let on_path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = beside.into_iter().chain(std::env::split_paths(&on_path)).map(|dir| dir.join(NAME));
    candidates.find(|path| path.is_file()).ok_or_else(|| {
        let place = own.parent().unwrap_or(Path::new("/")).display();
        CommandError::usage(format!("there is no {NAME} in {place} or on the PATH; name it with --node PATH"))
    })
}

/// Asks the program for its version. Any other program is refused here, before it is started as a node.
async fn version(path: &Path) -> Result<String, CommandError> {
    let mut command = Command::new(path);
    command.arg("--version").stdin(std::process::Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(VERSION_TIMEOUT, command.output()).await;
    let output =
        output.map_or_else(|_| Ok(None), |output| output.map(Some)).map_err(|e| unusable(path, e))?;
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    read_version(&text.unwrap_or_default()).ok_or_else(|| {
        CommandError::usage(format!("{} is not {NAME}: it does not print its version", path.display()))
    })
}

/// Reads `dtkv-node 0.6.0`.
fn read_version(text: &str) -> Option<String> {
    let version = text.strip_prefix(NAME)?.strip_prefix(' ')?.trim();
    (!version.is_empty()).then(|| version.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_cli::exit::Exit;

    #[test]
    fn versions_are_those_of_nodes() {
        assert_eq!(read_version("dtkv-node 0.6.0\n"), Some("0.6.0".into()));
        for other in ["", "dtkv-node", "dtkv-node \n", "dtkv-node2 1", "dtkv 0.6.0\n"] {
            assert_eq!(read_version(other), None, "{other}");
        }
    }

    #[tokio::test]
    async fn other_programs_are_refused() {
        for (path, message) in [
            ("/nowhere/dtkv-node", "cannot run /nowhere/dtkv-node: No such file"),
            ("/", "cannot run /: Permission denied"),
            ("/bin/false", "is not dtkv-node"),
        ] {
            let error = Program::find(Some(Path::new(path))).await.unwrap_err();
            assert!(error.exit == Exit::Usage && error.message.contains(message), "{error}");
        }
    }
}
