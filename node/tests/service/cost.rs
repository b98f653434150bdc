//! Calls that meet in frames and entries: each has its own index for a key, and none costs more than a node can bear.

use crate::harness::{GROUP, Running, failure, frame, pack, put};
use crate::pipe::exchange;
use dtkv_checker::wait::eventually;
use dtkv_client::TxnOp;
use dtkv_contract::limits::VALUE_BYTES_MAX;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{BatchPutRequest, Code, Failure, Frame, FrameReply, IdentityRequest, KeyValue};
use dtkv_node_base::config::ByteSize;
use dtkv_node_base::disk_format::FORMAT_RULES_IN_ENTRY;
use futures::future::try_join_all;

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_of_one_key_keep_their_order_and_have_different_indexes() {
    let node = Running::start().await;
    let replies = exchange(&node, (0..300).map(|id| frame(id, &[put(b"hot", b"v")])).collect()).await;
    assert!(replies.values().map(|reply| reply.index).is_sorted_by(|a, b| 0 < *a && a < b), "{replies:?}");

    let group = node.group().await;
    let written = try_join_all((0..300).map(|_| group.put("hot", "v"))).await.expect("puts");
    let indexes: std::collections::BTreeSet<u64> = written.iter().map(|written| written.index).collect();
    assert_eq!(indexes.len(), 300);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transactions_may_read_more_than_one_frame_can_return() {
    let node = Running::start().await;
    let group = node.group().await;
    group.put("large", vec![1; VALUE_BYTES_MAX]).await.expect("a put");
    let reads = (0..40).map(|_| group.txn().then(TxnOp::get("large")).commit());
    assert!(try_join_all(reads).await.expect("transactions").iter().all(|outcome| outcome.succeeded));
    node.metric_becomes("dtkv_service_inflight_bytes", 0.0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_too_many_parents_is_refused_before_the_log() {
    let node = Running::start().await;
    let before = node.metric("dtkv_group_last_index{group=\"1\"}").await;
    let item = |top: &str| KeyValue { key: (top.to_owned() + &".k".repeat(4000)).into(), value: "v".into() };
    let items = vec![item("a"), item("b")];
    let request = BatchPutRequest { group_id: GROUP, items, create_parents: true, ..Default::default() };
    let refused = failure(&node.kv().await.batch_put(request).await.expect_err("too costly"));
    assert_eq!((refused.reason(), refused.outcome_unknown), (Reason::InvalidArgument, false));
    assert!(refused.message.contains("the limit is 20971520"), "{refused:?}");
    assert_eq!(node.metric("dtkv_group_last_index{group=\"1\"}").await, before);
    node.stop().await;
}

/// A key whose parents take 17 MB.
fn deep_key(top: u64) -> String {
    format!("t{top}{}", ".k".repeat(4000))
}

fn with_parents(key: &str) -> Op<'_> {
    Op { create_parents: true, ..put(key.as_bytes(), b"v") }
}

fn deep_put(id: u64, key: &str) -> Frame {
    frame(id, &[with_parents(key)])
}

fn is_overloaded(reply: &FrameReply) -> bool {
    reply
        .failure
        .as_ref()
        .is_some_and(|failure| failure.reason() == Reason::Overloaded && !failure.outcome_unknown)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parents_of_concurrent_puts_count_against_the_budget_unless_they_exist() {
    let node = Running::start_with(|config| config.limits.inflight_bytes_max = ByteSize::mib(32)).await;
    let replies = exchange(&node, (0..31).map(|id| deep_put(id, &deep_key(id))).collect()).await;
    assert_eq!(replies[&0].failure, None);
    assert!(replies.values().filter(|reply| is_overloaded(reply)).count() > 15, "{replies:?}");
    let replies =
        exchange(&node, (0..31).map(|id| deep_put(id, &format!("{}{id}", deep_key(0)))).collect()).await;
    assert!(replies.values().all(|reply| reply.failure.is_none()), "{replies:?}");
    node.metric_becomes("dtkv_service_inflight_bytes", 0.0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parents_that_do_not_fit_into_memory_are_refused() {
    // The tests share a process, which may be too large for a node with this limit to create a group.
    let node = Running::start().await;
    let mut config = node.config.clone();
    config.node.memory_bytes = Some(ByteSize::mib(48));
    let node = Running::again(node.stop().await, config).await;
    let replies = exchange(&node, vec![deep_put(0, &deep_key(0))]).await;
    let message = &replies[&0].failure.as_ref().expect("no room").message;
    assert!(is_overloaded(&replies[&0]) && message.contains("bytes of nodes"), "{replies:?}");
    node.metric_becomes("dtkv_service_inflight_bytes", 0.0).await;
    node.stop().await;
}

async fn frames_with_reply(node: &Running) -> u64 {
    let (_, metrics) = node.get("/metrics").await;
    let counters = metrics.lines().filter(|line| line.starts_with("dtkv_service_frames_"));
    counters.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_do_not_pile_up_when_their_value_is_written_just_before() {
    const FRAMES: u64 = 128;
    let node = Running::start_with(|config| config.limits.inflight_bytes_max = ByteSize::mib(8)).await;
    let gets = pack(&[Op::new(Kind::Get, b"k", b""); 3]);
    let mut txn = Vec::new();
    Txn { compares: Vec::new(), then_ops: &gets, else_ops: b"" }.pack(&mut txn);
    // The deep put keeps the group busy, so that the value is not in the tree when the transactions arrive.
    let busy = format!("busy{}", ".k".repeat(1500));
    let mut frames = vec![deep_put(0, &busy), frame(1, &[put(b"k", &vec![1; VALUE_BYTES_MAX])])];
    frames.extend((2..FRAMES).map(|id| frame(id, &[Op::new(Kind::Txn, b"", &txn)])));
    let mut kv = node.pinging_kv().await;
    let mut stream = kv.pipe(tokio_stream::iter(frames)).await.expect("a stream").into_inner();
    // Nothing is read until every frame has its reply.
    eventually("a reply to every frame", || async { frames_with_reply(&node).await >= FRAMES }).await;
    let in_flight = node.metric("dtkv_service_inflight_bytes").await;
    assert!(in_flight < f64::from(12 << 20), "{in_flight}");
    let unread = node.metric("dtkv_service_connection_bytes").await;
    assert!(unread < f64::from(40 << 20), "{unread}");
    let mut answered = 0;
    while let Some(reply) = stream.message().await.expect("a reply") {
        let is_dropped =
            |failure: &Failure| failure.outcome_unknown && failure.message.contains("dropped an answer");
        assert!(
            is_overloaded(&reply) || reply.failure.as_ref().is_none_or(is_dropped),
            "{:?}",
            reply.failure
        );
        answered += 1;
    }
    assert_eq!(answered, FRAMES);
    node.metric_becomes("dtkv_service_inflight_bytes", 0.0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_removes_of_small_directories_do_not_fail_others_in_their_frame() {
    let node = Running::start().await;
    eventually("the newest data format", || async {
        let identity = node.admin().await.identity(IdentityRequest::default()).await.expect("an identity");
        identity.get_ref().disk_format_version >= FORMAT_RULES_IN_ENTRY
    })
    .await;
    let remove = Op { recursive: true, ..Op::new(Kind::Remove, b"dir", b"") };
    let refused = [Op { expect_index: Some(99), ..remove }; 20];
    let ops = [&[with_parents("dir.k")][..], &refused, &[remove]].concat();
    let replies = exchange(&node, vec![frame(0, &ops)]).await;
    assert_eq!(
        replies[&0].results[1..],
        [&[Code::CasMismatch as u8; 20][..], &[Code::Success as u8]].concat()
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_without_the_right_learns_nothing_about_the_cost() {
    let node = Running::start().await;
    let mut config = node.config.clone();
    let directory = node.stop().await;
    let rules = tempfile::NamedTempFile::new().expect("a file");
    let text = "mode = 'enforce'\n[[allow]]\nwho = ['anyone']\nprefix = 'open'\nverbs = ['read', 'write']\n";
    std::fs::write(rules.path(), text).expect("rules");
    config.access.file = Some(rules.path().to_owned());
    config.access.loopback_operates = false;
    let node = Running::again(directory, config).await;
    let costly = frame(0, &[with_parents(&deep_key(0)), with_parents(&deep_key(1))]);
    let replies = exchange(&node, vec![costly]).await;
    let refused = replies[&0].failure.as_ref().expect("no right");
    assert!(matches!(refused.reason(), Reason::Forbidden | Reason::Unauthenticated), "{refused:?}");
    node.stop().await;
}
