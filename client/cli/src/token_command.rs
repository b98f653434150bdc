//! Gets the token from a command, as kubectl does from a credential plugin. The token stays in memory, and is renewed in
//! the background before it expires.

use crate::input::words;
use crate::output;
use dtkv_client::ClientBuilder;
use dtkv_credentials::token::{BYTES_MAX, claimed_expiry};
use parking_lot::Mutex;
use rustix::io::{Errno, ioctl_fionbio};
use serde::Deserialize;
use serde_json::Value;
use std::io::{ErrorKind, Read};
use std::process::{Child, Command, Stdio};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Set for the command, so that a `dtkv` in it does not start it again.
const NESTED: &str = "DTKV_IN_TOKEN_COMMAND";
/// Long enough to sign in with a browser.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
/// The lifetime of a token that does not state its expiry.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(600);
/// How often clients ask for the token, and the minimum time between two runs of the command.
const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// A command that prints a token. Clones share the cached token.
#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct TokenCommand(Arc<Inner>);

struct Inner {
    line: String,
    program: String,
    arguments: Vec<String>,
    cached: Mutex<Option<Cached>>,
}

struct Cached {
    token: String,
    /// When to renew, or `None` while a renewal runs. This is wall-clock time, which keeps running while a laptop
    /// sleeps.
    renew_at: Option<SystemTime>,
}

impl TokenCommand {
    /// Whether this process was started by a token command.
    pub fn is_ancestor() -> bool {
        std::env::var_os(NESTED).is_some()
    }

    pub fn line(&self) -> &str {
        &self.0.line
    }

    /// Waits for the first token on another thread, so that the caller can still handle signals.
    pub async fn configure(&self, builder: ClientBuilder) -> Result<ClientBuilder, String> {
        let first = self.clone();
        let later = self.clone();
        tokio::task::spawn_blocking(move || first.token()).await.map_err(|error| error.to_string())??;
        Ok(builder.token_source(move || later.token()).credentials_interval(INTERVAL))
    }

    /// Returns the cached token, and starts a renewal if one is due. Only the first call waits for the command.
    fn token(&self) -> Result<String, String> {
        let mut guard = self.0.cached.lock();
        let cached = match &mut *guard {
            Some(cached) => cached,
            empty => empty.insert(self.run()?),
        };
        if cached.renew_at.take_if(|at| *at <= SystemTime::now()).is_some() {
            let command = self.clone();
            let current = cached.token.clone();
            std::thread::spawn(move || command.renew(current));
        }
        Ok(cached.token.clone())
    }

    fn renew(&self, current: String) {
        let renewed = self.run().unwrap_or_else(|problem| {
            output::log(&format!("{problem}; keeping the previous token"));
            Cached { token: current, renew_at: Some(SystemTime::now() + RETRY_AFTER) }
        });
        *self.0.cached.lock() = Some(renewed);
    }

    /// Runs the command. Errors name only the program, because its arguments and output may be secret.
    fn run(&self) -> Result<Cached, String> {
        let Inner { program, arguments, .. } = &*self.0;
        let mut command = Command::new(program);
        // Standard input may hold the data for `dtkv` itself.
        command.args(arguments).env(NESTED, "1").stdin(Stdio::null()).stdout(Stdio::piped());
        let child = command.spawn().map_err(|error| format!("cannot be started: {error}"));
        let printed = child.and_then(output_of).and_then(|output| parse(&output));
        let (token, expiry) = printed.map_err(|problem| format!("the token command {program} {problem}"))?;
        let now = SystemTime::now();
        let expiry = expiry.unwrap_or(now + ASSUMED_LIFETIME);
        Ok(Cached { token, renew_at: Some(now + pause(expiry, now)) })
    }
}

fn output_of(mut child: Child) -> Result<Vec<u8>, String> {
    let output = read_until_exit(&mut child);
    if output.is_err() && matches!(child.try_wait(), Ok(None)) {
        let _ = child.kill();
        let _ = child.wait();
    }
    output
}

/// Reads the output until the process exits. It does not wait for EOF, because a browser that the command has started
/// may keep the pipe open.
fn read_until_exit(child: &mut Child) -> Result<Vec<u8>, String> {
    let pipe = child.stdout.take().expect("it was started with a pipe");
    ioctl_fionbio(&pipe, true).map_err(|error| format!("cannot be read: {error}"))?;
    let mut pipe = pipe.take(OUTPUT_BYTES_MAX + 1);
    let mut output = Vec::new();
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        let ended = child.try_wait();
        if let Err(error) = pipe.read_to_end(&mut output)
            && error.kind() != ErrorKind::WouldBlock
        {
            return Err(format!("cannot be read: {error}"));
        }
        if pipe.limit() == 0 {
            return Err(format!("printed more than the limit of {OUTPUT_BYTES_MAX} bytes"));
        }
        match ended {
            Ok(None) => std::thread::sleep(POLL_INTERVAL),
            Ok(Some(status)) if status.success() => return Ok(output),
            Ok(Some(status)) => return Err(format!("failed ({status})")),
            // `dtkv lock` and `dtkv run` reap every child, so the status may be gone. Judge by the output alone then.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::CHILD) => return Ok(output),
            Err(error) => return Err(format!("failed: {error}")),
        }
    }
    Err(format!("did not finish within {} s", TIMEOUT.as_secs()))
}

/// The time until the next run. A command with its own cache returns the same token until it expires, so runs get more
/// frequent towards the expiry, and back off after it.
fn pause(expiry: SystemTime, now: SystemTime) -> Duration {
    match expiry.duration_since(now) {
        Ok(left) => (left / 2).max(INTERVAL),
        Err(overdue) => overdue.duration().clamp(INTERVAL, RETRY_AFTER),
    }
}

/// Parses the output into the token and its expiry, if known.
fn parse(output: &[u8]) -> Result<(String, Option<SystemTime>), String> {
    let text = String::from_utf8_lossy(output);
    let text = text.trim_start_matches('\u{feff}').trim();
    let credential: Value = serde_json::from_str(text).unwrap_or_default();
    let token = if text.starts_with('{') { credential["status"]["token"].as_str() } else { Some(text) };
    let is_token =
        |it: &&str| (1..=BYTES_MAX).contains(&it.len()) && it.bytes().all(|byte| byte.is_ascii_graphic());
    let token = token.filter(is_token).ok_or_else(|| {
        format!(
            "must print only a token of at most {BYTES_MAX} bytes, or an ExecCredential with status.token"
        )
    })?;
    let stated = credential["status"]["expirationTimestamp"].as_str();
    let stated = stated.and_then(|time| time.parse::<jiff::Timestamp>().ok()).map(SystemTime::from);
    let claimed =
        claimed_expiry(token).and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
    Ok((token.to_owned(), stated.into_iter().chain(claimed).min()))
}

impl FromStr for TokenCommand {
    type Err = String;

    fn from_str(line: &str) -> Result<TokenCommand, String> {
        let mut words = words::split(line)?.into_iter();
        let program = words.next().ok_or("the token command is empty; name a program, or leave it out")?;
        let inner =
            Inner { line: line.to_owned(), program, arguments: words.collect(), cached: Mutex::default() };
        Ok(TokenCommand(Arc::new(inner)))
    }
}

impl TryFrom<String> for TokenCommand {
    type Error = String;

    fn try_from(line: String) -> Result<TokenCommand, String> {
        line.parse()
    }
}

impl std::fmt::Debug for TokenCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TokenCommand({})", self.0.program)
    }
}

impl PartialEq for TokenCommand {
    fn eq(&self, other: &TokenCommand) -> bool {
        self.line() == other.line()
    }
}

impl Eq for TokenCommand {}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(line: &str) -> Result<String, String> {
        line.parse::<TokenCommand>()?.token()
    }

    #[test]
    fn the_output_is_a_token_or_an_exec_credential() {
        assert_eq!(parse("\u{feff}abc\r\n".as_bytes()), Ok(("abc".to_owned(), None)));
        let credential = br#"{"status": {"token": "abc", "expirationTimestamp": "1970-01-01T00:01:00Z"}}"#;
        assert_eq!(parse(credential), Ok(("abc".to_owned(), Some(UNIX_EPOCH + Duration::from_secs(60)))));
    }

    #[test]
    fn failures_name_the_program_but_not_its_arguments_or_output() {
        for (line, expected) in [
            ("/no/such/program secret", "/no/such/program cannot be started"),
            ("sh -c 'echo secret; exit 3'", "sh failed (exit status: 3)"),
            ("echo Your token: secret", "echo must print only a token"),
            (r#"echo '{"id_token":"secret"}'"#, "status.token"),
            ("true", "true must print"),
            ("yes secret", "more than the limit"),
            (" ", "is empty"),
        ] {
            let problem = token(line).unwrap_err();
            assert!(problem.contains(expected) && !problem.contains("secret"), "{line}: {problem}");
        }
    }

    #[test]
    fn a_process_that_the_command_leaves_behind_is_not_waited_for() {
        let id = token("sh -c 'sleep 1000 2>/dev/null & echo $!'").unwrap();
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(id.parse().unwrap()), nix::sys::signal::SIGKILL)
            .unwrap();
    }

    #[test]
    fn a_token_that_has_just_expired_is_replaced_soon() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let pauses = [40, 99, 100, 101, 104, 900].map(|now| pause(at(100), at(now)).as_secs());
        assert_eq!(pauses, [30, 1, 1, 1, 4, 10]);
    }

    #[test]
    fn the_command_runs_once_while_its_token_is_fresh() {
        let command: TokenCommand = "sh -c 'echo $$'".parse().unwrap();
        assert_eq!(command.token().unwrap(), command.clone().token().unwrap());
        assert_ne!(command.token(), token(command.line()));
    }
}
