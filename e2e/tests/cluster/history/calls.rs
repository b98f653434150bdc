//! The history and changes in one step, through the Rust client and plain calls.

use crate::cluster::plain_client::{self, failure, with};
use crate::cluster::security::callers::{client, refused, rules};
use anyhow::{Context, Result, bail, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::history::{HistoryOptions, Moment};
use dtkv_client::plan::{CopyOptions, WRITES_MAX};
use dtkv_client::v1::failure::Reason::{Forbidden, InvalidArgument, NoHistory};
use dtkv_client::v1::{self, Code, HistoryLimits, KeyChange};
use dtkv_client::{Change, Group, ListOptions, PutOptions};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::TryStreamExt;
use futures::future::try_join_all;
use std::time::{Duration, SystemTime};

const HOUR: HistoryLimits = HistoryLimits { age_ms: 3_600_000, size_bytes: 0 };
const LONG: Duration = Duration::from_secs(600);

/// Creates a keyspace with a name that no other test has.
async fn create(cluster: &Cluster, depth: u32, shards: u32, history: HistoryLimits) -> Result<Group> {
    let name = format!("past-{}", std::process::id());
    let new = NewKeyspace::new(&name).partition_depth(depth).shards(shards).history(history);
    cluster.client().admin().keyspace_create(&new).await?;
    Ok(cluster.client().keyspace(name).with_timeout(WAIT_TIMEOUT))
}

async fn put(store: &Group, key: &str, value: &str) -> Result<u64> {
    Ok(store.put_with(key, value, PutOptions { create_parents: true, ..PutOptions::default() }).await?.index)
}

async fn changes(store: &Group, key: &str) -> Result<Vec<KeyChange>> {
    Ok(store.history_all(key, HistoryOptions::default().recursive(true).limit(7)).try_collect().await?)
}

async fn keys_at(store: &Group, key: &str, moment: Moment, recursive: bool) -> Result<Vec<String>> {
    let listed =
        store.list_all_at(key, moment, ListOptions { recursive, limit: 2, ..ListOptions::default() });
    Ok(listed.map_ok(|node| String::from_utf8_lossy(&node.key).into_owned()).try_collect().await?)
}

/// A time after all earlier writes, and before all later ones.
async fn pause() -> Moment {
    let now = SystemTime::now();
    tokio::time::sleep(Duration::from_millis(2)).await;
    Moment::Time(now)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_keeps_its_own_reason_across_shards() -> Result<()> {
    let cluster = Cluster::share("history-reasons", 1).await?;
    let store = create(&cluster, 2, 3, HOUR).await?;
    let keys = Vec::from_iter((0..40).map(|number| format!("t{}.k{number:02}", number % 3)));
    let explained = Vec::from_iter(keys.iter().map(|key| store.clone().with_reason(&format!("for\n{key}"))));
    try_join_all(explained.iter().zip(&keys).map(|(store, key)| store.put(key, "1"))).await?;
    let before = pause().await;
    // Too large for a frame.
    let large = [("t9.big", vec![1; 100 << 10])];
    store.clone().with_reason("for t9.big").batch_put(large).await?;
    store.clone().with_reason("for t0.k00").remove("t0.k00").await?;

    let all = changes(&store, "").await?;
    promise!(all.len() == 42 && all.is_sorted_by_key(|change| !change.time_ms), "{}", all.len());
    for change in &all {
        promise!(change.reason == format!("for {}", str::from_utf8(&change.key)?), "{change:?}");
        promise!(change.author.as_ref().is_some_and(|author| !author.host.is_empty()), "{change:?}");
    }
    promise!(keys_at(&store, "", before, false).await? == ["t0", "t1", "t2"]);
    promise!(keys_at(&store, "", before, true).await?.len() == 40);
    promise!(keys_at(&store, "t0", before, false).await?.first().is_some_and(|key| key == "t0.k00"));
    let removals = store.history("", HistoryOptions::default().recursive(true).removals_only(true)).await?;
    promise!(removals.changes.len() == 1 && removals.changes[0].key == "t0.k00");

    refused(store.get_at("t0", Moment::Index(1)).await, InvalidArgument, "give a time")?;
    refused(store.get_at("t0.k00", Moment::Index(1)).await, NoHistory, "begins at")?;
    refused(store.get_at("t0.k00", Moment::Index(u64::MAX)).await, InvalidArgument, "future")?;
    refused(store.clone().with_reason(&"x".repeat(513)).put("t0.a", "1").await, InvalidArgument, "512")?;
    let numbered = cluster.client().group(cluster.group());
    refused(numbered.get_at("a", before).await, NoHistory, "numbered group")?;

    let plan = store.plan_rollback("", before).await?;
    promise!(store.apply(&plan).await.is_err_and(|error| error.code() == Some(Code::CrossPartition)));
    store.apply_in_batches(&plan, drop).await?;
    promise!(store.plan_rollback("", before).await?.is_empty() && store.get("t0.k00").await?.is_some());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_and_its_rollback_are_one_step_each_and_leave_registrations_alone() -> Result<()> {
    let cluster = Cluster::share("history-move", 1).await?;
    let store = create(&cluster, 0, 1, HOUR).await?;
    store.mkdir("old").await?;
    let keys = Vec::from_iter((1..WRITES_MAX).map(|number| format!("old.k{number}")));
    for keys in keys.chunks(1_000) {
        store.batch_put(keys.iter().map(|key| (key, "a value"))).await?;
    }
    let moving = CopyOptions::new("old", "new").moving(true);
    let outdated = store.plan_copy(&moving).await?;
    let before = put(&store, "old.k7", "late").await?;
    let conflict = store.apply(&outdated).await.err().context("an outdated plan was applied")?;
    promise!(
        conflict.code() == Some(Code::CasMismatch) && conflict.message().contains("old.k7"),
        "{conflict}"
    );
    promise!(store.get("new").await?.is_none());

    store.put_temp("old.worker", "up", LONG).await?;
    store.make_temp_dir("session", LONG).await?;
    let doomed = store.plan_copy(&CopyOptions::new("old.k7", "session.a.k7").moving(true)).await?;
    promise!(store.apply(&doomed).await.is_err_and(|error| error.code() == Some(Code::UnderTempDir)));
    let plan = store.plan_copy(&moving).await?;
    promise!(plan.left_alone() == ["old"]);
    let mut watch = store.watch_events("").keys_only().start();
    watch.begun().await?;
    let index = store.apply(&plan).await?;
    for _ in plan.changes() {
        let Change::Event(event) = watch.next().await? else { bail!("events are missing") };
        promise!(event.index == index, "{event:?}");
    }
    promise!(store.get("old").await?.is_some_and(|dir| dir.child_count == 1));

    store.apply(&store.plan_rollback("", Moment::Index(before)).await?).await?;
    promise!(store.get("new").await?.is_none() && store.get("old.worker").await?.is_some());
    promise!(store.get("old.k7").await?.is_some_and(|node| node.value == Some("late".into())));
    put(&store, "old.one-more", "v").await?;
    refused(store.apply(&store.plan_copy(&moving).await?).await, InvalidArgument, "at most 10000")?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_keyspace_drops_what_is_older_than_its_age() -> Result<()> {
    let cluster = Cluster::share("history-age", 1).await?;
    let store = create(&cluster, 0, 1, HistoryLimits { age_ms: 1_000, size_bytes: 0 }).await?;
    let index = put(&store, "a", "1").await?;
    wait_until("the change is trimmed", WAIT_TIMEOUT, async || {
        let page = store.history("a", HistoryOptions::default()).await?;
        ensure!(page.changes.is_empty() && page.horizon_index == index, "{page:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_hold_for_the_past_and_a_forgotten_value_stays_forgotten() -> Result<()> {
    let mut cluster =
        Cluster::start("history-rights", "it has rules", ClusterOptions::new(3, 1).with_rules()).await?;
    let store = create(&cluster, 0, 1, HOUR).await?;
    let name = store.keyspace_name().context("a keyspace")?.to_owned();
    let token = cluster.keys().token("shop")?;
    let allowed = rules("enforce", &[("token:shop", "shop", "read write")], &[&token]);
    cluster.set_rules(&format!("{allowed}keyspaces = ['{name}']\naudit = 'each'")).await?;
    let shop = client(&cluster, "shop").await?.keyspace(&name).with_reason("a \"mistake\"\x1b[2J");
    put(&store, "bank.key", "1").await?;
    let leaked = Moment::Index(put(&shop, "shop.password", "hunter2").await?);
    put(&shop, "shop.password", "changed").await?;

    let change = changes(&shop, "shop.password").await?.remove(0);
    promise!(change.author.is_some_and(|author| author.identity == "token:shop"));
    for key in ["", "bank.key"] {
        refused(shop.history(key, HistoryOptions::default()).await, Forbidden, "may not read")?;
        refused(shop.get_at(key, leaked).await, Forbidden, "may not read")?;
        refused(shop.list_at(key, leaked, ListOptions::default()).await, Forbidden, "may not read")?;
        refused(shop.plan_rollback(key, leaked).await, Forbidden, "may not read")?;
    }
    let theft = store.plan_copy(&CopyOptions::new("bank.key", "shop.key")).await?;
    refused(shop.apply(&theft).await, Forbidden, "bank.key")?;
    refused(shop.forget_history("shop.password", false).await, Forbidden, "operate")?;

    promise!(store.forget_history("shop", true).await? == 1);
    let shard = store.keyspace().await?.context("a keyspace")?.group_id(0);
    cluster.same_digest(shard, &[1, 2, 3]).await?;
    let listed = changes(&store, "shop.password").await?;
    let audit = String::from_iter(cluster.node_ids().into_iter().map(|node| cluster.node(node).log()));
    ensure!(
        audit.contains(r#""reason":"a \"mistake\"?[2J""#) && audit.contains("forget_recursive"),
        "{audit}"
    );
    cluster.kill_all()?;
    cluster.restart_all().await?;
    refused(store.get_at("shop.password", leaked).await, NoHistory, "\"shop.password\"")?;
    refused(store.plan_rollback("shop", leaked).await, NoHistory, "\"shop.password\"")?;
    promise!(listed.len() == 2 && changes(&store, "shop.password").await? == listed);
    // Compare only the replicas: the digest itself may have changed, because the journal records the time that a
    // restart lost.
    cluster.same_digest(shard, &[1, 2, 3]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_takes_plain_calls_with_their_authors() -> Result<()> {
    let cluster =
        Cluster::start("history-plain", "it has no TLS", plain_client::options().in_plaintext()).await?;
    let store = create(&cluster, 0, 1, HOUR).await?;
    let name = store.keyspace_name().context("a keyspace")?;
    let start = v1::Moment { at: Some(v1::moment::At::Index(put(&store, "a", "0").await?)) };
    for node in cluster.node_ids() {
        let mut kv = plain_client::kv(&cluster, node);
        let mut put = with("dtkv-keyspace", name, v1::PutRequest { group_id: 0, ..plain_client::put("a") });
        put.metadata_mut().insert("dtkv-reason", format!("caf%C3%A9 {node}").parse()?);
        put.metadata_mut().insert("dtkv-owner-name", "deploy".parse()?);
        kv.put(put).await?;
        let newest = v1::ListChangesRequest { key: "a".into(), limit: 1, ..Default::default() };
        let change =
            kv.list_changes(with("dtkv-keyspace", name, newest)).await?.into_inner().changes.remove(0);
        promise!(
            change.reason == format!("café {node}") && change.author.is_some_and(|it| it.name == "deploy")
        );

        let diff = v1::DiffRequest { to: Some(start), ..Default::default() };
        let edits = kv.diff(with("dtkv-keyspace", name, diff)).await?.into_inner().edits;
        let session =
            Some(v1::Session { client_id: vec![node as u8; 16].into(), sequence: 1, ..Default::default() });
        let rollback = v1::ApplyRequest { edits, session, ..Default::default() };
        let first = kv.apply(with("dtkv-keyspace", name, rollback.clone())).await?.into_inner();
        promise!(first.code() == Code::Success, "{first:?}");
        promise!(kv.apply(with("dtkv-keyspace", name, rollback.clone())).await?.into_inner() == first);
        promise!(store.get("a").await?.is_some_and(|node| node.value == Some("0".into())));

        let twice = v1::ApplyRequest { edits: [&rollback.edits[..]; 2].concat(), ..Default::default() };
        promise!(failure(kv.apply(with("dtkv-keyspace", name, twice)).await)?.field == "edits");
        let foreign = v1::ListAtRequest { key: "a".into(), continuation: "b".into(), ..Default::default() };
        promise!(failure(kv.list_at(with("dtkv-keyspace", name, foreign)).await)?.field == "continuation");
    }
    cluster.finish()
}
