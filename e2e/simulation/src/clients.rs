//! The workloads: programs that use the cluster through the real client. Each records its answers, and checks them.

mod accounts;
pub(crate) mod admin;
mod bursts;
mod filling;
mod greedy;
mod group_handle;
mod history;
mod imports;
pub(crate) mod keyspaces;
mod leases;
mod locks;
pub(crate) mod losses;
pub(crate) mod probes;
pub(crate) mod quiet;
mod rebalancing;
mod recovery;
mod registers;
mod repeats;
mod splits;
mod steady;
mod watches;

use crate::nemesis::{Disturbed, WrongClocks};
use crate::plan::{Addition, Load, Setup, WORK_END, log_uniform, pick_group};
use crate::time::{self, Ms};
use crate::trace::{self, CLIENTS, ProcessId};
use anyhow::Context;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::{Client, ClientBuilder, Error, ErrorKind};
use group_handle::GroupHandle;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::task::spawn_local;
use tonic::transport::Channel;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A group is used, or left alone, for this long at a time.
const PHASE: Ms = 25_000;

/// The observations of all clients. They survive restarts of the clients' processes.
pub(crate) struct Records {
    pub setup: Setup,
    /// Whether the groups exist, with their directories.
    pub is_set_up: Cell<bool>,
    /// Whether no node has a reason to refuse more data.
    pub may_grow: Cell<bool>,
    /// Whether small disks are still to be filled or emptied.
    is_filling: Cell<bool>,
    pub disturbed: Cell<Disturbed>,
    pub wrong_clocks: Cell<WrongClocks>,
    /// The size of the large requests that wait for their answers, times the links that each has to cross.
    pub requested_bytes: Cell<u64>,
    /// How long a write must wait now, for the backlog on narrow links and for slow fsyncs.
    pub backlog: Cell<Ms>,
    /// When the last split of the keyspace ended.
    pub last_split_at: Cell<Ms>,
    /// Calls that have been answered and checked.
    pub operations: Cell<u64>,
    /// By group: the first and last time of each period in which it was seen to have no quorum.
    pub outages: RefCell<BTreeMap<u32, Vec<(Ms, Ms)>>>,
    pub probes: RefCell<probes::Probes>,
    pub admin: RefCell<admin::State>,
    pub keyspace_lifecycle: RefCell<keyspaces::KeyspaceLifecycle>,
    pub rebalancing: RefCell<rebalancing::State>,
    registers: RefCell<registers::Registers>,
    watches: RefCell<watches::Watches>,
    leases: RefCell<Vec<leases::Lease>>,
    locks: RefCell<locks::Locks>,
    accounts: RefCell<accounts::Accounts>,
    history: RefCell<history::History>,
}

impl Records {
    pub fn new(setup: Setup) -> Rc<Records> {
        Rc::new(Records {
            setup,
            is_set_up: Cell::default(),
            may_grow: Cell::default(),
            is_filling: Cell::default(),
            disturbed: Cell::default(),
            wrong_clocks: Cell::default(),
            requested_bytes: Cell::default(),
            backlog: Cell::default(),
            last_split_at: Cell::default(),
            operations: Cell::default(),
            outages: RefCell::default(),
            probes: RefCell::default(),
            admin: RefCell::default(),
            keyspace_lifecycle: RefCell::default(),
            rebalancing: RefCell::default(),
            registers: RefCell::default(),
            watches: RefCell::default(),
            leases: RefCell::default(),
            locks: RefCell::default(),
            accounts: RefCell::default(),
            history: RefCell::default(),
        })
    }

    /// Counts requests towards the backlog while they wait. They cross a link to the leader, and then one to each other
    /// replica.
    async fn with_backlog<T>(&self, bytes: usize, replicas: usize, requests: impl Future<Output = T>) -> T {
        let owed = (bytes * replicas) as u64;
        self.requested_bytes.update(|all| all + owed);
        let answers = requests.await;
        self.requested_bytes.update(|all| all - owed);
        answers
    }

    /// Checks everything, after the last call.
    pub fn verify(&self) {
        let registers = self.registers.borrow();
        registers.verify();
        self.watches.borrow().verify(&registers);
        leases::verify(&self.leases.borrow(), &self.outages.borrow());
        self.locks.borrow_mut().verify();
    }
}

/// A program with its client.
#[derive(Clone)]
pub(crate) struct Program {
    pub records: Rc<Records>,
    client: Client,
    /// For plain gRPC calls to each node, which forwards them.
    plain: Rc<[KvClient<Channel>]>,
}

impl Program {
    /// Must be called in the simulated process that the program runs in.
    pub fn new(records: Rc<Records>, builder: ClientBuilder) -> Program {
        let addresses: Vec<String> =
            records.setup.configs.iter().map(|config| config.client_address()).collect();
        let client =
            builder.without_credentials().connect_lazily(&addresses).expect("the addresses are valid");
        let plain = |address: &String| KvClient::new(client.bare_channel(address).expect("it is valid"));
        Program { plain: addresses.iter().map(plain).collect(), records, client }
    }

    fn setup(&self) -> &Setup {
        &self.records.setup
    }

    fn group_handle(&self, group: u32) -> GroupHandle {
        GroupHandle::new(&self.client, self.setup().keyspace.as_ref(), group)
    }

    /// The group for one attempt of a probe. Its timeout is extended by the backlog of links and disks, because a late
    /// answer counts too.
    fn probed(&self, group: u32) -> GroupHandle {
        self.group_handle(group).waiting_longer(self.records.backlog.get())
    }

    fn first_group(&self) -> GroupHandle {
        self.group_handle(self.setup().first_group())
    }

    fn any_group(&self) -> GroupHandle {
        self.group_handle(pick_group(&mut rand::rng(), self.setup().used()))
    }

    fn shards(&self) -> Vec<GroupHandle> {
        self.setup().shards().map(|id| self.group_handle(id)).collect()
    }

    /// Sleeps for up to `pause_max`, and then until `choose` returns a group that is in an active phase. Returns `None`
    /// when the workload is over.
    async fn next_active_group(
        &self,
        pause_max: Ms,
        choose: impl Fn() -> GroupHandle,
    ) -> Option<GroupHandle> {
        let mut pause = rand::random_range(0..=pause_max);
        loop {
            time::sleep(pause).await;
            let is_used = |group: &GroupHandle| {
                let phase = [group.id().into(), time::now() / PHASE].map(u64::to_le_bytes);
                xxh3_64_with_seed(phase.as_flattened(), self.setup().seed) % 100 < self.setup().activity
            };
            let group = (0..4).map(|_| choose()).find(is_used);
            if time::now() >= WORK_END {
                return None;
            }
            if group.is_some() {
                return group;
            }
            pause = rand::random_range(100..2_000);
        }
    }

    /// Like [`trace_failure`], and counts an answer as a checked operation.
    fn answered<T>(&self, what: &str, result: Result<T, Error>) -> Result<T, Error> {
        self.records.operations.update(|count| count + u64::from(result.is_ok()));
        trace_failure(what, result)
    }
}

/// Traces a failure. The calls are valid, so a refusal by the store is a violation.
fn trace_failure<T>(what: &str, result: Result<T, Error>) -> Result<T, Error> {
    result.inspect_err(|error| {
        let has_refused_item = dtkv_client::BatchWritten::from_error(error.clone()).is_ok();
        if has_refused_item || matches!(error.kind(), ErrorKind::Refused(_) | ErrorKind::InvalidRequest) {
            trace::violation("valid calls are not refused", format!("{what}: {error}"));
        } else {
            trace::event(&format!("{what} failed: {error:?}"));
        }
    })
}

/// Runs a command once, and sometimes kills it early. Pauses after a failure.
async fn attempt<T>(what: &str, command: impl AsyncFn() -> anyhow::Result<T>) -> Option<T> {
    let kill_after = if rand::random_bool(0.3) { log_uniform(&mut rand::rng(), 50, 3_000) } else { 40_000 };
    match tokio::time::timeout(time::ms(kill_after), command()).await.context("it was killed").flatten() {
        Ok(result) => return Some(result),
        Err(error) => trace::event(&format!("{what} failed: {error}")),
    }
    time::sleep(rand::random_range(0..2_000)).await;
    None
}

/// Repeats a command until it succeeds.
async fn retry_until_ok<T>(what: &str, command: impl AsyncFn() -> anyhow::Result<T>) -> T {
    loop {
        if let Some(result) = attempt(what, &command).await {
            return result;
        }
    }
}

/// Starts all programs of a client process. The first one keeps its id through restarts.
pub(crate) async fn start(records: Rc<Records>, process: ProcessId) {
    let builder = if process == CLIENTS[0] {
        Client::builder().client_id([1; 16])
    } else {
        Client::builder().request_timeout(time::ms([1_000, 5_000, 30_000][rand::random_range(0..3)]))
    };
    let program = Program::new(records, builder);
    let (workers, pause_max) = if program.setup().load == Load::Busy { (10, 110) } else { (2, 1_400) };
    for worker in 0..workers {
        spawn_local(registers::work(
            program.clone(),
            process as u32 * registers::WORKERS_MAX + worker,
            pause_max,
        ));
    }
    spawn_local(accounts::work(program.clone(), 8 * pause_max));
    spawn_local(repeats::work(program.clone()));
    spawn_local(watches::watch_state(program.clone()));
    spawn_local(watches::watch_events(program.clone()));
    if program.setup().keyspace.is_some() {
        spawn_local(watches::watch_shards(program.clone()));
        spawn_local(registers::list_shards(program.clone(), 16 * pause_max));
    } else {
        spawn_local(watches::watch_events(program.clone()));
    }
    if program.setup().has_transient_keyspace {
        spawn_local(keyspaces::work(program.clone()));
    }
    if program.setup().has(Addition::History) {
        history::start(&program);
    }
    if program.setup().has_leases {
        spawn_local(locks::work(program.clone()));
        // Only long TTLs outlast outages.
        for ttl_min in [500, 12_000] {
            spawn_local(leases::work(program.clone(), ttl_min));
        }
    }
}

/// Reads everything once more, and checks that the cluster still takes new data and grants locks. Must run after all
/// other calls.
pub(crate) async fn read_all(program: Program) {
    while program.records.admin.borrow().is_recovering
        || program.records.keyspace_lifecycle.borrow().is_running
    {
        time::sleep(200).await;
    }
    while program.records.is_filling.get() || splits::are_awaited(program.setup()) {
        time::sleep(200).await;
    }
    while program.records.rebalancing.borrow().is_running {
        time::sleep(200).await;
    }
    registers::read_all(&program).await;
    watches::catch_up(&program).await;
    leases::await_expiry(&program).await;
    locks::take_once(&program).await;
    imports::count_ballast(&program).await;
    probes::grow_all(&program).await;
    if program.setup().has(Addition::History) {
        history::read_all(&program).await;
    }
}
