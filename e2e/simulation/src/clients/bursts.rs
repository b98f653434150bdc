//! Tests backpressure, with clients that send bursts, read slowly, freeze and cancel. They speak HTTP/2 directly, so
//! they see when a node closes their connection, and how much it buffers for them. Meanwhile, the probes show that
//! other connections are served.

use super::{Program, trace_failure};
use crate::machine::network;
use crate::plan::{FAULTS_FREEZE, log_uniform};
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, conditions, require};
use bytes::Bytes;
use dtkv_client::v1::{GetRequest, PutRequest};
use futures::FutureExt;
use futures::future::join_all;
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::{JoinHandle, spawn_local};
use tonic::codegen::http::Request;

/// A key, and the size of its value.
type Value = (&'static str, usize);
const LARGE: Value = ("large", 100_000);
const SMALL: Value = ("small", 15_000);
/// Calls at once on one connection. Nodes allow 1,000.
const CALLS: usize = 600;
const FROZEN_CONNECTIONS: usize = 5;
const WINDOW_BYTES: u32 = 4 << 20;
/// The bytes that the manual lets a node buffer in each direction with the settings of these seeds, plus a little for
/// each connection.
const HELD_BYTES_MAX: usize = 33 << 20;
/// A reader gives up after this time.
const READS_FOR: Ms = 12_000;
/// By then a node has taken or refused every call of a frozen client.
const FROZEN_FOR: Ms = 4_000;

pub(super) async fn run(program: Program) {
    let group = program.first_group();
    for (key, bytes) in [LARGE, SMALL] {
        while trace_failure("a value for bursts", group.put(group.key(key), vec![b'v'; bytes]).await).is_err()
        {
            time::sleep(1_000).await;
        }
    }
    // On a narrow link, the calls of a frozen client would still be on their way.
    let kinds = if program.setup().links.bytes_per_second.is_some() { 2 } else { 4 };
    loop {
        time::sleep(rand::random_range(10_000..50_000)).await;
        if time::now() >= FAULTS_FREEZE {
            return;
        }
        let node = rand::random_range(1..=program.plain.len());
        let burst = Burst { program: &program, node, began: time::now() };
        let work = match rand::random_range(0..kinds) {
            0 => burst.read_slowly().boxed_local(),
            1 => burst.cancel().boxed_local(),
            2 => burst.freeze_before_answers().boxed_local(),
            _ => burst.freeze_in_requests().boxed_local(),
        };
        // A fault may keep the client from connecting.
        let _ = tokio::time::timeout(time::ms(2 * READS_FOR), work).await;
    }
}

struct Burst<'a> {
    program: &'a Program,
    node: ProcessId,
    began: Ms,
}

impl Burst<'_> {
    /// Asks for far more than the node may buffer, and reads slowly but steadily.
    async fn read_slowly(&self) -> Option<()> {
        let rate = log_uniform(&mut rand::rng(), 100_000, 10_000_000);
        trace::event(&format!("a burst of gets on n{}, read at {rate} bytes a second", self.node));
        let mut connection = Connection::open(self.node, WINDOW_BYTES, Some(rate)).await?;
        self.add_answers_to_backlog();
        let reads = self.get_all(&mut connection, LARGE).await.into_iter().map(async |response| {
            let mut body = response.await.ok()?.into_body();
            while let Some(data) = body.data().await {
                body.flow_control().release_capacity(data.ok()?.len()).ok()?;
            }
            Some(())
        });
        let _ = tokio::time::timeout(time::ms(READS_FOR), join_all(reads)).await;
        self.require_open(&connection, "a burst of gets").await;
        self.count(conditions::READ_SLOWLY);
        Some(())
    }

    /// Adds the answers to the backlog. If the node forwards the gets, they cross a link from the leader, even after
    /// the reader has given up.
    fn add_answers_to_backlog(&self) {
        let records = self.program.records.clone();
        let on_their_way = records.setup.links.allowance(HELD_BYTES_MAX as u64);
        spawn_local(async move {
            records.with_backlog(HELD_BYTES_MAX, 1, time::sleep(READS_FOR + on_their_way)).await;
        });
    }

    /// Cancels some calls, and sends late request bodies for others that the node has already ended.
    async fn cancel(&self) -> Option<()> {
        trace::event(&format!("cancelled calls and late requests on n{}", self.node));
        let mut connection = Connection::open(self.node, WINDOW_BYTES, None).await?;
        for _ in 0..3 {
            let mut calls = Vec::new();
            for number in 0..CALLS {
                let method = if number % 4 == 0 { "Get" } else { "OfLaterRelease" };
                calls.extend(self.begin(&mut connection, method).await);
            }
            time::sleep(self.program.setup().tick).await;
            for (number, (_, request)) in calls.iter_mut().enumerate() {
                match number % 4 {
                    0 => request.send_reset(Reason::CANCEL),
                    _ => drop(request.send_data(framed(&()), true)),
                }
            }
            time::sleep(1_000).await;
        }
        self.require_open(&connection, "cancelled calls").await;
        self.count(conditions::CALLS_CANCELLED);
        Some(())
    }

    /// Reads the response headers, which need no flow-control window, and none of the data.
    async fn freeze_before_answers(&self) -> Option<()> {
        let value = if rand::random_bool(0.7) { SMALL } else { LARGE };
        trace::event(&format!("clients of n{} freeze before answers of {} bytes", self.node, value.1));
        let mut frozen = Vec::new();
        for _ in 0..FROZEN_CONNECTIONS {
            let mut connection = Connection::open(self.node, 0, None).await?;
            frozen.push((self.get_all(&mut connection, value).await, connection));
        }
        time::sleep(FROZEN_FOR).await;
        let open = frozen.iter_mut().filter(|(_, connection)| connection.is_open());
        let heads = open.flat_map(|(responses, _)| responses).filter_map(|it| it.now_or_never()?.ok());
        let answers = heads.filter(|head| !head.headers().contains_key("grpc-status")).count();
        self.require_bounded(answers * value.1, "answers");
        self.count(conditions::FROZEN_READER);
        Some(())
    }

    /// Stops before the last byte of each request.
    async fn freeze_in_requests(&self) -> Option<()> {
        trace::event(&format!("clients of n{} freeze in their requests", self.node));
        let put = framed(&PutRequest { value: vec![b'v'; SMALL.1].into(), ..PutRequest::default() });
        let mut frozen = Vec::new();
        for _ in 0..FROZEN_CONNECTIONS {
            let mut connection = Connection::open(self.node, WINDOW_BYTES, None).await?;
            let mut calls = vec![];
            for _ in 0..CALLS {
                let (response, mut request) = self.begin(&mut connection, "Put").await?;
                request.send_data(put.slice(..put.len() - 1), false).ok()?;
                calls.push((response, request));
            }
            frozen.push((calls, connection));
        }
        self.program.records.probes.borrow_mut().frozen_until = time::now() + 2 * FROZEN_FOR;
        time::sleep(2 * FROZEN_FOR).await;
        let responses = frozen.iter_mut().flat_map(|(calls, _)| calls).map(|(response, _)| response);
        let waiting = responses.map(FutureExt::now_or_never).filter(Option::is_none).count();
        self.require_bounded(waiting * SMALL.1, "requests");
        self.count(conditions::FROZEN_WRITER);
        Some(())
    }

    async fn get_all(&self, connection: &mut Connection, (key, _): Value) -> Vec<ResponseFuture> {
        let group = self.program.first_group();
        let mut responses = Vec::new();
        let get =
            group.plain(|group_id| GetRequest { group_id, key: group.key(key).into(), ..Default::default() });
        for _ in 0..CALLS {
            let Some((response, mut request)) = self.begin(connection, "Get").await else { break };
            responses.extend(request.send_data(framed(get.get_ref()), true).is_ok().then_some(response));
        }
        responses
    }

    async fn begin(
        &self,
        connection: &mut Connection,
        method: &str,
    ) -> Option<(ResponseFuture, SendStream<Bytes>)> {
        let mut head =
            Request::post(format!("http://node/dtkv.v1.Kv/{method}")).body(()).expect("it is valid");
        *head.headers_mut() = self.program.first_group().plain(drop).into_parts().0.into_headers();
        head.headers_mut().remove("grpc-timeout");
        std::future::poll_fn(|context| connection.calls.poll_ready(context)).await.ok()?;
        connection.calls.send_request(head, false).ok()
    }

    fn is_calm(&self) -> bool {
        self.program.records.disturbed.get().calm_from() <= self.began
    }

    /// The rules for bursts hold only in a calm cluster, so other bursts do not count.
    fn count(&self, condition: &'static str) {
        if self.is_calm() {
            trace::count(condition);
        }
    }

    async fn require_open(&self, connection: &Connection, after: &str) {
        // If a fault has closed the connection, it is recorded by then.
        time::sleep(200).await;
        require!(
            connection.is_open() || !self.is_calm(),
            "a connection that reads is never closed",
            "n{} has closed one after {after}, without any fault",
            self.node
        );
    }

    fn require_bounded(&self, bytes: usize, what: &str) {
        trace::event(&format!("n{} holds {bytes} bytes of {what} for frozen clients", self.node));
        require!(
            bytes <= HELD_BYTES_MAX || !self.is_calm(),
            "a node holds little for its connections",
            "n{} holds {bytes} bytes of {what}; the limit is {HELD_BYTES_MAX}",
            self.node
        );
    }
}

struct Connection {
    calls: SendRequest<Bytes>,
    task: JoinHandle<()>,
}

impl Connection {
    /// `rate` is in bytes a second.
    async fn open(node: ProcessId, window: u32, rate: Option<u64>) -> Option<Connection> {
        let socket = network::connect(trace::running(), network::address(node, 9332)).await.ok()?;
        let (from_node, mut to_node) = tokio::io::split(socket);
        let (near, far) = tokio::io::duplex(1 << 20);
        let (mut from_client, to_client) = tokio::io::split(far);
        let mut builder = Builder::new();
        builder.initial_window_size(window).initial_connection_window_size(WINDOW_BYTES);
        let (calls, protocol) = builder.max_local_error_reset_streams(None).handshake(near).await.ok()?;
        let task = spawn_local(async move {
            tokio::select! {
                biased;
                _ = protocol => {}
                _ = tokio::io::copy(&mut from_client, &mut to_node) => {}
                _ = copy_at(rate, from_node, to_client) => {}
            }
        });
        Some(Connection { calls, task })
    }

    fn is_open(&self) -> bool {
        !self.task.is_finished()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn copy_at(
    rate: Option<u64>,
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> Option<()> {
    let mut buffer = vec![0; 32 << 10];
    loop {
        let length = from.read(&mut buffer).await.ok().filter(|length| *length > 0)?;
        to.write_all(&buffer[..length]).await.ok()?;
        if let Some(rate) = rate {
            time::sleep(length as u64 * 1_000 / rate).await;
        }
    }
}

/// A message with the prefix of gRPC.
fn framed(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into()
}
