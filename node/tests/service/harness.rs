//! A node with one group, with its own directory and ports.

use bytes::Bytes;
use dtkv_checker::ports::free_address;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_client::admin::ClusterInit;
use dtkv_client::{Client, Group};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::admin_client::AdminClient;
use dtkv_contract::v1::kv_client::KvClient;
use dtkv_contract::v1::{self, Frame};
use dtkv_node::{Node, NodeError};
use dtkv_node_base::config::{Config, Sources};
use dtkv_node_base::planted::Plot;
use dtkv_node_engine::{DiskProbe, Engine, EngineOptions};
use prost::Message;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

/// The group of every test.
pub const GROUP: u32 = 1;

thread_local! {
    /// A node aborts the process if its directory vanishes, and its last task ends only with the runtime of the test. So
    /// directories last as long as the thread.
    static DIRECTORIES: RefCell<Vec<TempDir>> = RefCell::default();
}

pub fn new_directory() -> PathBuf {
    let directory = TempDir::new().expect("a directory");
    DIRECTORIES.with_borrow_mut(|all| {
        all.push(directory);
        all[all.len() - 1].path().to_owned()
    })
}

pub struct Running {
    pub directory: PathBuf,
    pub config: Config,
    stop: CancellationToken,
    node: JoinHandle<Result<(), NodeError>>,
}

pub fn config(directory: &Path) -> Config {
    let mut sources = Sources::default();
    sources.flag("node.id=1");
    sources.flag("node.handover_timeout_ms=0");
    // The node is not optimized, and the machine may be busy.
    sources.flag(&format!("limits.request_timeout_ms={}", WAIT_TIMEOUT.as_millis()));
    sources.flag(&format!("node.data_dir={}", directory.display()));
    for name in ["listen.peer", "listen.client", "listen.http"] {
        sources.flag(&format!("{name}={}", free_address()));
    }
    sources.load().expect("a valid configuration")
}

impl Running {
    /// Starts a node in its own cluster, with one group, and waits until it is ready.
    pub async fn start() -> Running {
        Running::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Config)) -> Running {
        let running = Running::start_empty(change).await;
        let client = running.client().await;
        client.admin().cluster_init(ClusterInit::new(GROUP, 1), |_| {}).await.expect("a cluster");
        running
    }

    /// Starts a node that is not in a cluster yet.
    pub async fn start_empty(change: impl FnOnce(&mut Config)) -> Running {
        let directory = new_directory();
        let mut config = config(&directory);
        change(&mut config);
        Running::again(directory, config).await
    }

    /// Starts a node on the directory of a stopped one.
    pub async fn again(directory: PathBuf, config: Config) -> Running {
        let node = Node::build(config.clone()).await.expect("a node");
        Running::run(node, directory, config)
    }

    /// Like [`Running::again`], on a disk whose size the test chooses.
    pub async fn again_on_disk(directory: PathBuf, config: Config, disk_probe: DiskProbe) -> Running {
        let open = |options, metrics| Engine::open(EngineOptions { disk_probe, ..options }, metrics);
        let node = Node::build_on(config.clone(), Box::new(open)).await.expect("a node");
        Running::run(node, directory, config)
    }

    fn run(node: Node, directory: PathBuf, config: Config) -> Running {
        let stop = CancellationToken::new();
        let node = tokio::spawn(node.run(Box::pin(stop.clone().cancelled_owned())));
        Running { directory, config, stop, node }
    }

    pub async fn client(&self) -> Client {
        let builder = Client::builder().connect_timeout(WAIT_TIMEOUT).request_timeout(WAIT_TIMEOUT);
        builder.connect([self.config.client_address()]).await.expect("a client")
    }

    pub async fn group(&self) -> Group {
        self.client().await.group(GROUP)
    }

    pub async fn channel(&self) -> Channel {
        let endpoint = format!("http://{}", self.config.client_address());
        Channel::from_shared(endpoint).expect("an address").connect().await.expect("a connection")
    }

    pub async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await).max_decoding_message_size(64 << 20)
    }

    /// A client that may leave its answers unread for long. The node would close its connection if it took no bytes at all.
    pub async fn pinging_kv(&self) -> KvClient<Channel> {
        let endpoint = format!("http://{}", self.config.client_address());
        let endpoint = Channel::from_shared(endpoint).expect("an address");
        let endpoint = endpoint.http2_keep_alive_interval(Duration::from_millis(200));
        KvClient::new(endpoint.connect().await.expect("a connection")).max_decoding_message_size(64 << 20)
    }

    pub async fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel().await)
    }

    /// Status code and body of a GET request to the HTTP port.
    pub async fn get(&self, path: &str) -> (u16, String) {
        get(self.config.listen.http, path).await
    }

    /// Like [`Running::get`], to the client port.
    pub async fn get_as_client(&self, path: &str) -> (u16, String) {
        get(self.config.listen.client, path).await
    }

    /// The value of a metric, with its labels.
    pub async fn metric(&self, name: &str) -> f64 {
        let (_, text) = self.get("/metrics").await;
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("no {name} in\n{text}")).parse().expect("a number")
    }

    /// How many requests the node has refused at the limit with this name.
    pub async fn refusals(&self, limit: &str) -> f64 {
        self.metric(&format!("dtkv_node_overloaded_total{{limit=\"{limit}\"}}")).await
    }

    /// Waits until a metric has this value.
    pub async fn metric_becomes(&self, name: &str, expected: f64) {
        let check = || async {
            let found = self.metric(name).await;
            if found == expected { Ok(()) } else { Err(found) }
        };
        eventually(&format!("{name} = {expected}"), check).await;
    }

    /// Stops the node like SIGTERM. Its directory stays.
    pub async fn stop(self) -> PathBuf {
        self.stop.cancel();
        let ended = tokio::time::timeout(WAIT_TIMEOUT, self.node).await;
        ended.expect("it stops in time").expect("no panic").expect("no failure");
        self.directory
    }
}

/// The whole response to a request without a body.
pub async fn exchange(address: SocketAddr, method: &str, path: &str, headers: &str) -> String {
    let request =
        format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\n{headers}Connection: close\r\n\r\n");
    exchange_raw(address, &request).await
}

/// The whole response to a request that ends its connection.
pub async fn exchange_raw(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("an answer");
    answer
}

async fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let answer = exchange(address, "GET", path, "").await;
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).expect("a status").parse().expect("a number");
    (status, body.to_owned())
}

/// The typed failure in a status.
pub fn failure(status: &Status) -> v1::Failure {
    let failure = v1::Failure::decode(status.details()).expect("a failure in the details");
    assert!(!failure.message.is_empty(), "{status:?}");
    failure
}

pub fn pack(ops: &[Op<'_>]) -> Bytes {
    let mut bytes = Vec::new();
    ops.iter().for_each(|op| op.pack(&mut bytes));
    bytes.into()
}

pub fn frame(id: u64, ops: &[Op<'_>]) -> Frame {
    let read = ops.iter().all(|op| op.kind == Kind::Get);
    Frame { id, group_id: GROUP, count: ops.len() as u32, ops: pack(ops), read, ..Frame::default() }
}

pub fn put<'a>(key: &'a [u8], value: &'a [u8]) -> Op<'a> {
    Op::new(Kind::Put, key, value)
}

/// Runs a test on threads that all have the mistakes of one plot.
pub fn with_plot(test: impl AsyncFnOnce(&Plot)) {
    let plot = Plot::default();
    let for_threads = plot.clone();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2).enable_all().on_thread_start(move || for_threads.enter());
    builder.build().expect("a runtime").block_on(test(&plot));
}
