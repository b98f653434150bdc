//! Reads the file of a template, and notices when it is edited.

use crate::args::RenderArgs;
use dtkv_cli::error::CommandError;
use dtkv_client::input;
use std::convert::Infallible;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio::sync::{Notify, oneshot};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// With `--follow`, a template that was modified more recently than this may be only half saved.
const AGE_MIN: Duration = Duration::from_millis(300);
const ATTEMPTS_MAX: usize = 20;

pub async fn read_all(args: &RenderArgs) -> Result<Vec<String>, CommandError> {
    let mut texts = Vec::new();
    for path in args.templates() {
        texts.push(read(path, args.follow).await?);
    }
    Ok(texts)
}

async fn read(path: &Path, is_followed: bool) -> Result<String, CommandError> {
    let failure = |what: &str| CommandError::usage(format!("the template {}: {what}", path.display()));
    if is_followed && path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(failure("--follow needs a regular file, which it can read again"));
    }
    for _ in 0..ATTEMPTS_MAX {
        // Read on a separate thread: a pipe can block forever, and signals must still end the command.
        let own = path.to_owned();
        let (sender, text) = oneshot::channel();
        std::thread::spawn(move || sender.send(input::read_file(&own).map_err(|e| e.to_string())));
        let text = text.await.unwrap_or_else(|e| Err(e.to_string()));
        if !is_followed || !is_recently_modified(path) {
            return text.map_err(|what| failure(&what));
        }
        sleep(AGE_MIN).await;
    }
    Err(failure("it is being written all the time; replace it in one step"))
}

fn is_recently_modified(path: &Path) -> bool {
    let written = path.metadata().and_then(|metadata| metadata.modified());
    written.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < AGE_MIN))
}

/// Signals each edit of the templates. It polls, which also detects a retargeted symlink, as in a ConfigMap volume.
pub async fn watch(paths: Vec<&Path>, changes: &Notify) -> Infallible {
    let versions = || Vec::from_iter(paths.iter().map(|path| version(path)));
    let mut known = versions();
    loop {
        sleep(POLL_INTERVAL).await;
        let now = versions();
        if std::mem::replace(&mut known, now.clone()) != now {
            changes.notify_one();
        }
    }
}

fn version(path: &Path) -> Option<(u64, u64, SystemTime)> {
    let metadata = path.metadata().ok()?;
    Some((metadata.ino(), metadata.len(), metadata.modified().ok()?))
}
