//! Two processes with the identity of one node.

use super::*;
use dtkv_node_base::storage_v1::{DiskHistory, PeerDisks};

/// The transport's state in a data directory.
#[derive(Clone, Default)]
struct Directory {
    history: DiskHistory,
    written: u64,
    stamps: PeerDisks,
    book: Vec<NodeAddress>,
}

impl Directory {
    fn of(node: &Node) -> Directory {
        let disks = node.transport.disks();
        let book = node.transport.book().list();
        let stamps = book.iter().filter_map(|entry| Some((entry.node.0, disks.remembered(entry.node)?)));
        let stamps = PeerDisks { stamps: stamps.collect() };
        Directory {
            history: disks.history().unwrap(),
            written: disks.stamp().unwrap().sequence,
            stamps,
            book,
        }
    }

    async fn start(&self, id: u64, address: &str) -> Node {
        self.start_with(id, address, |_, _| {}).await
    }

    /// The process writes once, and greets its peers.
    async fn start_with(
        &self,
        id: u64,
        address: &str,
        change: impl FnOnce(&mut Identity, &mut TransportOptions),
    ) -> Node {
        let node = Node::start_at(id, address, |identity, options| {
            options.move_delay = Duration::ZERO;
            options.reconnect_delay_max = Duration::from_millis(20);
            options.silent_pings_max = 200;
            change(identity, options);
        })
        .await;
        let mut history = self.history.clone();
        begin_run(&mut history, self.written);
        node.transport.disks().open(history, self.stamps.clone(), Arc::new((self.written + 1).into()));
        for entry in &self.book {
            node.transport.book().put(entry.clone()).unwrap();
            node.transport.0.watch(entry.node);
        }
        node
    }
}

fn anywhere() -> String {
    free_address().to_string()
}

/// Nodes 1 to N, which all have each other's stamps.
async fn cluster<const N: usize>(change: impl Fn(&mut TransportOptions)) -> [Node; N] {
    let mut nodes = Vec::new();
    for id in 1..=N as u64 {
        nodes.push(Directory::default().start_with(id, &anywhere(), |_, options| change(options)).await);
    }
    for (a, b) in nodes.iter().flat_map(|a| nodes.iter().map(move |b| (a, b))) {
        if a.id() != b.id() {
            a.knows(b);
            a.reach(b.id()).await;
        }
    }
    nodes.try_into().ok().unwrap()
}

/// Waits until `node` has refused several more hellos as those of a duplicate.
async fn refuses_again(node: &Node) {
    let count = || node.transport.0.metrics.refused_hello_count("duplicate");
    let before = count();
    eventually("more refusals", || ready(count() >= before + 6)).await;
}

/// Checks that `peer` works with `original`, and has nothing of another process.
async fn assert_accepts(peer: &Node, original: &Node) {
    original.reach(peer.id()).await;
    peer.reach(original.id()).await;
    assert_eq!(peer.transport.book().peer_address(original.id()).unwrap(), original.address);
    assert_eq!(peer.transport.disks().remembered(original.id()), original.transport.disks().stamp());
    assert_eq!((peer.transport.disks().era(), original.transport.disks().era()), (0, 0));
    assert!(!original.transport.is_fenced());
}

#[tokio::test]
async fn the_clones_of_a_whole_cluster_are_refused_and_reported_and_learn_nothing() {
    let nodes: [Node; 3] = cluster(|_| {}).await;
    let mut clones = Vec::new();
    for node in &nodes {
        // Older than the stamps of the peers, so it would begin an era if it got one.
        let copy = Directory { written: 0, ..Directory::of(node) };
        clones.push(copy.start(node.id().0, &anywhere()).await);
    }
    for (index, clone) in clones.iter().enumerate() {
        let original = &nodes[index];
        let expected = dtkv_contract::v1::DuplicateNode {
            node_id: original.id().0,
            accepted_address: original.address.clone(),
            refused_address: clone.address.clone(),
        };
        let is_reported = || nodes.iter().any(|peer| peer.transport.duplicates().contains(&expected));
        eventually("a report", || ready(is_reported())).await;
        for peer in nodes.iter().filter(|peer| peer.id() != original.id()) {
            assert_accepts(peer, original).await;
        }
        assert!(clone.transport.is_fenced() && clone.events.is_empty() && clone.messages.is_empty());
        assert_eq!(clone.transport.disks().era(), 0);
        assert_eq!(clone.transport.disks().take_peer_changes(), None);
    }
}

#[tokio::test]
async fn a_clone_that_advertises_the_address_of_the_original_is_refused() {
    let [a, b] = cluster(|_| {}).await;
    let same_address =
        |identity: &mut Identity, _: &mut TransportOptions| identity.peer_address = b.address.clone();
    let _clone = Directory::of(&b).start_with(2, &anywhere(), same_address).await;
    refuses_again(&a).await;
    assert_accepts(&a, &b).await;
}

#[tokio::test]
async fn a_starting_original_beats_an_earlier_clone_that_advertises_its_address() {
    let [a, b] = cluster(|options| options.move_delay = 2 * WAIT_TIMEOUT).await;
    let directory = Directory::of(&b);
    let identity = b.transport.identity();
    let address = b.stop().await;
    let clone = directory.start_with(2, &anywhere(), |ours, _| *ours = identity.clone()).await;
    assert!(clone.ask(a.id()).await.unwrap_err().message.contains(admission::UNDECIDED_TEXT));

    let metrics = TransportMetrics::register(&prometheus::Registry::new());
    let original =
        Transport::new(identity, TransportOptions::default(), AddressBook::new(directory.book), metrics);
    let mut history = directory.history;
    begin_run(&mut history, directory.written);
    original.disks().open(history, directory.stamps, Arc::new(directory.written.into()));
    let port = original.answer_probes(bind(&address).await);
    eventually("an answer", || original.probe(a.id(), WAIT_TIMEOUT)).await;
    refuses_again(&a).await;
    assert!(!a.transport.is_connected(NodeId(2)), "streams wait until the node serves");
    tokio::spawn(port.serve());
    eventually("a stream", || a.transport.probe(NodeId(2), WAIT_TIMEOUT)).await;
    assert_eq!(original.disks().era(), 0);
}

#[tokio::test]
async fn the_original_keeps_its_place_while_it_and_its_peer_and_its_clone_restart() {
    let [a, b] = cluster(|_| {}).await;
    let of_a = Directory::of(&a);
    let of_b = Directory::of(&b);
    let clone = of_b.start(2, &anywhere()).await;
    refuses_again(&a).await;
    let address = b.stop().await;
    refuses_again(&a).await;
    let clone = of_b.start(2, &clone.stop().await).await;
    refuses_again(&a).await;
    // Only the clone itself still knows that it is one.
    let a = of_a.start(1, &a.stop().await).await;
    refuses_again(&a).await;
    assert_accepts(&a, &of_b.start(2, &address).await).await;
    // The last refusal may be an undecided one, which names no address.
    eventually("a refusal that names the original", || async {
        assert!(clone.transport.is_fenced());
        clone.ask(a.id()).await.unwrap_err().message.contains(&address)
    })
    .await;
}

#[tokio::test]
async fn a_clone_of_an_earlier_release_stays_refused_while_the_original_restarts() {
    let [a, b] = cluster(|_| {}).await;
    let identity = Identity { peer_address: anywhere(), ..b.transport.identity() };
    let hello = Some(hello::hello(&identity, a.id(), pb::Lane::Control));
    let first =
        pb::Batch { hello, disk: Some(pb::DiskStamp { era: 0, run: 7, sequence: 9 }), messages: vec![] };
    let client = dial(a.transport.options(), a.id(), &a.address, WAIT_TIMEOUT).await.unwrap().client;
    let is_refused = || async {
        let answer = client.clone().exchange(futures::stream::iter([first.clone()])).await;
        answer.unwrap_err().code() == tonic::Code::AlreadyExists
    };
    eventually("a refusal", is_refused).await;
    let directory = Directory::of(&b);
    let address = b.stop().await;
    eventually("a refusal without the original", is_refused).await;
    assert_accepts(&a, &directory.start(2, &address).await).await;
}

#[tokio::test]
async fn an_original_of_an_earlier_release_answers_the_probe_of_a_new_connection() {
    let a = Directory::default().start(1, &anywhere()).await;
    let serving = earlier_release::earlier_peer_of(&a).await;
    let directory = Directory::of(&a);
    let a = Directory::default().start(1, &a.stop().await).await;
    a.transport.book().put(directory.book[0].clone()).unwrap();
    let clone = Directory::default().start(2, &anywhere()).await;
    clone.knows(&a);
    clone.transport.0.watch(a.id());
    refuses_again(&a).await;
    assert_eq!(a.transport.book().list(), directory.book);
    serving.abort();
}

#[tokio::test]
async fn a_node_rejoins_although_the_connections_of_its_vanished_machine_are_open() {
    let quick = |options: &mut TransportOptions| {
        options.connect_timeout = Duration::from_millis(300);
        options.keep_alive_interval = 2 * WAIT_TIMEOUT;
    };
    let a = Directory::default().start_with(1, &anywhere(), |_, options| quick(options)).await;
    let address = anywhere();
    let (name, vanish) = links::proxy(address.clone()).await;
    let behind_name =
        |identity: &mut Identity, _: &mut TransportOptions| identity.peer_address = name.clone();
    let b = Directory::default().start_with(2, &address, behind_name).await;
    b.knows(&a);
    b.reach(a.id()).await;
    a.reach(b.id()).await;
    vanish.cancel();
    // An older copy, so the greeting must not end before the peer has decided.
    let directory = Directory { written: 0, ..Directory::of(&b) };
    b.transport.shutdown().await;
    b.serving.abort();
    let b = directory.start_with(2, &address, behind_name).await;
    b.transport.greet(a.id(), WAIT_TIMEOUT).await;
    assert_eq!(b.transport.disks().era(), 1);
    a.reach(b.id()).await;
    assert_eq!(a.transport.0.metrics.refused_hello_count("duplicate"), 0);
}

#[tokio::test]
async fn a_node_moves_and_then_its_old_machine_is_the_duplicate() {
    let [a, b] = cluster(|_| {}).await;
    let directory = Directory::of(&b);
    let old_address = b.stop().await;
    let moved = directory.start(2, &anywhere()).await;
    assert_accepts(&a, &moved).await;
    let _old = directory.start(2, &old_address).await;
    refuses_again(&a).await;
    assert_accepts(&a, &moved).await;
}

#[tokio::test]
async fn an_original_that_starts_just_after_its_clone_is_accepted() {
    let [a, b] = cluster(|options| options.move_delay = 2 * WAIT_TIMEOUT).await;
    let directory = Directory::of(&b);
    let address = b.stop().await;
    let clone = directory.start(2, &anywhere()).await;
    assert!(clone.ask(a.id()).await.unwrap_err().message.contains(admission::UNDECIDED_TEXT));
    assert_accepts(&a, &directory.start(2, &address).await).await;
    refuses_again(&a).await;
}

#[tokio::test]
async fn a_duplicate_replaces_a_node_that_stays_away_but_only_while_all_others_run() {
    let [a, b, c] = cluster(|options| options.takeover_delay = Duration::ZERO).await;
    let mut directory = Directory::of(&b);
    directory.book.retain(|entry| entry.node == a.id());
    let clone = directory.start(2, &anywhere()).await;
    refuses_again(&a).await;
    let of_c = Directory::of(&c);
    let address = c.stop().await;
    eventually("the loss of n3", || ready(a.transport.0.watch(NodeId(3)).is_lost())).await;
    b.stop().await;
    refuses_again(&a).await;
    let _c = of_c.start(3, &address).await;
    assert_accepts(&a, &clone).await;
    assert_eq!(a.transport.duplicates(), []);
}

#[tokio::test]
async fn a_fenced_clone_leaves_the_peers_that_have_accepted_it() {
    let [a, b] = cluster(|_| {}).await;
    let stranger = Directory::default().start(3, &anywhere()).await;
    let clone = Directory { book: Vec::new(), ..Directory::of(&b) }.start(2, &anywhere()).await;
    clone.knows(&stranger);
    clone.reach(stranger.id()).await;
    stranger.reach(clone.id()).await;
    clone.knows(&a);
    clone.transport.0.watch(a.id());
    for (from, to) in [(&clone, &stranger), (&stranger, &clone)] {
        let is_fenced = |failure: Failure| failure.message.contains("n1 reports that two processes");
        eventually("the fence", || async { from.ask(to.id()).await.is_err_and(is_fenced) }).await;
    }
}
