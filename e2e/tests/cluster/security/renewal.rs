//! Certificates and CAs are replaced while the cluster works.

use anyhow::{Context, Result, ensure};
use dtkv_client::Change;
use dtkv_client::v1::TlsState;
use dtkv_credentials::Files;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::Role;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, Keys, RELOAD_MS, http_get};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::{Duration, SystemTime};

async fn state(cluster: &Cluster, id: u64) -> Result<TlsState> {
    cluster.admin(id).identity().await?.tls.context("no state")
}

/// Gives every node and the clients new files, and waits until the nodes use them.
async fn renew_all(cluster: &Cluster) -> Result<()> {
    cluster.keys().issue("operator", Role::Operator)?;
    for id in cluster.node_ids() {
        let files = Files::read(&cluster.keys().issue(&format!("n{id}"), Role::Node(id))?)?;
        let new = Certificate::all("", &files.certificate.context("a certificate")?)?.remove(0).fingerprint;
        wait_until("the new certificate", WAIT_TIMEOUT, async || {
            Ok(state(cluster, id).await?.certificate == new)
        })
        .await?;
    }
    Ok(())
}

/// `DTKV_RENEWAL_SECONDS=10` spreads the renewals over five minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_and_cas_are_replaced_under_load_without_a_failure_or_an_election() -> Result<()> {
    let seconds = std::env::var("DTKV_RENEWAL_SECONDS").ok().map(|text| text.parse()).transpose()?;
    let (pause, repeats) =
        seconds.map_or((Duration::from_millis(RELOAD_MS), 1), |s| (Duration::from_secs(s), 5));
    let options = ClusterOptions::new(3, 2).with_rules().with_long_elections();
    let mut cluster = Cluster::start("tls-renewal", "the test replaces its CA", options).await?;
    // Without sequence numbers, a write on a connection that is cut would fail.
    let load = WorkloadOptions { timeout: WAIT_TIMEOUT, ..WorkloadOptions::new(cluster.groups()) };
    let workload =
        Workload::start_with(|| cluster.builder().exactly_once(false), cluster.endpoints(), load).await?;
    let terms = async |cluster: &Cluster| {
        anyhow::Ok([cluster.status(1, 1).await?.term, cluster.status(1, 2).await?.term])
    };
    let terms_before = terms(&cluster).await?;
    let group = cluster.client().group(1);
    let mut events = group.watch_events("round").start();
    events.begun().await?;
    let mut round = async |cluster: &Cluster| {
        for _ in 0..repeats {
            renew_all(cluster).await?;
            let index = group.put("round", "done").await?.index;
            let event = tokio::time::timeout(WAIT_TIMEOUT, events.next()).await??;
            promise!(
                matches!(&event, Change::Event(event) if event.index == index),
                "{event:?} instead of {index}"
            );
            tokio::join!(workload.progress(200), tokio::time::sleep(pause)).0?;
        }
        anyhow::Ok(())
    };
    for _ in 0..2 {
        let next = Authority::create(cluster.cluster_id(), SystemTime::now(), DAY * 10)?;
        let pem = next.certificate().pem();
        cluster.keys_mut().trusted += &pem;
        round(&cluster).await?;
        cluster.keys_mut().authority = next;
        round(&cluster).await?;
        cluster.keys_mut().trusted = pem;
        round(&cluster).await?;
    }
    let loaded = state(&cluster, 1).await?;
    let newest = &cluster.keys().authority.certificate().fingerprint;
    ensure!(loaded.issuer == *newest && loaded.authorities.len() == 1, "{loaded:?}");

    // The node sees the newest certificate of the client, and old connections are closed.
    let marked = cluster.keys().files(Role::Operator, SystemTime::now() - DAY)?;
    cluster.keys().store("operator", &marked)?;
    wait_until("old connections to close", WAIT_TIMEOUT, async || {
        ensure!(cluster.admin(1).who_am_i().await?.not_after < loaded.not_after - DAY.as_secs() / 2);
        let open =
            async |port| cluster.metric(1, &format!("dtkv_connections{{port={port:?},tls=\"true\"}}")).await;
        ensure!(open("peer").await? <= 4.0 && open("client").await? <= 6.0);
        Ok(())
    })
    .await?;
    let verdict = workload.stop().await?;
    ensure!(verdict.failures().is_empty() && verdict.unknown() == 0, "{:?}", verdict.failures());
    ensure!(terms(&cluster).await? == terms_before, "there was an election");
    verdict.verify(cluster.client()).await?;
    println!("longest stall {} ms", verdict.longest_stall_ms());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_files_change_nothing_and_a_node_that_starts_with_them_waits() -> Result<()> {
    let mut cluster =
        Cluster::start("tls-files", "the test damages files", ClusterOptions::new(1, 1)).await?;
    let keys = cluster.keys();
    let now = SystemTime::now();
    let before = state(&cluster, 1).await?.certificate;
    let good = keys.files(Role::Node(1), now)?;
    let other = keys.files(Role::Node(2), now)?;
    let half = good.certificate.as_ref().map(|text| text[..200].to_owned());
    let foreign = Keys::create(keys.path("foreign"))?;
    for (files, words) in [
        (Files { key: other.key.clone(), ..good.clone() }, "is not the key"),
        (Files { certificate: half, ..good.clone() }, "incomplete"),
        (other, "but names [\"n2."),
        (foreign.files(Role::Node(1), now)?, &foreign.cluster_id),
        (keys.files(Role::Node(1), now - DAY * 6)?, "has expired"),
    ] {
        keys.store("n1", &files)?;
        let noticed = async || {
            Some(state(&cluster, 1).await?)
                .filter(|state| state.problem.contains(words))
                .context("not reported")
                .map(Some)
        };
        promise!(wait_until(words, WAIT_TIMEOUT, noticed).await?.certificate == before, "{words}");
        cluster.new_client().await?.group(1).put("key", words).await?;
    }
    cluster.node_mut(1).kill()?;
    cluster.restart(1).await?;
    let (status, text) = http_get(&cluster.node(1).http_address(), "/readyz").await?;
    ensure!(
        status == 503 && text.contains("waiting for a certificate") && text.contains("has expired"),
        "{text}"
    );
    cluster.keys().store("n1", &good)?;
    cluster.client().group(1).with_timeout(WAIT_TIMEOUT).put("key", "back").await?;
    cluster.finish()
}
