//! Calls a library through its driver: a small program in the library's language, without logic of its own.
//!
//! The driver reads one JSON object per line, like `{"id": 7, "op": "put", "on": 1, "key": "a", "value": "b"}`, and
//! runs all requests concurrently. `on` is the id of the request that made the object, and so is the `guard` of a write.
//! It prints `{"id": 7, "ok": RESULT}` or `{"id": 7, "error": FAILED}`, and `{"id": 7, "event": EVENT}` for each event of
//! an object. At the end of its input it returns from `main`.
//!
//! | on | operations |
//! |---|---|
//! | nothing | `path`; `connect`, which makes a store |
//! | a store | `get`, `put`, `remove`, `mkdir`, `cas`, `list`, `batch_get`, `batch_put`, `batch_remove`, `txn`, `leader`, `history` |
//! | a store made with `count_calls` | `calls`, the number that an interceptor has seen |
//! | a store, to make an object | `register`, `lock`, `elect`, `observe`, `watch`, `cache` |
//! | a registration, lock or leadership | `lost`, which waits for the loss |
//! | a registration or leadership | `set` |
//! | a cache | `cached`; if it was made with `report`, each change is an event that counts its keys and values |
//! | any object | `close` |
//!
//! A batch of writes whose items all have a code returns these `codes`, and in `failed` the library's error, or null.
//!
//! In requests and expected results, `~` stands for the [directory of the language](Driver::key).

use super::{Language, WAIT_TIMEOUT};
use crate::cluster::host;
use anyhow::{Context, Result, anyhow, bail, ensure};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tempfile::{NamedTempFile, TempDir};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Runs a program with the files `hosts` and `resolv.conf` of the directory `$0`.
const WITH_NAMES: &str = r#"for file in hosts resolv.conf; do mount --bind "$0/$file" "/etc/$file" || exit; done
    RESOLV_MULTI=on exec "$@""#;

/// An error of a library.
#[derive(Debug, Deserialize)]
pub struct Failed {
    /// The code or reason.
    pub name: String,
    /// Whether the type of the error means that the call may have happened.
    pub unknown: bool,
    /// The message as users see it.
    pub message: String,
}

#[derive(Deserialize)]
struct Line {
    id: u64,
    #[serde(default)]
    ok: Value,
    error: Option<Failed>,
    event: Option<Value>,
}

#[derive(Default)]
struct Inbox {
    waiting: HashMap<u64, oneshot::Sender<Result<Value, Failed>>>,
    events: HashMap<u64, Vec<Value>>,
}

/// A running driver. Dropping it kills the process.
pub struct Driver {
    language: Language,
    child: Child,
    stdin: tokio::sync::Mutex<ChildStdin>,
    stderr: NamedTempFile,
    inbox: Arc<Mutex<Inbox>>,
    next_id: AtomicU64,
    _names: TempDir,
}

impl Driver {
    /// Starts the driver of a language, from the [`bundles`](super::bundles) of any release.
    ///
    /// # Errors
    /// When it has not been built.
    pub fn start(language: Language, bundles: &Path) -> Result<Driver> {
        Driver::start_with_hosts(language, bundles, None)
    }

    /// Like [`Driver::start`]. With `hosts`, the driver resolves only the names in this text, which replaces `/etc/hosts`.
    ///
    /// # Errors
    /// When it has not been built.
    pub fn start_with_hosts(language: Language, bundles: &Path, hosts: Option<&str>) -> Result<Driver> {
        let mut words = Vec::new();
        let names = TempDir::new()?;
        if let Some(hosts) = hosts {
            std::fs::write(names.path().join("hosts"), hosts)?;
            std::fs::write(names.path().join("resolv.conf"), "nameserver 127.0.0.1\n")?;
            words.extend(["unshare", "--map-root-user", "--mount", "sh", "-c", WITH_NAMES].map(String::from));
            words.push(names.path().display().to_string());
        }
        words.extend(language.local_command(bundles, "driver")?);
        let stderr = NamedTempFile::new()?;
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).env_clear().kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr.reopen()?);
        let mut child = command.spawn().with_context(|| format!("start {}", words[0]))?;
        let (stdin, stdout) = child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
        let inbox = Arc::default();
        tokio::spawn(receive(stdout, Arc::clone(&inbox)));
        let next_id = AtomicU64::new(1);
        Ok(Driver { language, child, stdin: stdin.into(), stderr, inbox, next_id, _names: names })
    }

    pub fn language(&self) -> Language {
        self.language
    }

    /// Replaces `~` with a directory like `shop.go`, which keeps the keys of the languages apart.
    pub fn key(&self, text: &str) -> String {
        text.replace('~', &format!("shop.{}", self.language))
    }

    /// The receiver for operations that need no object.
    pub fn library(&self) -> Object<'_> {
        Object { driver: self, id: 0, result: Value::Null }
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// When the driver has exited.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(kill_process(pid.context("the driver has exited")?, signal)?)
    }

    /// The language and the end of its log.
    pub fn describe(&self) -> String {
        format!("in {}, whose log ends with:\n{}", self.language, host::end_of_log(self.stderr.path(), 15))
    }

    /// Ends the input. Close all stores first.
    ///
    /// # Errors
    /// When the library keeps the process from exiting.
    pub async fn finish(mut self) -> Result<()> {
        let described = self.describe();
        drop(self.stdin);
        let status = timeout(WAIT_TIMEOUT, self.child.wait()).await;
        ensure!(matches!(&status, Ok(Ok(it)) if it.success()), "the exit was {status:?} {described}");
        Ok(())
    }
}

async fn receive(stdout: ChildStdout, inbox: Arc<Mutex<Inbox>>) {
    let mut lines = BufReader::new(stdout).lines();
    while let Ok(Some(text)) = lines.next_line().await {
        let Ok(Line { id, ok, error, event }) = serde_json::from_str(&text) else {
            eprintln!("a driver printed: {text:.500}");
            break;
        };
        let mut inbox = inbox.lock();
        if let Some(event) = event {
            inbox.events.entry(id).or_default().push(event);
        } else if let Some(waiting) = inbox.waiting.remove(&id) {
            // Fails if the test no longer waits.
            let _ = waiting.send(error.map_or(Ok(ok), Err));
        }
    }
    inbox.lock().waiting.clear();
}

/// The result of a request, and a handle to the store, lock or watch that it created in the driver.
pub struct Object<'a> {
    driver: &'a Driver,
    /// The id of the request.
    pub id: u64,
    pub result: Value,
}

impl<'a> Object<'a> {
    /// Starts an operation.
    ///
    /// # Errors
    /// When the driver has exited.
    pub async fn send(&self, op: &str, mut request: Value) -> Result<Pending<'a>> {
        let driver = self.driver;
        let id = driver.next_id.fetch_add(1, Ordering::Relaxed);
        request["id"] = id.into();
        request["op"] = op.into();
        if self.id != 0 {
            request["on"] = self.id.into();
        }
        let line = driver.key(&format!("{request}\n"));
        let (sender, reply) = oneshot::channel();
        driver.inbox.lock().waiting.insert(id, sender);
        driver.stdin.lock().await.write_all(line.as_bytes()).await.context("the driver has exited")?;
        Ok(Pending { driver, id, what: format!("{op} {:.300}", line.trim_end()), reply })
    }

    /// Runs an operation.
    ///
    /// # Errors
    /// When it fails.
    pub async fn call(&self, op: &str, request: Value) -> Result<Object<'a>> {
        self.send(op, request).await?.success().await
    }

    /// Runs an operation whose result must have the expected fields.
    ///
    /// # Errors
    /// When it fails, or returns something else.
    pub async fn check(&self, op: &str, request: Value, expected: Value) -> Result<()> {
        let pending = self.send(op, request).await?;
        let what = pending.what.clone();
        let found = pending.success().await?.result;
        let expected = self.driver.key(&expected.to_string());
        let fits = includes(&found, &serde_json::from_str(&expected)?);
        ensure!(fits, "{what} returned {:.600} instead of {expected:.600}", found.to_string());
        Ok(())
    }

    /// Runs an operation that must definitely fail with this code or reason. Returns the message.
    ///
    /// # Errors
    /// When it ends in another way.
    pub async fn refused(&self, op: &str, request: Value, name: &str) -> Result<String> {
        let failed = self.send(op, request).await?.failure().await?;
        // In Rust, the kind of a refusal says that it did not happen.
        let says_so = failed.message.contains("did not happen") || self.driver.language == Language::Rust;
        let is_definite = !failed.unknown && says_so;
        ensure!(failed.name == name && is_definite, "{op}: {failed:?} instead of a definite {name}");
        Ok(failed.message)
    }

    /// A number in the result.
    ///
    /// # Errors
    /// When it is missing.
    pub fn number(&self, field: &str) -> Result<u64> {
        self.result[field].as_u64().with_context(|| format!("no {field} in {}", self.result))
    }

    /// The events so far.
    pub fn events(&self) -> Vec<Value> {
        self.driver.inbox.lock().events.get(&self.id).cloned().unwrap_or_default()
    }

    /// Closes the object.
    ///
    /// # Errors
    /// When the library fails to.
    pub async fn close(&self) -> Result<()> {
        self.call("close", json!({})).await.map(drop)
    }
}

/// Equality, except that objects may have more fields than expected.
fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, it)| includes(&found[name], it))
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| includes(a, b))
        }
        _ => found == expected,
    }
}

/// An operation that has been started.
pub struct Pending<'a> {
    driver: &'a Driver,
    id: u64,
    what: String,
    reply: oneshot::Receiver<Result<Value, Failed>>,
}

impl<'a> Pending<'a> {
    /// Whether the operation has not ended yet.
    pub fn is_running(&self) -> bool {
        self.reply.is_empty()
    }

    /// Waits for the operation's result.
    ///
    /// # Errors
    /// When it fails, or takes too long.
    pub async fn success(mut self) -> Result<Object<'a>> {
        let result = self.reply().await?.map_err(|failed| anyhow!("{}: {failed:?}", self.what))?;
        Ok(Object { driver: self.driver, id: self.id, result })
    }

    /// Waits for the operation's error.
    ///
    /// # Errors
    /// When it succeeds, or takes too long.
    pub async fn failure(mut self) -> Result<Failed> {
        match self.reply().await? {
            Ok(result) => bail!("{} returned {result} instead of failing", self.what),
            Err(failed) => Ok(failed),
        }
    }

    /// Waits for the operation's result or error.
    ///
    /// # Errors
    /// When it takes too long.
    pub async fn reply(&mut self) -> Result<Result<Value, Failed>> {
        let reply = timeout(WAIT_TIMEOUT, &mut self.reply).await;
        reply.with_context(|| format!("no reply to {}", self.what))?.context("the driver has exited")
    }
}
