//! Keys, values and directories. Each example starts with an empty group.

use dtkv_client::v1::Code;
use dtkv_client::{
    BatchRead, BatchWritten, CasOutcome, Consistency, Error, Expect, Group, ListOptions, Made, MkdirOptions,
    New, Node, Page, PutOptions, ReadAnswer, RemoveOptions, Removed, Written,
};
use futures::{StreamExt, TryStreamExt};
use std::time::Duration;

/// Writes, reads and removes.
pub async fn write_and_read(group: Group) -> Result<(), Error> {
    let Made { index: made, created } = group.mkdir("app").await?;
    assert!(created && !group.mkdir(b"app").await?.created);
    let Written { index: written, created } = group.put("app.port", "8080").await?;
    assert!(created && written > made);

    let node: Option<Node> = group.get("app.port").await?;
    let node = node.expect("it was just written");
    assert_eq!((node.key.as_ref(), node.value.as_deref()), (&b"app.port"[..], Some(&b"8080"[..])));
    let ReadAnswer { index, lag_ms, node: same } = group.read("app.port").await?;
    assert_eq!((index >= written, lag_ms, same), (true, None, Some(node)));

    let Removed { index, existed } = group.remove("app.port").await?;
    assert!(existed && index > written);
    assert!(!group.remove(String::from("app.port")).await?.existed);
    assert_eq!(group.get("app.port").await?, None);
    Ok(())
}

/// The same calls with every option.
pub async fn write_with_options(group: Group) -> Result<(), Error> {
    group.mkdir_with("a.b", MkdirOptions { create_parents: true }).await?;
    let new = PutOptions { create_parents: true, expect_index: Some(0) };
    group.put_with("a.c.d", "1", new).await?;
    let refused = group.put_with("a.c.d", "2", new).await.expect_err("it exists");
    assert_eq!(refused.code(), Some(Code::CasMismatch));

    let update_index = group.get("a.c.d").await?.expect("it exists").update_index;
    let expect_index = Some(update_index);
    group.put_with("a.c.d", "3", PutOptions { expect_index, ..PutOptions::default() }).await?;
    let outdated = RemoveOptions { recursive: false, expect_index };
    assert_eq!(
        group.remove_with("a.c.d", outdated).await.expect_err("it changed").code(),
        Some(Code::CasMismatch)
    );
    group.remove_with("a", RemoveOptions { recursive: true, ..Default::default() }).await?;
    Ok(())
}

/// Replaces, creates and deletes what is as expected.
pub async fn compare_and_set(group: Group) -> Result<(), Error> {
    let swapped = |outcome| match outcome {
        CasOutcome::Swapped { index } => index > 0,
        CasOutcome::Mismatch { index: _ } => false,
    };
    assert!(swapped(group.compare_and_set("leader", Expect::Absent, New::Value(b"a")).await?));
    assert!(!swapped(group.compare_and_set("leader", Expect::Value(b"b"), New::Delete).await?));
    assert!(swapped(group.compare_and_set("leader", Expect::Value(b"a"), New::Value(b"b")).await?));
    let index = group.get("leader").await?.expect("it exists").update_index;
    assert!(swapped(group.compare_and_set("leader", Expect::Index(index), New::Delete).await?));
    Ok(())
}

/// Many keys in one call.
pub async fn batches(group: Group) -> Result<(), Error> {
    let BatchWritten { index, codes } = group.batch_put([("a", "1"), ("b", "2")]).await?;
    assert_eq!((index > 0, codes.as_slice()), (true, &[Code::Success, Code::Success][..]));
    let deep = PutOptions { create_parents: true, ..PutOptions::default() };
    let written = group.batch_put_with([(String::from("c.d"), vec![3])], deep).await?;
    assert!(written.is_all_done());

    let BatchRead { index: read, lag_ms, nodes } = group.batch_get(["a", "c.d", "e"]).await?;
    let values: Vec<_> =
        nodes.iter().map(|node| node.as_ref().and_then(|node| node.value.as_deref())).collect();
    assert_eq!((read > index, lag_ms, values), (true, None, vec![Some(&b"1"[..]), Some(&[3][..]), None]));

    let removed = group.batch_remove(vec!["a", "e"]).await?;
    assert_eq!(removed.codes, [Code::Success, Code::NotFound]);
    assert!(!removed.is_all_done());
    Ok(())
}

/// Directories, page by page and whole.
pub async fn list(group: Group) -> Result<(), Error> {
    group.batch_put((0..5).map(|number| (format!("k{number}"), "value"))).await?;
    let mut options = ListOptions { limit: 2, keys_only: true, recursive: false, continuation: None };
    let mut pages = 0;
    loop {
        let Page { index, lag_ms, nodes, continuation } = group.list("", options.clone()).await?;
        assert!(index > 0 && lag_ms.is_none() && nodes.iter().all(|node| node.value.is_none()));
        pages += 1;
        if continuation.is_none() {
            break;
        }
        options.continuation = continuation;
    }
    assert_eq!(pages, 3);
    let all: Vec<Node> = group.list_all("", ListOptions::default()).try_collect().await?;
    assert_eq!(all.len(), 5);
    let first = group.list_all("", ListOptions { recursive: true, ..Default::default() }).next().await;
    assert_eq!(first.expect("five nodes")?.key, "k0");
    Ok(())
}

/// Reads that may be older, and calls with a deadline of their own.
pub async fn freshness(group: Group) -> Result<(), Error> {
    let Written { index, .. } = group.put("key", "value").await?;
    for consistency in [Consistency::Linearizable, Consistency::Lease] {
        let group = group.clone().with_consistency(consistency).with_timeout(Duration::from_secs(20));
        assert!(group.read("key").await?.index >= index);
    }
    let answer = group.clone().with_consistency(Consistency::Stale).read("key").await?;
    assert!(answer.node.is_some() || answer.index < index);
    assert!(format!("{group:?}").starts_with("Group("));
    Ok(())
}
