//! Restores of clusters, groups and keys.

use super::command::{Shell, fill, finish, value};
use crate::cluster::http::curl::Curl;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{self, Code};
use dtkv_client::{Change, EventWatch, Group, ListOptions, LockToken};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::Duration;
use tokio::time::timeout;

const HOUR: Duration = Duration::from_secs(3_600);

/// Replaces all nodes by empty ones at the same addresses.
pub async fn lose_everything(cluster: &mut Cluster) -> Result<()> {
    cluster.kill_all()?;
    cluster.node_ids().into_iter().try_for_each(|node| cluster.node(node).wipe())?;
    cluster.restart_all().await
}

/// Loses n3, and follows the advice of `finish-restore`.
async fn finish_without_node(cluster: &mut Cluster, options: &str) -> Result<serde_json::Value> {
    let shell = Shell::new(cluster)?;
    let line = format!("dtkv backup finish-restore {options}");
    cluster.node_mut(3).kill()?;
    shell.fails(&line, 3, "but n3 does not").await?;
    let line = format!("{line} --lost 3");
    let answer =
        wait_until("n3 to count as lost", WAIT_TIMEOUT, async || shell.json(&line).await.map(Some)).await?;
    promise!(shell.json("dtkv nodes").await?[2]["state"] == "tombstone", "n3 can come back");
    Ok(answer)
}

async fn next(watch: &mut EventWatch) -> Result<Change> {
    Ok(timeout(WAIT_TIMEOUT, watch.next()).await??)
}

/// Sends the same numbered write whenever it is called.
async fn numbered(cluster: &Cluster, sequence: u64, generation: u64) -> Result<(Code, u64)> {
    let session =
        Some(v1::Session { client_id: vec![7; 16].into(), sequence, generation, ..Default::default() });
    let request = v1::PutRequest {
        group_id: 2,
        key: "numbered".into(),
        value: "v".into(),
        session,
        ..Default::default()
    };
    let answer = cluster.kv(cluster.leader(2).await?).await?.put(request).await?.into_inner();
    Ok((answer.code(), answer.index))
}

const SERVICE: [u8; 16] = [0x44; 16];

/// `SERVICE` has a temporary node and a lock from the backup, and has named neither since.
async fn heartbeats_leave_out_what_is_inherited(cluster: &Cluster) -> Result<()> {
    let session = Some(v1::Session { client_id: SERVICE.to_vec().into(), ..Default::default() });
    // Two of the nodes forward the calls.
    for node in cluster.node_ids() {
        let path = format!("/v1/groups/2/owners/{}", "44".repeat(16));
        let answer = Curl::new(cluster, node).await?.expect("-X PATCH", &path, 200).await?;
        promise!(answer.json["count"] == 1, "HTTP has renewed {}", answer.json);
        let request = v1::KeepAliveRequest { group_id: 2, session: session.clone() };
        let mut request = tonic::Request::new(request);
        request.metadata_mut().insert("dtkv-forward", "on".parse()?);
        let count = cluster.kv(node).await?.keep_alive(request).await?.into_inner().count;
        promise!(count == 0, "a library of 0.24.0 would take {count} nodes for its lock");
    }
    Ok(())
}

/// Whether a write with this token is retried until its timeout, because the lock is inherited.
async fn waits_for_renewal(group: &Group, token: &LockToken) -> bool {
    let written = group.guarded(token).with_timeout(Duration::from_secs(2)).put("guarded", "v").await;
    written.is_err_and(|error| error.is_definite() && error.message().contains("[limit: inherited_lock]"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_clients_go_on_in_a_restored_cluster() -> Result<()> {
    let options = ClusterOptions::new(3, 2).in_plaintext().with("node.awaits_restore", true);
    let mut cluster = Cluster::start("restore", "the test destroys all nodes", options).await?;
    let shell = Shell::new(&cluster)?;
    let group = cluster.new_client().await?.group(2).with_timeout(WAIT_TIMEOUT);
    let workload =
        Workload::start(&cluster, WorkloadOptions { clients: 4, ..WorkloadOptions::new(vec![1]) }).await?;
    workload.progress(300).await?;
    let generation = cluster.status(1, 2).await?.generation;
    let first = numbered(&cluster, 1, generation).await?;
    let held = group.lock("held")?;
    let token = held.try_lock(HOUR, Duration::ZERO).await?.context("the lock is free")?;
    group.put("key", "kept").await?;
    let service = cluster.builder().client_id(SERVICE).connect(cluster.endpoints()).await?.group(2);
    service.put_temp("service", "up", HOUR).await?;
    let released = service.lock("released")?;
    let released_token = released.try_lock(HOUR, Duration::ZERO).await?.context("the lock is free")?;

    let repeat_guarded_put = async |cluster: &Cluster| {
        let path = format!("/v1/groups/2/keys/once?guard=released:{}", released_token.fencing_token());
        Curl::new(cluster, 1).await?.expect("-X PUT -d v -H 'Idempotency-Key: once'", &path, 201).await
    };
    repeat_guarded_put(&cluster).await?;

    // Pause the workload: writes after the backup will be lost, which would break its history for the checker.
    let pause = workload.pause().await;
    shell.run("dtkv backup create b").await?;
    released.unlock().await?;
    let (lost, lock) = (group.put("key", "lost").await?.index, group.lock("lost")?);
    let lost_token = lock.try_lock(HOUR, Duration::ZERO).await?.context("the lock is free")?;
    numbered(&cluster, 2, generation).await?;
    let mut events = group.watch_events("key").start();
    let mut state = group.watch("key");
    ensure!(events.begun().await? > 0 && state.next().await?.exists());
    lose_everything(&mut cluster).await?;
    drop(pause);
    let early = group.clone().with_timeout(Duration::from_secs(2)).get("key").await;
    promise!(
        early
            .as_ref()
            .is_err_and(|error| ![Reason::ClusterMismatch, Reason::GroupNotFound].contains(&error.reason())),
        "{early:?}"
    );
    shell.run("dtkv backup restore b/latest").await?;
    ensure!(shell.json("dtkv backup restore b/latest").await?["restored_earlier"] == 2);

    workload.progress(300).await?;
    workload.stop().await?.verify(cluster.client()).await?;
    promise!(value(&group, "key").await?.as_deref() == Some("kept"), "the answer is stale");
    let resync = next(&mut events).await?;
    promise!(
        matches!(&resync, Change::Resynced(now) if now.nodes[0].value == Some("kept".into())),
        "{resync:?}"
    );
    while timeout(WAIT_TIMEOUT, state.next()).await??.value() != Some(&"kept".into()) {}
    for inherited in [&released_token, &token] {
        promise!(waits_for_renewal(&group, inherited).await, "{inherited:?} guards a write");
    }
    repeat_guarded_put(&cluster).await?;
    let guarded = group.guarded(&token);
    let index = tokio::try_join!(guarded.put("key", "new"), held.update_lease(HOUR))?.0.index;
    promise!(
        index > lost && matches!(next(&mut events).await?, Change::Event(event) if event.index == index),
        "no event"
    );
    promise!(
        held.update_lease(HOUR).await? == token && lock.update_lease(HOUR).await.is_err(),
        "the wrong locks are held"
    );
    promise!(service.keep_alive().await?.count == 1, "a heartbeat keeps a released lock");
    heartbeats_leave_out_what_is_inherited(&cluster).await?;
    let other = cluster.new_client().await?.group(2);
    promise!(other.lock("held")?.try_lock(HOUR, Duration::ZERO).await?.is_none(), "a lock has two holders");
    let again = other.lock("lost")?.try_lock(HOUR, Duration::ZERO).await?.context("the lock is free")?;
    promise!(again.fencing_token() > lost_token.fencing_token(), "a token was given out again");
    promise!(numbered(&cluster, 1, 0).await? == first, "a write was applied twice");
    promise!(numbered(&cluster, 2, generation).await?.0 == Code::SessionExpired, "a lost write came back");

    // A second restore of the same backup gets higher indexes than the first, and restoring a copy does not affect
    // clients.
    lose_everything(&mut cluster).await?;
    shell.run("dtkv backup restore b/latest --copy").await?;
    promise!(
        cluster.new_client().await?.group(2).put("key", "v").await?.index > index,
        "an index was used again"
    );
    let refused = cluster.builder().cluster_id(cluster.cluster_id()).connect(cluster.endpoints()).await;
    promise!(
        refused.is_err_and(|error| error.reason() == Reason::ClusterMismatch),
        "a copy serves old clients"
    );

    // During a restore in parts, clients wait until the cluster has all groups, or a person gives up the rest.
    let old_client = cluster.builder().cluster_id(cluster.cluster_id());
    lose_everything(&mut cluster).await?;
    ensure!(shell.json("dtkv backup restore b/latest -g 1").await?["lacking"]["groups"][0] == 2);
    shell.fails("dtkv status", 1, "the clients of the old cluster wait").await?;
    shell.fails("dtkv backup create b", 3, "would not be whole").await?;
    shell.fails("dtkv backup finish-restore", 1, "--without-groups 2").await?;
    ensure!(shell.json("dtkv backup restore b/latest -g 2").await?["replaced"] == cluster.cluster_id());
    let second = shell.json("dtkv backup create b").await?["cluster_id"].clone();
    lose_everything(&mut cluster).await?;
    shell.run("dtkv backup restore b/latest -g 2").await?;
    ensure!(finish_without_node(&mut cluster, "--without-groups 1").await?["replaced"] == second);
    let group = old_client.connect(cluster.endpoints()).await?.group(2);
    promise!(
        value(&group, "key").await?.as_deref() == Some("kept"),
        "a client of the first cluster is not served"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_is_repeated_after_a_kill_at_every_step() -> Result<()> {
    let mut cluster =
        Cluster::start("restore-kill", "the test kills nodes", ClusterOptions::new(3, 1)).await?;
    let shell = Shell::new(&cluster)?;
    fill(&cluster.client().group(1), 10).await?;
    let digest = cluster.same_digest(1, &[1, 2, 3]).await?.digest;
    shell.run("dtkv backup create b").await?;
    let steps = [
        "writing the records of a new",
        "switching to a new generation",
        "restored the group",
        "receiving a snapshot",
    ];
    for (id, (step, kills_node)) in
        (2..).zip(steps.into_iter().flat_map(|step| [(step, true), (step, false)]))
    {
        let line = format!("exec dtkv backup restore b/latest -g 1 --as {id}");
        let mut restore = shell.start(&line)?;
        let is_step = |line: &str| line.contains(step) && line.contains(&format!("g{id}"));
        let reached = async {
            loop {
                match cluster.running().find(|node| cluster.node(*node).log().lines().any(is_step)) {
                    Some(node) => break node,
                    None => tokio::time::sleep(Duration::from_millis(1)).await,
                }
            }
        };
        let node = timeout(WAIT_TIMEOUT, reached).await.context(step)?;
        if kills_node {
            cluster.node_mut(node).kill()?;
            cluster.restart(node).await?;
        } else {
            restore.start_kill()?;
        }
        finish(restore).await?;
        wait_until("a second run", WAIT_TIMEOUT, async || shell.run(&line).await.map(Some)).await?;
        promise!(cluster.same_digest(id, &[1, 2, 3]).await?.digest == digest, "g{id} differs after {step}");
        ensure!(cluster.client().admin().group_status(id, true).await?.voters == [1, 2, 3]);
    }

    // No restore is unfinished.
    finish_without_node(&mut cluster, "").await?;

    // The certificates of the nodes still name the lost cluster.
    lose_everything(&mut cluster).await?;
    for mode in ["", "--copy", "-g 1"] {
        shell.fails(&format!("dtkv backup restore b/latest {mode}"), 1, "--cluster-id").await?;
    }
    promise!(shell.json("dtkv nodes").await?[0]["cluster_id"] == "", "a refused restore has changed a node");
    cluster.finish()
}

/// The keys of g1 in the fixture, with their indexes. They have TTLs, so the digest changes with the group clock.
const FIRST: [(&str, u64); 7] = [
    ("job", 6),
    ("job.000102030405060708090a0b0c0d0e0f", 6),
    ("user", 5),
    ("user.alice", 2),
    ("user.bob", 5),
    ("user.bytes", 4),
    ("user.empty", 3),
];
/// The digest that release 0.20.0 has printed for g2.
const SECOND: &str = "6deba4e58efda69f502175fade817630";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_format_1_are_restored_and_put_back_and_bad_ones_change_nothing() -> Result<()> {
    let mut cluster =
        Cluster::start("restore-fixture", "it needs an empty node", ClusterOptions::new(1, 0)).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_GROUP", "1");
    std::fs::write(shell.path("fixture"), include_bytes!("../../data/backup-1.tar.gz"))?;
    shell.run("tar -xzf fixture; cp -r plain cut; truncate -s -1 cut/*/*/g2/*; tr a c <key >wrong").await?;
    for (arguments, words) in [
        ("cut/latest", "is damaged"),
        ("encrypted/latest", "--key-file"),
        ("encrypted/latest --key-file wrong", "the key file has the key"),
        ("plain/latest --replicas 3", "needs 3 nodes"),
        ("plain/latest --group-count 1", "has 2 groups"),
        ("plain/latest -g 3", "has no g3"),
    ] {
        shell.fails(&format!("dtkv backup restore {arguments}"), 1, words).await?;
    }
    let look = |line: &str| format!("DTKV_ENDPOINTS=127.0.0.1:1 dtkv backup {line}");
    let keys = shell.run(&look("ls-keys encrypted/latest --key-file key")).await?;
    ensure!(keys.lines().eq(FIRST.map(|(key, _)| key)), "{keys}");
    let listed = shell.json(&look("ls-keys plain/latest --prefix user.bob")).await?;
    ensure!(listed[0]["temp"] == true && listed[1].is_null(), "{listed}");
    ensure!(shell.run(&look("get encrypted/latest --key-file key user.alice")).await? == "hello\n");
    ensure!(shell.json(&look("get plain/latest user.bytes")).await?["value"]["hex"] == "00ff");
    for (line, words) in [
        ("get plain/latest user.al", "has no key user.al"),
        ("get plain/latest user", "is a directory"),
        ("ls-keys plain/latest --prefix use", "has no key use"),
        ("ls-keys cut/latest -g 2", "is damaged"),
    ] {
        shell.fails(&look(line), 1, words).await?;
    }
    for (reserve, is_full) in [("1000000GiB", true), ("1MiB", false)] {
        cluster.node(1).set("node.disk_reserve_bytes", reserve)?;
        cluster.node_mut(1).kill()?;
        cluster.restart(1).await?;
        if is_full {
            shell.fails("dtkv backup restore plain/latest", 1, "of disk space").await?;
        }
    }
    promise!(
        shell.json("dtkv nodes").await?[0]["cluster_id"] == "",
        "a refused restore has changed the node"
    );

    shell.run("dtkv backup restore plain/latest; dtkv backup restore encrypted/latest --key-file key -g 1 --as 3").await?;
    for group in [1, 3].map(|id| cluster.client().group(id)) {
        let nodes = group.list("", ListOptions { recursive: true, ..ListOptions::default() }).await?.nodes;
        let found = nodes.iter().map(|node| (&node.key[..], node.update_index));
        promise!(found.eq(FIRST.map(|(key, index)| (key.as_bytes(), index))), "{nodes:?}");
        promise!(nodes[3].value == Some("hello".into()) && nodes[4].temp, "{nodes:?}");
        promise!(waits_for_renewal(&group, &LockToken::new("job", 6)).await, "the lock has lost its token");
    }
    promise!(cluster.same_digest(2, &[1]).await?.digest == SECOND, "g2 differs");
    shell.fails("dtkv backup restore encrypted/latest --key-file key", 1, "has another g1").await?;
    // The command must not create empty groups beside the restored ones.
    shell
        .run("dtkv cluster init --groups 2; dtkv put user.alice changed; dtkv rm user.bytes user.empty")
        .await?;

    let group = cluster.new_client().await?.group(1);
    let mut events = group.watch_events("user.bytes").start();
    events.begun().await?;
    let said = shell.run("dtkv backup put-back plain/latest --prefix user --overwrite --dry-run").await?;
    ensure!(said.starts_with("user.alice: would be replaced\nuser.bytes: would be created\n"), "{said}");
    let said = shell.run("dtkv backup put-back plain/latest --prefix .").await?;
    ensure!(
        said == "user.alice: exists\n1 value and 2 directories put back, 1 existing kept, 3 temporary left out\n",
        "{said}"
    );
    ensure!(
        matches!(next(&mut events).await?, Change::Event(event) if event.value.as_deref() == Some(b"\0\xff"))
    );
    promise!(value(&group, "user.alice").await?.as_deref() == Some("changed"), "a value was overwritten");
    let put_back = "dtkv backup put-back plain/latest --prefix";
    ensure!(
        shell.run(&format!("{put_back} user.alice --overwrite >&2; dtkv get user.alice")).await? == "hello\n"
    );
    let listed = shell
        .run(&format!("{put_back} user --to a.b --to-group 2 >&2; dtkv -g 2 ls a.b --keys-only"))
        .await?;
    ensure!(
        listed.contains("a.b.alice") && listed.contains("a.b.empty") && !listed.contains("bob"),
        "{listed}"
    );
    for mode in ["--dry-run", ""] {
        shell.fails(&format!("{put_back} user --to user.alice {mode}"), 1, "4 refused").await?;
    }
    shell.fails(&format!("{put_back} use"), 1, "has no key use").await?;
    cluster.finish()
}
