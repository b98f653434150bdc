//! A randomized test of access control on a whole node: while the rules change at random, a caller learns and changes
//! nothing outside its prefixes, and is refused nothing inside them. Every value names its key, so any leak is
//! detected.

mod cases;

use super::Node;
use cases::{Case, LEAVES, Rules, marker, random_key};
use dtkv_checker::ports::free_address;
use dtkv_checker::wait::WAIT_TIMEOUT;
use dtkv_client::admin::ClusterInit;
use dtkv_client::{Client, Error, Group, ListOptions, PutOptions, RemoveOptions};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::kv_client::KvClient;
use dtkv_contract::v1::{self, Code};
use dtkv_credentials::{Credentials, Files, owner, token};
use dtkv_node_api::access::AccessControl;
use dtkv_node_base::config::Config;
use dtkv_node_base::planted::{Mistake, Plot};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use tonic::transport::Channel;

const ROUNDS: u64 = 40;
const CALLER: &str = "dtkv_caller_1";
const ADMIN: &str = "dtkv_admin_1";

/// What a watch delivers, as text.
type Watch = BoxStream<'static, Result<String, Error>>;

struct Stage {
    access: Arc<AccessControl>,
    file: PathBuf,
    admin: Group,
    caller: Group,
    kv: KvClient<Channel>,
    rules: Rules,
    random: StdRng,
    sequence: u64,
    watches: Vec<(&'static str, &'static str, Watch)>,
    violations: BTreeSet<String>,
}

fn as_caller<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {CALLER}").parse().unwrap());
    request
}

fn file(rules: &Rules) -> String {
    let admin = token::hash(ADMIN);
    let caller = token::hash(CALLER);
    format!("mode = 'enforce'\ntokens = {{ admin = '{admin}', caller = '{caller}' }}\nallow = [{rules}]")
}

impl Stage {
    /// Fills the tree anew.
    async fn refill(&self, round: u64) {
        for top in ["a", "ab"] {
            let _ =
                self.admin.remove_with(top, RemoveOptions { recursive: true, ..Default::default() }).await;
        }
        let put = |key| {
            self.admin.put_with(
                key,
                marker(key, round),
                PutOptions { create_parents: true, ..Default::default() },
            )
        };
        futures::future::try_join_all(LEAVES.map(put)).await.unwrap();
    }

    fn check(&mut self, what: &str, is_allowed: bool, is_refused: bool, answer: &str) {
        let leak =
            LEAVES.iter().find(|key| answer.contains(&format!("<{key}@")) && !self.rules.allow("read", key));
        if is_allowed == is_refused || leak.is_some() {
            self.violations.insert(format!("{what} under {}: {answer}", self.rules));
        }
    }

    /// Sends a frame of several random operations, and checks which are refused.
    async fn send_frame(&mut self, read: bool) {
        let cases: Vec<Case> = (0..3).map(|_| Case::random(&mut self.random, read)).collect();
        let client_id = owner::bind("token:caller", [1; 16]);
        let mut ops = Vec::new();
        self.sequence += 1;
        if !read && self.random.random() {
            Scope {
                client_id,
                sequence: self.sequence,
                acknowledged_below: 0,
                operations: 3,
                is_retry: false,
            }
            .pack(&mut ops);
        }
        cases.iter().for_each(|case| ops.extend(&case.packed));
        let frame = v1::Frame { group_id: 1, count: 3, ops: ops.clone().into(), read, ..Default::default() };
        let mut replies = self.kv.pipe(as_caller(stream::iter([frame]))).await.unwrap().into_inner();
        let reply = replies.message().await.unwrap().unwrap();
        let codes = match &reply.failure {
            Some(failure) if failure.reason() == Reason::Forbidden => vec![Code::Forbidden; 3],
            _ => dtkv_node_api::admission::codes(&ops, &reply.results),
        };
        assert_eq!(codes.len(), 3, "{reply:?}");
        for (case, code) in cases.iter().zip(codes) {
            let is_allowed = case.needs.iter().all(|(verb, key)| self.rules.allow(verb, key));
            self.check(
                &format!("{:?}", case.needs),
                is_allowed,
                code == Code::Forbidden,
                &format!("{reply:?}"),
            );
        }
    }

    async fn open_watches(&mut self) {
        let key = random_key(&mut self.random);
        let mut events = self.caller.watch_events(key).start();
        let packed = events.begun().await.map(|_| {
            stream::unfold(events, async |mut events| {
                Some((events.next().await.map(|e| format!("{e:?}")), events))
            })
            .boxed()
        });
        let request = v1::WatchEventsRequest { group_id: 1, keys: vec![key.into()], ..Default::default() };
        let plain = self.kv.watch_events(as_caller(request)).await.map_err(|status| Error::from(&status));
        let plain = plain
            .map(|all| all.into_inner().map_ok(|e| format!("{e:?}")).map_err(|s| Error::from(&s)).boxed());
        for (kind, watch) in [("packed", packed), ("plain", plain)] {
            self.check(&format!("opening {key:?}"), self.rules.allow("read", key), watch.is_err(), "");
            self.watches.extend(watch.map(|watch| (kind, key, watch)));
        }
    }

    /// Each watch either ends or delivers a value of this round.
    async fn read_watches(&mut self, round: u64) {
        for (kind, key, mut watch) in std::mem::take(&mut self.watches) {
            let is_old = |text: &String| std::future::ready(Ok(!text.contains(&format!("@{round}>"))));
            let next = tokio::time::timeout(WAIT_TIMEOUT, watch.by_ref().try_skip_while(is_old).next()).await;
            let next = next.expect("in time").expect("no silent end");
            let is_ended = next.as_ref().is_err_and(|error| error.reason() == Reason::Forbidden);
            self.check(
                &format!("{kind} watch of {key:?}"),
                self.rules.allow("read", key),
                is_ended,
                &format!("{next:?}"),
            );
            self.watches.extend(next.map(|_| (kind, key, watch)));
        }
    }

    async fn play(&mut self, round: u64) {
        self.rules = Rules::random(&mut self.random);
        std::fs::write(&self.file, file(&self.rules)).unwrap();
        self.access.reload();
        self.refill(round).await;
        self.read_watches(round).await;
        let key = random_key(&mut self.random);
        let page = self.caller.list(key, ListOptions { recursive: true, ..Default::default() }).await;
        let is_refused = page.as_ref().is_err_and(|error| error.reason() == Reason::Forbidden);
        self.check(
            &format!("list of {key:?}"),
            self.rules.allow("read", key),
            is_refused,
            &format!("{page:?}"),
        );
        for read in [true, false, false, false, false, true] {
            self.send_frame(read).await;
        }
        for key in LEAVES.into_iter().filter(|key| !self.rules.allow("write", key)) {
            let value = self.admin.get(key).await.unwrap().and_then(|node| node.value);
            assert_eq!(value, Some(marker(key, round).into()), "under {}", self.rules);
        }
        self.open_watches().await;
    }
}

async fn violations(seed: u64) -> BTreeSet<String> {
    let directory = tempfile::tempdir().unwrap();
    let mut config = Config::default();
    [config.listen.peer, config.listen.client, config.listen.http] = std::array::from_fn(|_| free_address());
    config.node.id = Some(1);
    config.node.data_dir = directory.path().join("data");
    config.node.handover_timeout_ms = 0;
    config.limits.request_timeout_ms = 60_000;
    let path = directory.path().join("access.toml");
    let rules = Rules::default();
    std::fs::write(&path, file(&rules)).unwrap();
    config.access.file = Some(path.clone());
    config.access.reload_interval_ms = 600_000;
    config.access.loopback_overrides_rules = Some(true);
    let address = config.client_address();
    let node = Node::build(config).await.unwrap();
    let access = node.access.clone();
    let stop = tokio_util::sync::CancellationToken::new();
    let running = tokio::spawn(node.run(Box::pin(stop.clone().cancelled_owned())));
    let [admin, caller] = [ADMIN, CALLER].map(|token| {
        let credentials =
            Credentials::new(Files { token: Some(token.to_owned()), ..Files::default() }).unwrap();
        let builder =
            Client::builder().fixed_credentials(Arc::new(credentials)).request_timeout(WAIT_TIMEOUT);
        builder.connect_lazily([&address]).unwrap()
    });
    admin.admin().cluster_init(ClusterInit::new(1, 1), |_| {}).await.unwrap();
    let mut stage = Stage {
        access,
        file: path,
        admin: admin.group(1),
        caller: caller.group(1),
        kv: KvClient::connect(format!("http://{address}")).await.unwrap(),
        rules,
        random: StdRng::seed_from_u64(seed),
        sequence: 0,
        watches: Vec::new(),
        violations: BTreeSet::new(),
    };
    for round in 0..ROUNDS {
        stage.play(round).await;
    }
    stop.cancel();
    running.await.unwrap().unwrap();
    stage.violations
}

#[tokio::test]
async fn nothing_outside_the_granted_prefixes_is_returned_or_changed() {
    for seed in 0..3 {
        assert_eq!(violations(seed).await, BTreeSet::new(), "seed {seed}");
    }
}

#[tokio::test]
async fn a_watch_that_is_not_judged_again_is_found() {
    Plot::here().plant(Some(Mistake::WatchNotJudgedAgain));
    let found = violations(0).await;
    for kind in ["packed watch", "plain watch"] {
        assert!(found.iter().any(|violation| violation.starts_with(kind)), "{kind}: {found:#?}");
    }
}
