//! Keep-alives, renewals, and the identity behind an owner.

use super::curl::{Curl, JSON};
use anyhow::{Result, ensure};
use dtkv_client::ListOptions;
use dtkv_e2e::cluster::Cluster;
use serde_json::json;
use std::time::Duration;

#[tokio::test]
async fn a_heartbeat_reports_a_loss_and_a_renewal_keeps_the_hold() -> Result<()> {
    let cluster = Cluster::share("http-heartbeat", 1).await?;
    let curl = Curl::new(&cluster, cluster.follower(cluster.group()).await?).await?;
    curl.expect("-X POST", "locks/l?owner=a&hold=10m", 200).await?;
    for (renewal, minutes) in [("", 10), ("&hold=1h", 60), ("", 60), ("&hold=2m", 2), ("", 10)] {
        curl.steps(&[
            ("-X PATCH", &format!("locks/l?owner=a{renewal}"), 200, ""),
            ("-X PATCH", "owners/a", 200, ""),
        ])
        .await?;
        let left = curl.expect("", "locks/l", 200).await?.json["holder"]["ttl_remaining_ms"].as_u64();
        ensure!(left.map(|ms| ms.div_ceil(60_000)) == Some(minutes), "{renewal}: {left:?}");
    }
    curl.steps(&[
        ("-X PATCH", "locks/l?owner=b", 409, "LOCK_BY_OTHER"),
        ("-X DELETE", "owners/a", 200, ""),
        ("-X PATCH", "owners/a", 404, "create them again"),
    ])
    .await?;
    let same_owner = cluster.builder().owner("a").connect(cluster.endpoints()).await?;
    ensure!(same_owner.group(cluster.group()).keep_alive().await?.count == 0);
    Ok(())
}

#[tokio::test]
async fn all_clients_share_names_and_see_each_others_labels() -> Result<()> {
    let cluster = Cluster::share("http-labels", 1).await?;
    let curl = Curl::new(&cluster, cluster.follower(cluster.group()).await?).await?;
    cluster.wait_for_labels().await?;
    curl.expect("-X PUT", "keys/svc?dir", 201).await?;
    let group = cluster.builder().owner("张三").connect(cluster.endpoints()).await?.group(cluster.group());
    group.put_temp("svc.a", "v", Duration::from_secs(600)).await?;
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
    let label = &curl.expect(JSON, "keys/svc.a", 200).await?.json["owner_label"];
    ensure!(*label == json!({"name": "张三", "host": host.trim()}), "{label}");
    curl.steps(&[
        ("-X PATCH", "owners/%E5%BC%A0%E4%B8%89", 200, r#""count":1"#),
        ("-d v", "keys/svc.b", 201, ""),
        ("-d v", "keys/svc.c?ttl=1h&owner=web-1", 201, ""),
        ("-X POST -H 'X-Forwarded-For: gate, other'", "locks/l?owner=backup", 200, ""),
        ("", "locks/l", 200, r#""owner_label":{"name":"backup","host":"gate"}"#),
        ("-X DELETE", "keys/svc?recursive", 409, "this node or one below it"),
    ])
    .await?;
    let labels = group.owner_labels(&group.list("svc", ListOptions::default()).await?.nodes).await?;
    let names = Vec::from_iter(labels.iter().map(|label| Some(label.as_ref()?.name.as_str())));
    ensure!(names == [Some("张三"), None, Some("web-1")], "{labels:?}");
    for (line, part) in [
        ("get --meta svc.c", r#""web-1" on "127.0.0.1""#),
        ("ls l -o json", r#""backup""#),
        ("put svc.d v --ttl 1d --owner web-1", "created"),
        ("owned -l web-1", &format!(r#""web-1" on {:?}"#, host.trim())),
        ("drop-owner web-1", "2 nodes removed"),
    ] {
        let output =
            cluster.dtkv(&Vec::from_iter(format!("-g {} {line}", cluster.group()).split(' '))).await?;
        ensure!(output.stdout.contains(part), "{line}: {output:?}");
    }
    Ok(())
}
