//! Exactly-once writes.

use crate::until;
use dtkv_client::packed::scope::Scope;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, ErrorKind};
use dtkv_fake_node::{Act, FakeNode, World, failure, unknown};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

async fn start(nodes: u64) -> (Arc<World>, Vec<FakeNode>, Client) {
    let (world, nodes) = World::simulate(nodes, 2);
    let client = Client::builder().exactly_once(true).connect([nodes[0].address.as_str()]).await.unwrap();
    (world, nodes, client)
}

/// Reacts to the first frame of writes with `first`, and serves all others.
pub fn once(node: &FakeNode, first: impl Fn() -> Act + Send + Sync + 'static) {
    let calls = AtomicUsize::new(0);
    node.script(
        move |frame| {
            if !frame.read && calls.fetch_add(1, Ordering::SeqCst) == 0 { first() } else { Act::Serve }
        },
    );
}

fn scopes(node: &FakeNode) -> Vec<Scope> {
    node.seen().into_iter().filter_map(|seen| seen.scope).collect()
}

pub fn puts(world: &World, key: &str) -> usize {
    world.puts.lock().get(key.as_bytes()).copied().unwrap_or(0)
}

#[tokio::test(start_paused = true)]
async fn write_with_a_lost_answer_gets_its_first_answer() {
    let (world, nodes, client) = start(1).await;
    once(&nodes[0], || Act::ServeAndBreak);
    let written = client.group(1).put("a", "1").await.unwrap();
    assert!(written.created, "the second time it would have been there");
    assert_eq!((written.index, puts(&world, "a")), (1, 1));
    let seen = scopes(&nodes[0]);
    assert_eq!(seen.len(), 2);
    assert_eq!((seen[0].is_retry, seen[1].is_retry), (false, true));
    assert_eq!(seen[1], Scope { is_retry: true, ..seen[0] });
    assert_eq!(seen[0].client_id, client.client_id());
}

#[tokio::test(start_paused = true)]
async fn retry_in_a_group_that_was_created_again_is_refused() {
    let (world, nodes, client) = start(1).await;
    let group = client.group(1);
    world.sessions.lock().recreate_groups();
    group.put("a", "1").await.unwrap();
    let remade = world.clone();
    nodes[0].script(move |frame| {
        if frame.read || remade.sessions.lock().generation >= 2 {
            return Act::Serve;
        }
        remade.sessions.lock().recreate_groups();
        Act::Break
    });
    let error = group.put("a", "2").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
    assert_eq!(puts(&world, "a"), 1);
    group.put("a", "3").await.unwrap();
    world.sessions.lock().recreate_groups();
    // This write was not sent to the previous group.
    group.put("a", "4").await.unwrap();
    assert_eq!(puts(&world, "a"), 3);
}

#[tokio::test(start_paused = true)]
async fn write_that_was_lost_before_it_happened_happens_once() {
    let (world, nodes, client) = start(1).await;
    for act in
        [|| Act::Break, || Act::Fail(unknown(Reason::NotLeader)), || Act::Fail(unknown(Reason::Timeout))]
    {
        once(&nodes[0], act);
        client.group(1).put("a", "1").await.unwrap();
    }
    assert_eq!(puts(&world, "a"), 3);
}

#[tokio::test(start_paused = true)]
async fn write_is_repeated_at_the_next_leader() {
    let (world, mut nodes, client) = start(3).await;
    nodes[0].script(|_| Act::ServeAndFail(unknown(Reason::NotLeader)));
    let group = client.group(1).with_timeout(Duration::from_secs(20));
    let write = tokio::spawn(async move { group.put("a", "1").await });
    until("the first attempt", || !nodes[0].seen().is_empty()).await;
    nodes[0].kill();
    world.lead(1, 2);
    let written = write.await.unwrap().unwrap();
    assert!(written.created);
    assert_eq!((written.index, puts(&world, "a")), (1, 1));
    assert!(scopes(&nodes[1]).iter().all(|scope| scope.is_retry && scope.sequence == 1));
}

#[tokio::test(start_paused = true)]
async fn definite_failure_keeps_the_number_and_is_no_retry() {
    let (_world, nodes, client) = start(1).await;
    once(&nodes[0], || Act::Fail(failure(Reason::GroupNotReady)));
    client.group(1).put("a", "1").await.unwrap();
    let seen: Vec<_> = scopes(&nodes[0]).iter().map(|scope| (scope.sequence, scope.is_retry)).collect();
    assert_eq!(seen, [(1, false), (1, false)]);
}

#[tokio::test(start_paused = true)]
async fn groups_are_numbered_apart_and_answers_are_acknowledged() {
    let (world, nodes, client) = start(1).await;
    for i in 0..3 {
        client.group(1).put(format!("a{i}"), "1").await.unwrap();
    }
    client.group(2).put("b", "1").await.unwrap();
    let seen: Vec<_> =
        scopes(&nodes[0]).iter().map(|scope| (scope.sequence, scope.acknowledged_below)).collect();
    assert_eq!(seen, [(1, 1), (2, 2), (3, 3), (1, 1)]);
    assert_eq!(world.sessions.lock().answers(), 2);
}

#[tokio::test(start_paused = true)]
async fn forgotten_session_leaves_a_retried_write_unknown() {
    let (world, nodes, client) = start(1).await;
    once(&nodes[0], {
        let world = world.clone();
        move || {
            world.sessions.lock().forget();
            Act::Fail(unknown(Reason::Timeout))
        }
    });
    let error = client.group(1).put("a", "1").await.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::OutcomeUnknown, Reason::Timeout), "{error}");
    assert!(error.message().contains("forgotten"), "{error}");
    assert_eq!(nodes[0].seen().len(), 2);
    client.group(1).put("a", "1").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn client_with_a_forgotten_session_can_write() {
    let (world, nodes, client) = start(1).await;
    client.group(1).put("a", "1").await.unwrap();
    world.sessions.lock().forget();
    client.group(1).put("b", "1").await.unwrap();
    assert_eq!(scopes(&nodes[0]).last().unwrap().sequence, 2);
}

#[tokio::test(start_paused = true)]
async fn two_clients_with_the_same_id_can_write() {
    let (world, nodes) = World::simulate(1, 1);
    let builder = || Client::builder().client_id([7; 16]).exactly_once(true);
    let first = builder().connect([nodes[0].address.as_str()]).await.unwrap();
    first.group(1).put("a", "1").await.unwrap();
    tokio::time::sleep(Duration::from_millis(5)).await;
    let second = builder().connect([nodes[0].address.as_str()]).await.unwrap();
    for round in 0..5 {
        assert!(second.group(1).put(format!("s{round}"), "1").await.unwrap().created);
        assert!(first.group(1).put(format!("f{round}"), "1").await.unwrap().created);
    }
    assert!(world.puts.lock().values().all(|puts| *puts == 1));
}

/// A client whose id has acknowledged everything below `sequence` in an earlier run.
async fn restart(world: &World, node: &FakeNode, sequence: u64) -> Client {
    let client_id = [7; 16];
    let scope = Scope { client_id, sequence, acknowledged_below: sequence, operations: 1, is_retry: false };
    world.sessions.lock().begin(1, &scope);
    Client::builder().client_id(client_id).connect([node.address.as_str()]).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn client_that_restarts_with_a_slower_clock_writes_once() {
    for behind in [Duration::from_secs(60), Duration::from_secs(50 * 365 * 86_400)] {
        let (world, nodes) = World::simulate(1, 1);
        let earlier = (SystemTime::now() + behind).duration_since(UNIX_EPOCH).unwrap();
        let sequence = (earlier.as_millis() as u64) << 20;
        let group = restart(&world, &nodes[0], sequence).await.group(1);
        let writes = (0..20).map(|n| group.put(format!("k{n}"), "1"));
        futures::future::try_join_all(writes).await.unwrap();
        once(&nodes[0], || Act::ServeAndBreak);
        assert!(group.put("lost", "1").await.unwrap().created);
        let group = restart(&world, &nodes[0], sequence).await.group(1);
        let large = vec![b'x'; 50_000];
        assert!(group.batch_put([("c", &large), ("d", &large)]).await.unwrap().is_all_done());
        assert_eq!(world.puts.lock().values().copied().collect::<Vec<_>>(), [1; 23]);
    }
}

#[tokio::test(start_paused = true)]
async fn client_whose_numbers_are_all_refused_names_the_cause() {
    let (world, nodes) = World::simulate(1, 1);
    let group = restart(&world, &nodes[0], u64::MAX).await.group(1).with_timeout(Duration::from_secs(1));
    // The deadline may also pass while an attempt is under way.
    let error = loop {
        let error = group.put("a", "1").await.unwrap_err();
        if error.reason() != Reason::Timeout {
            break error;
        }
    };
    assert_eq!(error.kind(), ErrorKind::DidNotHappen);
    assert!(error.message().contains("same id has used higher numbers"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn large_batch_with_a_lost_answer_happens_once() {
    let (world, nodes, client) = start(1).await;
    let large = vec![b'x'; 50_000];
    nodes[0].lose_answers_to_batches(2);
    let written = client.group(1).batch_put([("c", &large), ("d", &large)]).await.unwrap();
    assert!(written.codes.iter().all(|code| *code == dtkv_client::v1::Code::Success), "{written:?}");
    assert_eq!((puts(&world, "c"), nodes[0].unary_batches()), (1, 3));
    client.group(1).put("a", "1").await.unwrap();
    let next = scopes(&nodes[0])[0];
    assert_eq!((next.sequence, next.acknowledged_below), (2, 2), "batches and frames share their numbers");
}

#[tokio::test(start_paused = true)]
async fn one_unanswered_frame_limits_the_numbers_of_others() {
    let (_world, nodes, client) = start(1).await;
    let writes = AtomicUsize::new(0);
    let reads = AtomicUsize::new(0);
    nodes[0].script(move |frame| {
        let number = if frame.read { &reads } else { &writes }.fetch_add(1, Ordering::SeqCst);
        match (number, frame.read) {
            (0, false) => Act::Swallow,
            (0, true) => Act::Break,
            _ => Act::Serve,
        }
    });
    let group = client.group(1).with_timeout(Duration::from_secs(60));
    let stuck = tokio::spawn({
        let group = group.clone();
        async move { group.put("stuck", "1").await }
    });
    until("the first frame", || !nodes[0].seen().is_empty()).await;
    // Each fills a frame.
    let others = (0..800).map(|i| {
        let group = group.clone();
        tokio::spawn(async move { group.put(format!("k{i}"), vec![b'v'; 40 << 10]).await })
    });
    let others: Vec<_> = others.collect();
    let highest = || scopes(&nodes[0]).iter().map(|scope| scope.sequence).max().unwrap();
    until("512 frames", || highest() >= 512).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(highest(), 512);
    // After the end of a stream, the client repeats the unanswered frames.
    group.get("k1").await.unwrap();
    for other in others {
        other.await.unwrap().unwrap();
    }
    stuck.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn write_moves_from_a_stalled_node_to_the_next_leader_in_time() {
    let (world, nodes, client) = start(3).await;
    client.group(1).put("a", "1").await.unwrap();
    nodes[0].script(|_| Act::Swallow);
    world.lead(1, 2);
    let group = client.group(1).with_timeout(Duration::from_secs(10));
    assert!(group.put("b", "1").await.unwrap().created);
}

#[tokio::test(start_paused = true)]
async fn large_batch_moves_from_a_stalled_node_to_the_next_leader_in_time() {
    let (world, nodes, client) = start(3).await;
    client.group(1).put("a", "1").await.unwrap();
    nodes[0].hang();
    world.lead(1, 2);
    let group = client.group(1).with_timeout(Duration::from_secs(10));
    let large = vec![b'x'; 50_000];
    assert!(group.batch_put([("b", &large), ("c", &large)]).await.unwrap().is_all_done());
    assert_eq!((puts(&world, "b"), nodes[1].unary_batches()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_stays_unknown_after_the_group_is_destroyed() {
    let (world, nodes, client) = start(1).await;
    let gone = world.clone();
    once(&nodes[0], move || {
        gone.leaders.lock().remove(&1);
        gone.members.lock().remove(&1);
        Act::Fail(unknown(Reason::NotLeader))
    });
    let error = client.group(1).put("a", "1").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{error}");
}

#[tokio::test(start_paused = true)]
async fn writes_happen_once_while_leaders_move_and_answers_get_lost() {
    let (world, nodes, client) = start(3).await;
    for node in &nodes {
        let calls = AtomicUsize::new(0);
        node.script(move |_| match calls.fetch_add(1, Ordering::SeqCst) % 7 {
            3 => Act::ServeAndFail(unknown(Reason::NotLeader)),
            5 => Act::ServeAndBreak,
            _ => Act::Serve,
        });
    }
    let group = client.group(1).with_timeout(Duration::from_secs(60));
    let writers = (0..16).map(|writer| {
        let group = group.clone();
        let world = world.clone();
        tokio::spawn(async move {
            for i in 0..25u64 {
                world.lead(1, (i % 3) + 1);
                assert!(group.put(format!("w{writer}-{i}"), "1").await.unwrap().created);
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    assert!(world.puts.lock().values().all(|puts| *puts == 1));
    assert_eq!(world.puts.lock().len(), 400);
}
