//! Peers with certificates.

use super::*;
use crate::accept::{EXPIRY_GRACE_SECONDS, Entrance};
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::{Name, Role};
use dtkv_node_base::config::{Config, TlsMode};
use std::time::SystemTime;
use tempfile::TempDir;

/// A node, and the directory with its certificate.
pub(super) struct Certified(pub Node, TempDir);

pub(super) fn authority() -> Authority {
    Authority::create("c", SystemTime::now(), DAY * 2).unwrap()
}

impl Certified {
    /// The node calls itself `id` of cluster `c`, whatever its certificate says.
    async fn start(id: u64, mode: TlsMode, ca: &Authority, name: (u64, &str)) -> Certified {
        let patient = |_: &mut Identity, options: &mut TransportOptions| {
            options.silent_pings_max = 10_000;
            options.connect_timeout = WAIT_TIMEOUT;
        };
        Certified::start_with(id, mode, ca, name, patient).await
    }

    pub async fn start_with(
        id: u64,
        mode: TlsMode,
        ca: &Authority,
        (named, cluster): (u64, &str),
        change: impl FnOnce(&mut Identity, &mut TransportOptions),
    ) -> Certified {
        let mut config = Config::default();
        let directory = TempDir::new().unwrap();
        config.node.id = Some(named);
        config.tls.mode = mode;
        config.tls.dir = Some(directory.path().to_owned());
        let node = Node::start(id, |identity, options| {
            options.entrance = Arc::new(Entrance::new(&config, &prometheus::Registry::new()));
            change(identity, options);
        });
        let certified = Certified(node.await, directory);
        certified.renew(ca, (named, cluster));
        certified
    }

    fn renew(&self, ca: &Authority, (named, cluster): (u64, &str)) {
        let pair = ca.issue(&Name::new(Role::Node(named), cluster), &[], SystemTime::now(), DAY).unwrap();
        pair.with_ca(&ca.pair().certificate).write(self.1.path()).unwrap();
        self.entrance().tls.reload(cluster);
    }

    fn entrance(&self) -> &Entrance {
        &self.0.transport.options().entrance
    }

    async fn refusal(&self, to: &Certified) -> String {
        self.0.knows(&to.0);
        self.0.ask(to.0.id()).await.unwrap_err().message
    }
}

#[tokio::test]
async fn a_node_speaks_only_for_the_id_and_cluster_of_its_certificate() {
    let ca = authority();
    let honest = Certified::start(1, TlsMode::Optional, &ca, (1, "c")).await;
    let liar = Certified::start(3, TlsMode::Optional, &ca, (2, "c")).await;
    assert!(liar.refusal(&honest).await.contains("certificate of another node"));
    let snapshot = liar.0.transport.send_snapshot(
        NodeId(1),
        pb::SnapshotHeader::default(),
        Box::new(std::iter::empty()),
    );
    assert!(snapshot.await.unwrap_err().message.contains("certificate of another node"));
    assert!(honest.0.transport.book().get(NodeId(3)).is_none());
    assert!(honest.refusal(&liar).await.contains("n3.c.dtkv.internal"), "and no fallback to plaintext");

    let foreign = Certified::start(4, TlsMode::Required, &ca, (4, "other")).await;
    assert!(honest.refusal(&foreign).await.contains("n4.c.dtkv.internal"));
    // Even if it accepts the certificate of the node that it calls.
    let loaded = foreign.entrance().tls.loaded().unwrap();
    let connector = dtkv_credentials::connect::Connector::new("n1.c.dtkv.internal", move || {
        loaded.credentials.client_config()
    });
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", honest.0.address)).unwrap();
    assert!(endpoint.connect_with_connector(connector).await.is_err());
}

#[tokio::test]
async fn plaintext_between_nodes_needs_the_consent_of_both() {
    let ca = authority();
    let plain = Certified::start(1, TlsMode::Off, &ca, (1, "c")).await;
    let strict = Certified::start(2, TlsMode::Peers, &ca, (2, "c")).await;
    let between = Certified::start(3, TlsMode::Optional, &ca, (3, "c")).await;
    assert!(strict.refusal(&plain).await.contains("does not speak TLS"));
    plain.refusal(&strict).await;
    for other in [&plain.0, &strict.0] {
        between.0.knows(other);
        between.0.reach(other.id()).await;
        other.reach(NodeId(3)).await;
    }
}

/// Two nodes. The second one leaves forwarded calls to the test.
async fn pair(ca: &Authority) -> (Certified, Certified, mpsc::UnboundedReceiver<(pb::Message, ReplySender)>) {
    let a = Certified::start(1, TlsMode::Required, ca, (1, "c")).await;
    let b = Certified::start(2, TlsMode::Required, ca, (2, "c")).await;
    a.0.knows(&b.0);
    let (calls, received) = mpsc::unbounded_channel();
    b.0.transport.set_forward_handler(Arc::new(move |messages, reply| {
        // A lane on which a call waits for long also carries probes, which have no call id.
        for message in messages.into_iter().filter(|message| message.call != 0) {
            drop(calls.send((message, reply.clone())));
        }
    }));
    (a, b, received)
}

async fn call(from: &Certified) -> Result<pb::Message, Failure> {
    from.0.transport.forward(NodeId(2), pb::Message::default(), clock::now() + WAIT_TIMEOUT).await
}

#[tokio::test]
async fn a_call_gets_its_answer_although_its_connection_is_replaced() {
    let ca = authority();
    let (a, _b, mut received) = pair(&ca).await;
    let answer_late = async {
        let (message, reply) = received.recv().await.unwrap();
        let link = a.0.transport.0.link(NodeId(2), pb::Lane::Forward).unwrap();
        let mut session = Session::open(&link, GroupId(1), 0).unwrap();
        a.renew(&ca, (1, "c"));
        assert!(
            poll_fn(|context| session.poll_reply(context)).await.unwrap_err().message.contains("replaced")
        );
        reply.send(message);
    };
    tokio::join!(call(&a), answer_late).0.unwrap();
}

#[tokio::test]
async fn a_connection_outlives_its_certificate_and_its_ca_only_for_a_while() {
    for is_ca_dropped in [false, true] {
        let (a, b, mut received) = pair(&authority()).await;
        let now = clock::wall_seconds();
        let end = if is_ca_dropped {
            now + 3_600
        } else {
            a.entrance().tls.state().not_after + EXPIRY_GRACE_SECONDS
        };
        for time in [now, end, end, end + 1] {
            let answer = async {
                let (message, reply) = received.recv().await.unwrap();
                if is_ca_dropped {
                    b.renew(&authority(), (2, "c"));
                }
                b.entrance().check_connections(time, |_| true);
                if time <= end {
                    reply.send(message);
                }
            };
            let result = tokio::join!(call(&a), answer).0;
            assert_eq!(
                result.err().map(|failure| failure.reason),
                (time > end).then_some(Reason::GroupNotReady)
            );
        }
    }
}
