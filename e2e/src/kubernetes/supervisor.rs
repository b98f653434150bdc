//! Sets up the namespaces of a cluster from inside, and keeps the components running.

use super::component::{Component, log_path};
use super::config::PAUSE_IMAGE;
use super::forward;
use super::layout::{API_PORT, CONTROL_PLANE, INSIDE, INSIDE_BIN, INSIDE_LOGS, Settings, State};
use super::network::{self, run as run_program};
use anyhow::{Context, Result};
use std::fs::{OpenOptions, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(100);
/// Pause before a component is restarted.
const PAUSE: Duration = Duration::from_secs(1);
/// The components collect garbage a third as often as by default, and their heaps grow twice as large.
const GOGC: &str = "300";

/// Runs until standard input is closed, because the guard has exited or stops the cluster.
///
/// # Errors
/// When the namespaces cannot be set up.
pub fn run(directory: &Path) -> Result<()> {
    let state = State::new(directory)?;
    let settings = state.settings()?;
    mount_all(&state, &settings).context("mounts")?;
    network::build(settings.nodes).context("network")?;
    let inside = State::new(Path::new(INSIDE))?;
    let listener = forward::unix_listener(&inside.path("api.sock"))?;
    thread::spawn(move || forward::to_tcp(listener, (CONTROL_PLANE, API_PORT)));
    for component in Component::all(settings.nodes) {
        let state = inside.clone();
        let settings = settings.clone();
        thread::spawn(move || keep_running(&state, &settings, component));
    }
    for node in 1..=settings.nodes {
        let state = inside.clone();
        let settings = settings.clone();
        thread::spawn(move || load_pause(&state, &settings, node));
    }
    thread::spawn(open_volumes);
    // The guard never sends anything.
    let _ = std::io::stdin().read(&mut [0]);
    Ok(())
}

/// Hides the directories of the machine that the components would write to.
fn mount_all(state: &State, settings: &Settings) -> Result<()> {
    std::fs::create_dir_all(&settings.logs).with_context(|| format!("make {}", settings.logs.display()))?;
    std::fs::create_dir_all(state.path("tmp"))?;
    run_program("mount", &["-t", "tmpfs", "tmpfs", "/run"])?;
    let binds = [(state.directory(), INSIDE), (&settings.bin, INSIDE_BIN), (&settings.logs, INSIDE_LOGS)];
    for (outside, inside) in binds {
        std::fs::create_dir(inside).with_context(|| format!("make {inside}"))?;
        let outside = outside.to_str().context("the path is not UTF-8")?;
        run_program("mount", &["--bind", outside, inside])?;
    }
    run_program("mount", &["-t", "tmpfs", "tmpfs", "/var/lib"])?;
    run_program("mount", &["-t", "tmpfs", "tmpfs", "/var/log"])?;
    // The provisioner creates volumes in /tmp. All nodes share them, like network disks.
    run_program("mount", &["--bind", &format!("{INSIDE}/tmp"), "/tmp"])
}

/// Makes volumes writable for every user. They belong to root, and for directories of a node, Kubernetes does not apply
/// the `fsGroup` of pods as it does for volumes of storage drivers.
fn open_volumes() {
    loop {
        for entry in std::fs::read_dir("/tmp/hostpath_pv").into_iter().flatten().flatten() {
            let is_closed =
                entry.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o777 != 0o777);
            if is_closed
                && let Err(error) = std::fs::set_permissions(entry.path(), Permissions::from_mode(0o777))
            {
                eprintln!("{}: {error}", entry.path().display());
            }
        }
        thread::sleep(POLL);
    }
}

fn keep_running(state: &State, settings: &Settings, component: Component) {
    loop {
        let is_disabled = || state.path(&format!("disabled/{component}")).exists();
        let waits = || component.waits_for().is_some_and(|file| !state.path(&file).exists());
        while is_disabled() || waits() {
            thread::sleep(POLL);
        }
        if let Err(error) = run_once(state, settings, component) {
            eprintln!("{component}: {error:#}");
        }
        thread::sleep(PAUSE);
    }
}

fn run_once(state: &State, settings: &Settings, component: Component) -> Result<()> {
    let log =
        OpenOptions::new().create(true).append(true).open(log_path(component)).context("open the log")?;
    let mut command = Vec::new();
    if let Some(node) = component.node() {
        // `ip netns exec` would remount /sys without the cgroups.
        command.extend(["nsenter".to_owned(), format!("--net=/run/netns/{}", network::namespace(node))]);
    }
    command.extend(component.command(settings));
    let mut process = Command::new(&command[0]);
    process.args(&command[1..]).env("PATH", &settings.path).env("HOME", "/tmp").current_dir("/");
    process.env("GOGC", GOGC);
    process.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let mut child = process.spawn().with_context(|| format!("start {}", command[0]))?;
    state.write(&format!("pids/{component}"), child.id().to_string())?;
    let status = child.wait()?;
    eprintln!("{component} exited: {status}");
    Ok(())
}

/// Imports the pause image, which every pod needs. The kubelet starts only after that.
fn load_pause(state: &State, settings: &Settings, node: u32) {
    let socket = format!("{INSIDE}/n{node}/containerd.sock");
    let archive = format!("{INSIDE}/pause.tar");
    loop {
        let mut ctr = Command::new("ctr");
        ctr.env("PATH", &settings.path).stdout(Stdio::null()).stderr(Stdio::null());
        ctr.args(["-a", &socket, "-n", "k8s.io", "images", "import", &archive]);
        if ctr.status().is_ok_and(|status| status.success()) {
            break;
        }
        thread::sleep(POLL);
    }
    if let Err(error) = state.write(&format!("n{node}/images-loaded"), PAUSE_IMAGE) {
        eprintln!("node {node}: {error:#}");
    }
}
