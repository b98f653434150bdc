//! Import and export. The formats have their tests in `client/transfer`.

use super::curl::Curl;
use anyhow::{Context, Result};
use dtkv_client::admin::NewKeyspace;
use dtkv_credentials::Files;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

const RULES: &str = r#"
mode = "enforce"
allow = [
    { who = ["token:shop"], groups = [1], prefix = "shop.own", verbs = ["read", "write"] },
    { who = ["token:shop"], groups = [1], prefix = "shop.shared", verbs = ["read"] },
    { who = ["token:shop"], keyspaces = ["carts"], prefix = "cart", verbs = ["read", "write"] },
]
"#;

/// The path that applies the changes of a dry run.
async fn previewed(curl: &Curl, file: &str) -> Result<String> {
    let preview = curl.expect(file, "import/d?prune&dry_run", 200).await?.json;
    Ok(format!("import/d?prune&plan={}", preview["plan"].as_str().context("no plan")?))
}

#[tokio::test]
async fn an_import_prunes_only_what_its_dry_run_has_seen() -> Result<()> {
    let cluster = Cluster::share("http-import", 1).await?;
    let curl = Curl::new(&cluster, 1).await?;
    let file = r#"-d '{"log": "", "dir": {}}'"#;
    curl.steps(&[
        ("-d v", "keys/d.temporary?parents&ttl=1h", 201, ""),
        ("-d v", "keys/outside", 201, ""),
        (r#"-d '{"log": "on", "a.b.c": 1}'"#, "import/d", 200, r#""created":2"#),
        (r#"-d '{"log": "off"}'"#, "import/d?if_absent", 200, r#""kept":1"#),
        (r#"-d '{"log.root": 2}'"#, "import/d", 200, r#""moved":1"#),
        ("", "export/d?file_format=properties", 200, r"a.b.c=1\nlog=on\nlog.root=2\n"),
        ("-d 'a: 1\n---\nb: 2'", "import/d?file_format=yaml&document=2&dry_run", 200, "d.b"),
        (file, "import/d?prune", 400, "prune needs ?plan"),
        ("-d ''", "import/d?prune&dry_run", 400, "empty"),
    ])
    .await?;
    let outdated = previewed(&curl, file).await?;
    curl.steps(&[("-d 1", "keys/d.a.b.c", 200, ""), (file, &outdated, 412, "did_not_happen")]).await?;
    curl.expect(file, &previewed(&curl, file).await?, 200).await?;
    let left = curl.expect("", "keys/?recursive", 200).await?.text();
    promise!(left == "d\nd.dir\nd.log\t\nd.temporary\tv\noutside\tv\n", "{left}");
    Ok(())
}

#[tokio::test]
async fn they_keep_to_rights_and_limits() -> Result<()> {
    let cluster =
        Cluster::start("http-transfer", "the test sets rules", ClusterOptions::new(1, 1).with_rules())
            .await?;
    cluster.set_rules(&format!("{RULES}[tokens]\n{}", cluster.keys().token("shop")?)).await?;
    let carts = NewKeyspace::new("carts").partition_depth(2).shards(4).replicas(1);
    cluster.client().admin().keyspace_create(&carts).await?;
    let token = Files::read(&cluster.keys().path("shop"))?.token.context("no token")?;
    let curl = Curl::with_tls(&cluster, 1).await?.with(&format!("-H 'Authorization: Bearer {token}'"));
    let file = r#"-d '{"a": 1, "b": 2, "c": 3}'"#;
    curl.steps(&[
        (file, "import/shop.own", 200, r#""created":3"#),
        (
            "-d 'l: [a]\n---\nspring.profiles: eu\nl: [b]'",
            "import/shop.own.spring?profile=prod,eu",
            200,
            "overrides",
        ),
        ("", "export/shop.own.spring?file_format=yaml&lists", 200, r#"l:\n  - \"b\""#),
        (file, "import/shop.shared?dry_run", 200, r#""created":3"#),
        (file, "import/shop.shared", 403, "did_not_happen"),
        (file, "import/shop?dry_run", 403, ""),
        ("", "export/shop", 403, ""),
        ("", "export/shop.shared", 404, ""),
        (file, "/v1/keyspaces/carts/import/cart", 200, r#""created":3"#),
        ("", "/v1/keyspaces/carts/export/cart", 200, r#""keys":3"#),
        ("", "/v1/keyspaces/carts/export/", 403, ""),
        ("", "export/shop.own?file_format=toml", 400, "only be imported"),
        ("", &format!("export/shop.own?prefix={}", "x".repeat(256)), 400, "255 bytes"),
        ("--data-binary @<(seq -f k%g=v 50001)", "import/shop.own?file_format=env", 400, "50000 keys"),
        ("--data-binary @<(seq -f k%g=1 20000)", "import/shop.own?file_format=toml", 400, "TOML is limited"),
    ])
    .await?;
    for (numbers, limit) in [(0..3, "the file has more than"), (3..8, "the directory has more than")] {
        for number in numbers {
            cluster.client().group(1).put(format!("shop.own.large{number}"), vec![1; 1 << 20]).await?;
        }
        curl.steps(&[("", "export/shop.own", 413, limit)]).await?;
    }
    cluster.finish()
}
