//! The guard: the process outside the namespaces of a cluster that creates the cluster and cleans up after it.

use super::layout::{Running, Settings, State};
use super::{certificates, cgroup, cleanup, config, forward, ready, resizer};
use crate::checker::wait::wait_until;
use crate::image::{Kind, Recipe};
use anyhow::{Context, Result, bail};
use std::fs::{File, TryLockError};
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::signal::unix::{SignalKind, signal};

/// Time limit for the start of a cluster on a slow machine.
pub const UP_WITHIN: Duration = Duration::from_secs(180);
const DOWN_WITHIN: Duration = Duration::from_secs(30);

/// The init, and the pipe whose closing makes it exit. The pipe is kept separately, because waiting for a process
/// closes its standard input.
struct Init {
    process: Child,
    pipe: ChildStdin,
}

/// The lock file is next to the state directory, because the guard removes the directory itself.
fn lock_path(state: &State) -> PathBuf {
    let mut name = state.directory().as_os_str().to_owned();
    name.push(".lock");
    PathBuf::from(name)
}

/// Locks the state directory. Returns none when a guard holds the lock.
///
/// # Errors
/// When the file cannot be created.
pub fn try_lock(state: &State) -> Result<Option<File>> {
    let path = lock_path(state);
    let parent = path.parent().context("no directory")?;
    std::fs::create_dir_all(parent).with_context(|| format!("make {}", parent.display()))?;
    loop {
        let file = File::create(&path).with_context(|| format!("make {}", path.display()))?;
        match file.try_lock() {
            Ok(()) if is_at(&file, &path)? => return Ok(Some(file)),
            // The last holder removed the file after we opened it, so others would lock a new file: retry.
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("lock {}", path.display()));
            }
        }
    }
}

fn is_at(file: &File, path: &Path) -> Result<bool> {
    let own = file.metadata().context("read the metadata of the lock file")?;
    Ok(std::fs::metadata(path).is_ok_and(|there| (there.dev(), there.ino()) == (own.dev(), own.ino())))
}

/// Whether a guard holds the lock. Does not create the file.
///
/// # Errors
/// When the file cannot be read.
pub fn is_locked(state: &State) -> Result<bool> {
    let path = lock_path(state);
    match File::open(&path) {
        // Shared, so that two concurrent checks do not mistake each other for a guard.
        Ok(file) => Ok(matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("open {}", path.display())),
    }
}

/// Starts a cluster and prints `ready`. Stops it on SIGTERM, SIGINT or, unless `detached`, when standard input is
/// closed.
///
/// # Errors
/// When the cluster fails, or the machine cannot be restored afterwards.
pub async fn run(directory: &Path, settings: Settings, detached: bool) -> Result<()> {
    let state = State::new(directory)?;
    let Some(lock) = try_lock(&state)? else {
        bail!("a cluster is already running in {}", directory.display())
    };
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // The last guard may have been killed before it could clean up.
    cleanup::clean(&state)?;
    let mut init = None;
    let life = async {
        up(&state, &settings, &mut init).await?;
        tokio::spawn(resizer::run(state.clone()));
        println!("ready");
        std::io::stdout().flush()?;
        watch(&mut init).await
    };
    let ended = tokio::select! {
        result = life => result,
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        () = parent_exited(), if !detached => Ok(()),
    };
    if let Some(init) = init {
        end(init).await;
    }
    // `up` changed into the directory that is removed now.
    std::env::set_current_dir("/")?;
    let cleaned = cleanup::clean(&state);
    let _ = std::fs::remove_file(lock_path(&state));
    drop(lock);
    ended.and(cleaned)
}

/// Waits until the program that started this guard exits, which closes standard input. It never sends anything.
async fn parent_exited() {
    let _ = tokio::io::stdin().read(&mut [0]).await;
}

async fn up(state: &State, settings: &Settings, init: &mut Option<Init>) -> Result<()> {
    cleanup::save_sysctls(state)?;
    cgroup::create(&state.cgroup(), settings.nodes)?;
    certificates::write_all(state, settings.nodes).context("certificates")?;
    config::write_all(state, settings).context("configuration")?;
    make_pause_image(state).context("pause image")?;
    std::env::set_current_dir(state.directory())?;
    let listener = TcpListener::bind("127.0.0.1:0").context("a loopback port")?;
    let api_port = listener.local_addr()?.port();
    tokio::spawn(forward::to_unix(listener, "api.sock"));
    certificates::write_admin(state, api_port)?;
    let child = &mut init.insert(spawn_init(state, settings)?).process;
    let unshare_pid = child.id().context("the init exited immediately")?;
    let init_pid = child_of(unshare_pid).await.context("the init did not start")?;
    let running = Running { guard_pid: std::process::id(), init_pid, api_port };
    state.write("running.json", serde_json::to_vec_pretty(&running)?)?;
    tokio::select! {
        result = tokio::time::timeout(UP_WITHIN, ready::wait(state, settings)) => {
            result.with_context(|| format!("not ready within {UP_WITHIN:?}"))?
        }
        status = child.wait() => bail!("the init exited unexpectedly: {}", status?),
    }
}

/// Returns only when the init exits, which means that the cluster has failed.
async fn watch(init: &mut Option<Init>) -> Result<()> {
    let init = init.as_mut().context("no init")?;
    let status = init.process.wait().await?;
    bail!("the init exited unexpectedly: {status}")
}

fn make_pause_image(state: &State) -> Result<()> {
    let (repository, tag) =
        config::PAUSE_IMAGE.rsplit_once("/pause:").context("the name of the pause image")?;
    let recipe = Recipe {
        bin_dir: PathBuf::new(),
        out: state.directory().to_path_buf(),
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        revision: None,
        pause: super::tools::cached("pause"),
    };
    let written = recipe.write(Kind::Pause)?;
    std::fs::rename(written.path, state.path("pause.tar")).context("rename the archive")
}

fn spawn_init(state: &State, settings: &Settings) -> Result<Init> {
    std::fs::create_dir_all(&settings.logs).with_context(|| format!("make {}", settings.logs.display()))?;
    let log = File::create(settings.logs.join("supervisor.log")).context("log of the supervisor")?;
    let mut command = Command::new("unshare");
    command.args(["--pid", "--mount", "--net", "--fork", "--mount-proc", "--kill-child=KILL"]);
    command.arg(std::env::current_exe()?).arg("init").arg(state.directory()).env("PATH", &settings.path);
    command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
    // Keeps Ctrl-C at the terminal from reaching the init. The cluster stops when its pipes close.
    command.process_group(0);
    let mut process = command.spawn().context("start unshare")?;
    let pipe = process.stdin.take().context("pipe to the init")?;
    Ok(Init { process, pipe })
}

/// The only child of a process.
async fn child_of(parent: u32) -> Result<u32> {
    wait_until("a child process", Duration::from_secs(10), async || {
        for entry in std::fs::read_dir("/proc")?.flatten() {
            let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
                continue;
            };
            // The process name in parentheses may contain spaces; the parent is the second field after it.
            let stat = std::fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
            let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
            if fields.split_whitespace().nth(1) == Some(parent.to_string().as_str()) {
                return Ok(Some(pid));
            }
        }
        Ok(None)
    })
    .await
}

/// Stops the init by closing its pipe, or kills it if that takes too long.
async fn end(init: Init) {
    let Init { mut process, pipe } = init;
    drop(pipe);
    if tokio::time::timeout(DOWN_WITHIN, process.wait()).await.is_err() {
        let _ = process.kill().await;
    }
}
