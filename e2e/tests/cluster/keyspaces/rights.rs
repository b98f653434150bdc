//! Rules and the audit in keyspaces.

use crate::cluster::http::curl::Curl;
use crate::cluster::plain_client;
use crate::cluster::security::callers::{bearer, client, refused, rules};
use anyhow::{Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::failure::Reason::{Forbidden, GroupNotFound};
use dtkv_e2e::checker::wait::WAIT_TIMEOUT;
use dtkv_e2e::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_way_leads_into_a_keyspace_without_a_rule_that_names_it() -> Result<()> {
    let mut cluster =
        Cluster::start("keyspace-rights", "it has rules", plain_client::options().with_rules()).await?;
    let tokens = [cluster.keys().token("old")?, cluster.keys().token("shop")?];
    let allow = [("token:old", "", "read write"), ("token:shop", "cart", "read write")];
    let text = rules("enforce", &allow, &[&tokens[0], &tokens[1]]) + "keyspaces = ['shop']\naudit = 'each'";
    cluster.set_rules(&text).await?;
    // A node that has not heard of the catalog cannot know that the caller lacks the right.
    let early = client(&cluster, "shop").await?.admin().node(1).tree_digest(CATALOG_GROUP + 1_000).await;
    refused(early, GroupNotFound, "knows no keyspace")?;
    let admin = cluster.client().admin();
    let (map, _) = admin.keyspace_create(&NewKeyspace::new("shop").partition_depth(2).shards(2)).await?;
    admin.keyspace_create(&NewKeyspace::new("bank")).await?;
    let shard = format!("/v1/groups/{}/keys/cart", map.group_id(0));
    let catalog = format!("/v1/groups/{CATALOG_GROUP}/keys/a");
    let curl = async |node, name| {
        anyhow::Ok(
            Curl::with_tls(&cluster, node)
                .await?
                .with(&format!("-H 'Authorization: {}'", bearer(&cluster, name)?)),
        )
    };
    let mixed = r#"-d '{"items": [{"key": "cart.alice", "value": "v"}, {"key": "a.b", "value": "v"}]}'"#;
    for node in cluster.node_ids() {
        let as_old = [
            ("", "keys/", 200, ""),
            ("", "/v1/keyspaces/shop/keys/cart.bob", 403, "keyspace shop"),
            ("", "/v1/keyspaces/absent/keys/a", 403, ""),
            ("", &shard, 403, "keyspace shop"),
            ("", &format!("{shard}?watch"), 403, ""),
            ("-d v", &catalog, 403, "operate"),
            ("", "/v1/keyspaces", 200, "[]"),
        ];
        curl(node, "old").await?.steps(&as_old).await?;
        let as_shop = [
            ("-d v", &*format!("/v1/keyspaces/shop/keys/cart.n{node}"), 201, ""),
            ("", "/v1/keyspaces/shop/keys/cart", 200, "cart.n1"),
            ("", "/v1/keyspaces/shop/keys/", 403, ""),
            ("", "/v1/keyspaces/shop/keys/?watch", 403, ""),
            (mixed, "/v1/keyspaces/shop/batch/put", 403, "did_not_happen"),
            ("", "/v1/keyspaces/shop/keys/cart.alice", 404, ""),
            ("", "/v1/keyspaces/bank/keys/cart", 403, ""),
            ("", "keys/cart", 403, ""),
        ];
        curl(node, "shop").await?.steps(&as_shop).await?;
    }
    let old = client(&cluster, "old").await?;
    let leader = cluster.leader(map.group_id(0)).await?;
    refused(old.keyspace("shop").get("cart.bob").await, Forbidden, "keyspace shop")?;
    refused(old.group(map.group_id(0)).get("cart.bob").await, Forbidden, "keyspace shop")?;
    refused(old.group(CATALOG_GROUP).put("a", "v").await, Forbidden, "operate")?;
    refused(old.admin().node(leader).tree_digest(map.group_id(0)).await, Forbidden, "keyspace shop")?;

    let mut watch = curl(1, "shop").await?.start("", "/v1/keyspaces/shop/keys/cart?watch")?;
    watch.line().await?;
    cluster.set_rules(&text.replace("['shop']", "['bank']")).await?;
    ensure!(watch.event().await?["code"] == "FORBIDDEN");
    cluster.set_rules("mode = 'off'").await?;
    refused(old.group(CATALOG_GROUP).put("a", "v").await, Forbidden, "operate")?;
    cluster.client().group(CATALOG_GROUP).put("without-rules", "v").await?;

    for node in cluster.node_ids() {
        cluster.node_mut(node).terminate(WAIT_TIMEOUT).await?;
    }
    ensure!(cluster.node_ids().into_iter().any(|node| cluster.node(node).log().contains("without-rules")));
    let log = cluster.node(1).log();
    ensure!(
        log.lines().any(|line| line.contains(r#""keyspace":"shop""#) && line.contains("cart.n1")),
        "{log}"
    );
    cluster.finish()
}
