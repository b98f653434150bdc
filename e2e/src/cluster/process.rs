//! A node that runs as a separate process.

use super::wall_clock::WallClock;
use super::{ClusterOptions, host};
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde::{Deserialize, Serialize};
use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The ports of a node, all on loopback.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Ports {
    /// For other nodes.
    pub peer: u16,
    /// For clients.
    pub client: u16,
    /// For metrics, health checks and the status page.
    pub http: u16,
    /// For clients outside the network of the nodes.
    pub external: Option<u16>,
}

/// A node: its files, its ports, and its process while it runs.
#[derive(Debug)]
pub struct NodeProcess {
    /// The node id, as in its configuration.
    pub id: u64,
    /// Changed only by [`NodeProcess::serve_clients_at`].
    pub ports: Ports,
    directory: PathBuf,
    /// The wall clock, if the test can change it.
    pub wall_clock: Option<WallClock>,
    /// The program to run from the next start on, instead of the one built from this workspace.
    pub program: Option<PathBuf>,
    open_files: Option<u32>,
    child: Option<Child>,
    is_paused: bool,
    /// Another program started the node and manages it.
    is_foreign: bool,
}

impl NodeProcess {
    /// Creates the files of a node and starts it. Calls [`host::needs`].
    ///
    /// # Errors
    /// When its files or its process cannot be created.
    pub fn start(id: u64, ports: Ports, directory: PathBuf, options: &ClusterOptions) -> Result<NodeProcess> {
        host::needs("a separate node");
        NodeProcess::launch(id, ports, directory, options)
    }

    pub(super) fn launch(
        id: u64,
        ports: Ports,
        directory: PathBuf,
        options: &ClusterOptions,
    ) -> Result<NodeProcess> {
        std::fs::create_dir_all(&directory).with_context(|| format!("make {}", directory.display()))?;
        let mut node = NodeProcess::new(id, ports, directory);
        node.program.clone_from(&options.program);
        node.open_files = options.open_files;
        if let Some(library) = &options.wall_clocks {
            node.wall_clock = Some(WallClock::new(library, &node.directory)?);
        }
        std::fs::write(node.config_path(), node.config(&options.settings))
            .context("write the configuration")?;
        node.restart()?;
        Ok(node)
    }

    fn new(id: u64, ports: Ports, directory: PathBuf) -> NodeProcess {
        NodeProcess {
            id,
            ports,
            directory,
            wall_clock: None,
            program: None,
            open_files: None,
            child: None,
            is_paused: false,
            is_foreign: false,
        }
    }

    /// A node that another program started. It can be queried, but not stopped or started.
    pub(super) fn foreign(id: u64, ports: Ports, directory: PathBuf) -> NodeProcess {
        let mut node = NodeProcess::new(id, ports, directory);
        node.is_foreign = true;
        node
    }

    /// `host:port` for clients.
    pub fn client_address(&self) -> String {
        format!("127.0.0.1:{}", self.ports.client)
    }

    /// `host:port` for other nodes.
    pub fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.ports.peer)
    }

    /// `host:port` for metrics, health checks and the status page.
    pub fn http_address(&self) -> String {
        format!("127.0.0.1:{}", self.ports.http)
    }

    /// `host:port` for clients outside the network of the nodes, if the cluster has external ports.
    pub fn external_address(&self) -> Option<String> {
        self.ports.external.map(|port| format!("127.0.0.1:{port}"))
    }

    /// Output of all runs of the process.
    pub fn log_path(&self) -> PathBuf {
        self.directory.join("node.log")
    }

    /// Directory of the data, which [`NodeProcess::wipe`] removes.
    pub fn data_path(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn config_path(&self) -> PathBuf {
        self.directory.join("dtkv.toml")
    }

    fn config(&self, settings: &[(String, String)]) -> String {
        let mut lines = vec![
            format!("node.id = {}", self.id),
            format!("node.data_dir = {:?}", self.data_path()),
            format!("listen.peer = {:?}", self.peer_address()),
            format!("listen.client = {:?}", self.client_address()),
            format!("listen.http = {:?}", self.http_address()),
        ];
        lines.extend(self.external_address().map(|address| format!("listen.external = {address:?}")));
        lines.extend(settings.iter().map(|(key, value)| format!("{key} = {value}")));
        lines.join("\n") + "\n"
    }

    /// Makes the node listen for clients on another port from the next start on.
    ///
    /// # Errors
    /// When its configuration cannot be changed.
    pub fn serve_clients_at(&mut self, port: u16) -> Result<()> {
        let old = format!("{:?}", self.client_address());
        self.ports.client = port;
        let config = std::fs::read_to_string(self.config_path()).context("read the configuration")?;
        let config = config.replace(&old, &format!("{:?}", self.client_address()));
        std::fs::write(self.config_path(), config).context("write the configuration")
    }

    /// Sets `section.key` to a text from the next start on.
    ///
    /// # Errors
    /// When the configuration cannot be changed.
    pub fn set(&self, key: &str, text: impl AsRef<Path>) -> Result<()> {
        self.replace_setting(key, &format!("{key} = {:?}", text.as_ref()))
    }

    /// Removes a setting for the next start.
    ///
    /// # Errors
    /// When the configuration cannot be written.
    pub fn unset(&self, key: &str) -> Result<()> {
        self.replace_setting(key, "")
    }

    fn replace_setting(&self, key: &str, line: &str) -> Result<()> {
        let config = std::fs::read_to_string(self.config_path()).context("read the configuration")?;
        let others: Vec<&str> =
            config.lines().filter(|line| !line.starts_with(&format!("{key} = "))).collect();
        let config = format!("{}\n{line}\n", others.join("\n"));
        std::fs::write(self.config_path(), config).context("write the configuration")
    }

    /// Starts the process with the existing files.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn restart(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("n{} is already running", self.id);
        }
        let log =
            OpenOptions::new().create(true).append(true).open(self.log_path()).context("open the log")?;
        let program = self.program.clone().map_or_else(|| host::program("dtkv-node"), Ok)?;
        let mut command = limited(program, self.open_files);
        command.arg("run").arg("--config").arg(self.config_path()).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log);
        if let Some(clock) = &self.wall_clock {
            clock.install(&mut command);
        }
        self.child = Some(command.spawn().context("start dtkv-node")?);
        Ok(())
    }

    /// Process id, if the node is running.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Whether the node was started and not stopped since. True for a paused node.
    pub fn is_running(&self) -> bool {
        self.child.is_some() || self.is_foreign
    }

    /// Checks that the process has not exited unexpectedly.
    ///
    /// # Errors
    /// With the end of the log, when it has.
    pub fn check_alive(&mut self) -> Result<()> {
        let Some(child) = &mut self.child else { bail!("n{} is not running", self.id) };
        match child.try_wait().context("query the state of the process")? {
            None => Ok(()),
            Some(status) => {
                self.child = None;
                let end = host::end_of_log(&self.log_path(), 30);
                bail!("n{} exited unexpectedly ({status}):\n{end}", self.id)
            }
        }
    }

    fn running_pid(&self) -> Result<Pid> {
        let pid = self.pid().with_context(|| format!("n{} is not running", self.id))?;
        Pid::from_raw(i32::try_from(pid)?).context("process id")
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(self.running_pid()?, signal).with_context(|| format!("send a signal to n{}", self.id))
    }

    /// Sends SIGKILL and waits until the process has exited.
    ///
    /// # Errors
    /// When it is not running.
    pub fn kill(&mut self) -> Result<()> {
        let Some(mut child) = self.child.take() else { bail!("n{} is not running", self.id) };
        self.is_paused = false;
        child.kill().context("send SIGKILL")?;
        child.wait().context("wait for the killed process")?;
        Ok(())
    }

    /// Sends SIGKILL without waiting, to kill many nodes at the same moment. Call [`NodeProcess::kill`] afterwards.
    ///
    /// # Errors
    /// When it is not running.
    pub fn kill_now(&self) -> Result<()> {
        self.signal(Signal::KILL)
    }

    /// Sends SIGINT and SIGTERM, and waits until the process exits. A node gets both signals when Ctrl-C interrupts the
    /// program that started it, and that program then stops the node.
    ///
    /// # Errors
    /// When it does not exit within `within`; it is then killed.
    pub async fn terminate(&mut self, within: Duration) -> Result<ExitStatus> {
        self.signal(Signal::INT)?;
        self.signal(Signal::TERM)?;
        let deadline = Instant::now() + within;
        while Instant::now() < deadline {
            let Some(child) = &mut self.child else { bail!("n{} is not running", self.id) };
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(status);
            }
            sleep(Duration::from_millis(10)).await;
        }
        let end = host::end_of_log(&self.log_path(), 30);
        self.kill()?;
        bail!("n{} did not stop within {within:?} of SIGTERM:\n{end}", self.id)
    }

    /// Pauses the process with SIGSTOP, and waits until all its threads have stopped. Its connections stay open.
    ///
    /// # Errors
    /// When it is not running.
    pub fn pause(&mut self) -> Result<()> {
        self.is_paused = true;
        self.signal(Signal::STOP)?;
        // The other threads keep serving until the one that takes the signal is scheduled.
        let until = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.running_pid()?), until).context("wait until the process has stopped")?;
        Ok(())
    }

    /// Resumes a paused process with SIGCONT.
    ///
    /// # Errors
    /// When it is not running.
    pub fn resume(&mut self) -> Result<()> {
        self.is_paused = false;
        self.signal(Signal::CONT)
    }

    /// Removes all data of a stopped node, as if it had lost its disk.
    ///
    /// # Errors
    /// When it is running, or has no data.
    pub fn wipe(&self) -> Result<()> {
        if self.is_running() {
            bail!("n{} is running: stop it before you remove its data", self.id);
        }
        std::fs::remove_dir_all(self.data_path()).context("remove the data directory")
    }

    /// Content of the log file, or nothing if it cannot be read.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// User and system CPU time in ms since the process started.
    ///
    /// # Errors
    /// When it is not running.
    pub fn cpu_ms(&self) -> Result<u64> {
        let stat = self.proc_file("stat")?;
        // The process name in parentheses may contain spaces; user and system time are fields 14 and 15.
        let after_name = stat.rsplit_once(')').context("unexpected format of /proc/PID/stat")?.1;
        let fields: Vec<&str> = after_name.split_whitespace().collect();
        let ticks = |at: usize| -> Result<u64> { Ok(fields.get(at).context("a field of stat")?.parse()?) };
        Ok((ticks(11)? + ticks(12)?) * 1000 / rustix::param::clock_ticks_per_second())
    }

    /// Resident memory in bytes.
    ///
    /// # Errors
    /// When it is not running.
    pub fn resident_bytes(&self) -> Result<u64> {
        self.status_bytes("VmRSS:")
    }

    /// Anonymous resident memory in bytes. It excludes file-backed pages, which the kernel reclaims before an OOM kill.
    ///
    /// # Errors
    /// When it is not running.
    pub fn unreclaimable_bytes(&self) -> Result<u64> {
        self.status_bytes("RssAnon:")
    }

    fn status_bytes(&self, field: &'static str) -> Result<u64> {
        let status = self.proc_file("status")?;
        let line = status.lines().find_map(|line| line.strip_prefix(field)).context(field)?;
        let kib: u64 = line.trim().trim_end_matches("kB").trim().parse()?;
        Ok(kib * 1024)
    }

    fn proc_file(&self, name: &str) -> Result<String> {
        let pid = self.pid().with_context(|| format!("n{} is not running", self.id))?;
        let path = format!("/proc/{pid}/{name}");
        std::fs::read_to_string(&path).with_context(|| path.clone())
    }

    /// Directory of the node's configuration, data and log.
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

/// A command with a limit of open files.
fn limited(program: PathBuf, open_files: Option<u32>) -> Command {
    let Some(open_files) = open_files else { return Command::new(program) };
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("ulimit -n {open_files} && exec \"$0\" \"$@\"")).arg(program);
    command
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // SIGKILL also works for a paused process. Errors mean that it has already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
