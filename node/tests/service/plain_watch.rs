//! `WatchState` and `WatchEvents` on the node that has the replica.

use crate::harness::{GROUP, Running, failure};
use bytes::Bytes;
use dtkv_checker::wait::WAIT_TIMEOUT;
use dtkv_client::Group;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{
    self, Code, EventKind, WatchCursor, WatchEventsRequest, WatchStateRequest, WatchedKey,
};
use tonic::Streaming;

async fn start(history_bytes: usize) -> (Running, Group) {
    let node = Running::start_with(|config| {
        config.watch.progress_interval_ms = 100;
        config.watch.history_group_bytes_max.0 = history_bytes;
    })
    .await;
    let group = node.group().await;
    (node, group)
}

fn events_of(keys: &[&'static str], cursor: Option<WatchCursor>) -> WatchEventsRequest {
    let keys = keys.iter().map(|key| Bytes::from(*key)).collect();
    WatchEventsRequest { group_id: GROUP, keys, cursor, ..Default::default() }
}

async fn open(node: &Running, request: WatchEventsRequest) -> Streaming<v1::WatchEventsResponse> {
    node.kv()
        .await
        .max_decoding_message_size(4 << 20)
        .watch_events(request)
        .await
        .expect("a stream")
        .into_inner()
}

/// The first response for which `holds` returns true.
async fn find<T>(stream: &mut Streaming<T>, mut holds: impl FnMut(&T) -> bool) -> T {
    let find = async {
        loop {
            let response = stream.message().await.expect("no failure").expect("the stream continues");
            if holds(&response) {
                return response;
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, find).await.expect("in time")
}

/// Reads until a progress mark has passed `index`. Returns each response with events.
async fn through(
    stream: &mut Streaming<v1::WatchEventsResponse>,
    index: u64,
) -> Vec<v1::WatchEventsResponse> {
    let mut responses = Vec::new();
    find(stream, |response| {
        responses.extend((!response.events.is_empty()).then(|| response.clone()));
        response.cursor.expect("a cursor").index > index
    })
    .await;
    responses
}

fn keys(responses: &[v1::WatchEventsResponse]) -> Vec<Bytes> {
    responses.iter().flat_map(|response| &response.events).map(|event| event.key.clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_reader_gets_every_event_in_order_and_resumes_inside_an_entry() {
    let (node, group) = start(64 << 20).await;
    group.mkdir("a").await.expect("written");
    group.mkdir("b").await.expect("written");
    let watched = ["b", "a.0", "a"];
    let mut stream = open(&node, events_of(&watched, None)).await;
    let written: Vec<String> = (0..200).map(|at| format!("{}.{at}", ["a", "b"][at % 2])).collect();
    for keys in written.chunks(20) {
        group.batch_put(keys.iter().map(|key| (key, vec![b'v'; 50_000]))).await.expect("written");
    }
    let last = group.put("unwatched", "v").await.expect("written").index;
    let responses = through(&mut stream, last).await;
    assert_eq!(keys(&responses), written);

    let inside =
        responses.iter().rposition(|response| (1..20).contains(&response.cursor.unwrap().skip)).unwrap();
    for at in [0, inside] {
        let mut resumed = open(&node, events_of(&watched, responses[at].cursor)).await;
        assert_eq!(keys(&through(&mut resumed, last).await), keys(&responses[at + 1..]));
    }
    drop(stream);
    node.metric_becomes("dtkv_watch_watches", 0.0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_last_event_that_a_watch_gets_of_a_write_lacks_the_flag_more() {
    let (node, group) = start(64 << 20).await;
    for directory in ["a", "b", "other"] {
        group.mkdir(directory).await.expect("written");
    }
    let watched = ["a", "b"];
    let mut live = open(&node, events_of(&watched, None)).await;
    // Responses end within a write, and at its last watched key. Each write ends with a key that is not watched.
    for (keys, bytes) in [(3, 1), (12, 50_000), (3, 200_000), (1, 1)] {
        let keys = (0..keys).flat_map(|at| [format!("{}.{at}", watched[at % 2]), format!("other.{at}")]);
        let puts = keys.map(|key| (key, vec![b'v'; bytes]));
        group.batch_put(puts).await.expect("written");
    }
    let last = group.put("unwatched", "v").await.expect("written").index;
    let responses = through(&mut live, last).await;
    let flags = |responses: &[v1::WatchEventsResponse]| {
        let events = responses.iter().flat_map(|response| &response.events);
        Vec::from_iter(events.map(|event| (event.index, event.more)))
    };
    let all = flags(&responses);
    for (at, (index, more)) in all.iter().enumerate() {
        assert_eq!(*more, all.get(at + 1).is_some_and(|(next, _)| next == index), "event {at} of {all:?}");
    }
    assert!(responses.iter().any(|response| response.events.last().is_some_and(|event| event.more)));

    for (at, response) in responses.iter().enumerate() {
        let mut resumed = open(&node, events_of(&watched, response.cursor)).await;
        assert_eq!(flags(&through(&mut resumed, last).await), flags(&responses[at + 1..]));
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_have_their_fields_and_can_be_filtered() {
    let (node, group) = start(1 << 20).await;
    let mut all = open(&node, events_of(&[""], None)).await;
    let kinds = vec![EventKind::EventPut.into()];
    let mut puts = open(&node, WatchEventsRequest { kinds, keys_only: true, ..events_of(&[""], None) }).await;
    group.mkdir("d").await.expect("written");
    let put = group.put("d.k", "v").await.expect("written").index;
    group.remove("d.k").await.expect("written");
    let last = group.put("e", "w").await.expect("written").index;
    let read = async |stream| {
        let events = through(stream, last).await.into_iter().flat_map(|response| response.events);
        events.map(|event| (event.kind(), event.dir, event.value, event.prev_index)).collect::<Vec<_>>()
    };
    let expected = [
        (EventKind::EventMkdir, true, Bytes::new(), 0),
        (EventKind::EventPut, false, "v".into(), 0),
        (EventKind::EventRemove, false, Bytes::new(), put),
        (EventKind::EventPut, false, "w".into(), 0),
    ];
    assert_eq!(read(&mut all).await, expected);
    assert_eq!(read(&mut puts).await, vec![(EventKind::EventPut, false, Bytes::new(), 0); 2]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn states_come_at_once_and_resume_by_index() {
    let (node, group) = start(1 << 20).await;
    let index = group.put("k", "v").await.expect("written").index;
    let open = async |index, generation| {
        let keys = vec![WatchedKey { key: "none".into(), index }, WatchedKey { key: "k".into(), index }];
        let request = WatchStateRequest { group_id: GROUP, keys, generation, ..Default::default() };
        node.kv().await.watch_state(request).await.expect("a stream").into_inner()
    };
    let first = find(&mut open(None, 0).await, |_| true).await;
    let absent = v1::WatchedState { key: "none".into(), index, ..Default::default() };
    let value = v1::WatchedState { key: "k".into(), exists: true, value: "v".into(), ..absent };
    assert_eq!((&first.states[..], first.progress_interval_ms), (&[value, absent][..], 100));
    assert_eq!(find(&mut open(Some(index), first.generation ^ 1).await, |_| true).await, first);

    let mut resumed = open(Some(index), first.generation).await;
    for _ in 0..2 {
        assert_eq!(find(&mut resumed, |_| true).await.states, [], "a progress mark");
    }
    group.put("k", "w").await.expect("written");
    assert_eq!(find(&mut resumed, |response| !response.states.is_empty()).await.states[0].value, "w");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_end_has_a_typed_reason() {
    let (node, group) = start(64 << 10).await;
    let mut last = 0;
    for _ in 0..5 {
        last = group.put("k", vec![b'v'; 30_000]).await.expect("written").index;
    }
    for (index, generation, code) in
        [(1, 0, Code::Compacted), (last, 7, Code::Compacted), (9_999, 0, Code::IndexAhead)]
    {
        let mut stream =
            open(&node, events_of(&["k", "l"], Some(WatchCursor { index, skip: 0, generation }))).await;
        let response =
            find(&mut stream, |response| response.end.is_some() || !response.events.is_empty()).await;
        let end = response.end.expect("no events");
        assert_eq!((end.code(), response.cursor.unwrap().index), (code, index));
        assert!((2..=last).contains(&(end.oldest_index + end.latest_index)), "{end:?}");
        assert_eq!(stream.message().await.expect("no failure"), None);
    }
    for (request, field) in [
        (events_of(&[], None), "keys"),
        (events_of(&["k"; 1025], None), "keys"),
        (WatchEventsRequest { keys: vec![vec![b'k'; 8_000].into(); 40], ..events_of(&[], None) }, "keys"),
        (events_of(&["k", "k..l"], None), "keys[1]"),
        (WatchEventsRequest { kinds: vec![17], ..events_of(&["k"], None) }, "kinds"),
    ] {
        let failure = failure(&node.kv().await.watch_events(request).await.expect_err("invalid"));
        assert_eq!((failure.reason(), &failure.field[..]), (Reason::InvalidArgument, field));
    }
    let twice =
        WatchStateRequest { group_id: GROUP, keys: vec![WatchedKey::default(); 2], ..Default::default() };
    assert_eq!(failure(&node.kv().await.watch_state(twice).await.expect_err("invalid")).field, "keys");

    let mut stream = open(&node, events_of(&["k"], None)).await;
    let end = async {
        loop {
            match stream.message().await {
                Ok(response) => assert!(response.is_some(), "it ended without a reason"),
                Err(status) => return failure(&status).reason(),
            }
        }
    };
    assert_eq!(tokio::join!(end, node.stop()).0, Reason::Stopping);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_of_new_events_needs_no_history_to_begin() {
    let (node, group) = start(0).await;
    let writer = tokio::spawn(async move {
        loop {
            group.put("busy", "v").await.expect("written");
        }
    });
    for _ in 0..200 {
        let mut stream = open(&node, events_of(&["busy"], None)).await;
        assert_eq!(find(&mut stream, |_| true).await.end, None);
    }
    writer.abort();
    assert!(writer.await.is_err_and(|error| error.is_cancelled()));
    node.stop().await;
}
