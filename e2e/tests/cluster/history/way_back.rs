//! A rollback works in a full keyspace and without some of its keys, and a dry run fails where the write would.

use super::commands::{finish, last_time, person, prints, tree};
use crate::cluster::backups::command::Shell;
use anyhow::{Result, ensure};
use dtkv_client::TxnOp;
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::failure::Reason;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::Cluster;
use futures::future::join_all;
use serde_json::json;

const FULL: &str = "and its quota is";
/// Leaves the keyspace above its quota, whatever else is removed.
const FILL: &str = "head -c 310000 /dev/zero >ballast; dtkv put -p ballast.k @ballast";

/// Writes the script `http METHOD PATH [OPTIONS]`, which fails with the body of a problem.
fn with_curl(cluster: &Cluster, shell: &mut Shell) -> Result<()> {
    let script = r#"method=$1 path=$2; shift 2; dir=$DTKV_CREDENTIALS
        no_proxy='*' curl -sS --fail-with-body -X $method --cacert $dir/ca.crt "$@" \
            "https://$ADDRESS/v1/keyspaces/$DTKV_KEYSPACE/$path" >body || { cat body >&2; exit 1; }
        cat body"#;
    std::fs::write(shell.path("http"), script)?;
    shell.set("ADDRESS", &cluster.endpoints()[0]);
    Ok(())
}

#[tokio::test]
async fn a_full_keyspace_takes_the_steps_that_do_not_grow_it() -> Result<()> {
    let (cluster, mut shell) = person("shrinking", "--history 2w --quota 300000").await?;
    with_curl(&cluster, &mut shell)?;
    shell.run("printf 'mode: good\nurl: db-1\n' >good.yaml; dtkv import good.yaml --under app").await?;
    let good = tree(&shell, "app").await?;
    for way_back in [
        "dtkv rollback app --before last --dry-run; dtkv rollback app --before last --yes",
        "dtkv import good.yaml --under app --prune --atomic --dry-run; dtkv import good.yaml --under app --prune --atomic -y",
        "to=$(($(dtkv history app -r -n 1 | grep -om 1 '[0-9]\\{16\\}') - 1))
         sh http POST \"rollback/app?to=$to&dry_run\"; sh http POST rollback/app?to=$to",
        "printf 'when exists app.junk\nthen rm -r app.junk\nthen put app.url db-1\nelse put app.failed 1\n' | dtkv txn",
    ] {
        shell.run("dtkv rm -f ballast.k").await?;
        shell.run("printf 'then rm app.url\nthen put -p app.junk.k %0900d\n' 7 | dtkv txn").await?;
        shell.run(&format!("{FILL}\n{way_back}")).await?;
        promise!(tree(&shell, "app").await? == good, "{way_back}");
    }
    shell.run("dtkv mv app.url app.uri --dry-run; dtkv mv app.url app.uri --yes").await?;
    prints(&shell, "dtkv history app.uri", r#"reason: move of "app.url" to "app.uri""#).await?;
    shell.run("printf 'put ballast.k %0900d\nput app.new 1\n' 7 >items").await?;

    for growing in [
        "dtkv cp app copy --dry-run",
        "dtkv cp app copy --yes",
        "dtkv mv app.uri deep.uri --dry-run",
        "dtkv mv app.uri deep.uri --yes",
        "echo k=1 | sh http POST 'import/app?file_format=env&dry_run' --data-binary @-",
        "printf 'then rm app.missing\nthen put app.new 1\n' | dtkv txn",
        "printf 'then rm app.uri\nthen rm app.uri\nthen put app.a 1\nthen put app.b 1\n' | dtkv txn",
        "printf 'when exists app.missing\nthen rm ballast.k\nelse put app.new 1\n' | dtkv txn",
        "printf 'when exists app\nthen put app.new 1\nelse rm ballast.k\n' | dtkv txn",
    ] {
        shell.fails(growing, 1, FULL).await?;
    }
    for address in cluster.endpoints() {
        shell.fails(&format!("ADDRESS={address} sh http POST 'copy/app?to=copy&dry_run'"), 1, FULL).await?;
    }
    shell.fails("dtkv put app.new 1", 1, "dtkv: keyspace shrinking").await?;
    shell.run("dtkv batch items; dtkv get app.new").await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn an_import_over_http_fits_into_the_quota_or_changes_nothing() -> Result<()> {
    let (cluster, mut shell) = person("beyond", "--quota 300000").await?;
    with_curl(&cluster, &mut shell)?;
    shell.run("seq -f 'k%g=v' 3000 >many; printf 'k=%0310000d' 7 >one").await?;
    let import = |file: &str, flag: &str| {
        format!("sh http POST 'import/app?file_format=env{flag}' --data-binary @{file}")
    };
    for flag in ["&dry_run", ""] {
        shell.fails(&import("many", flag), 1, "This import adds about").await?;
    }
    shell.fails("dtkv get app", 1, "NOT_FOUND").await?;
    shell.run(&format!("dtkv mkdir app; {}; {}", import("one", "&dry_run"), import("one", ""))).await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn batches_remove_first_if_they_have_no_headroom() -> Result<()> {
    let (cluster, mut shell) =
        person("headroom", "--history 1d --partition-depth 1 --shards 2 --quota 300000").await?;
    with_curl(&cluster, &mut shell)?;
    shell.run("dtkv put -p app.url db-1").await?;
    let then = last_time(&shell).await?;
    let good = tree(&shell, "").await?;
    // The ballast is too large for the history.
    let rollback = format!("dtkv rollback . --to {then} --in-batches --unrecoverable");
    let import = "echo app.url=db-1 | sh http POST \"import/?file_format=properties&prune&unrecoverable&$1\" --data-binary @-";
    for way_back in [
        format!("{rollback} --dry-run; {rollback} --yes"),
        format!("send() {{ {import}; }}; send plan=$(send dry_run | grep -o '\"plan\":\"[^\"]*' | cut -c9-)"),
    ] {
        prints(
            &shell,
            &format!("dtkv rm -r app; {FILL}\n{{ {way_back}; }} 2>&1"),
            "removes keys before it writes",
        )
        .await?;
        promise!(tree(&shell, "").await? == good, "{way_back}");
    }
    finish(cluster, shell).await
}

#[tokio::test]
async fn batches_wait_until_other_nodes_hear_of_a_shortened_value() -> Result<()> {
    let options = "--history 1d --partition-depth 1 --shards 6 --replicas 1 --quota 300000";
    let (cluster, shell) = person("shortened", options).await?;
    let each = |command: &str| format!("for top in b c d e f g; do {command}; done");
    shell.run(&format!("dtkv put -p a.k good; {}", each("dtkv put -p $top.k good"))).await?;
    let then = last_time(&shell).await?;
    let good = tree(&shell, "").await?;
    shell.run(&format!("{}; head -c 310000 /dev/zero | dtkv put a.k -", each("dtkv rm $top.k"))).await?;
    // Every leader knows that the keyspace is full.
    shell.run(&each("while dtkv put $top.probe 1; do dtkv rm $top.probe; done")).await?;
    shell.run(&format!("dtkv rollback . --to {then} --in-batches --yes")).await?;
    promise!(tree(&shell, "").await? == good, "the rollback is incomplete");
    finish(cluster, shell).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_in_flight_cannot_free_the_same_bytes_twice() -> Result<()> {
    let cluster = Cluster::share("credit", 1).await?;
    let name = cluster.keyspace_name();
    cluster.client().admin().keyspace_create(&NewKeyspace::new(&name).quota_bytes(10_000)).await?;
    let store = cluster.client().keyspace(&name);
    let value = vec![7; 20_000];
    store.put("k00", value.clone()).await?;
    let mut key = "k00".to_owned();
    for round in 1..9 {
        let names = Vec::from_iter((0..8).map(|number| format!("k{round}{number}")));
        let swap =
            |name| store.txn().then(TxnOp::remove(&key)).then(TxnOp::put(name, value.clone())).commit();
        let results = join_all(names.iter().map(swap)).await;
        let taken = Vec::from_iter(names.iter().zip(&results).filter(|(_, result)| result.is_ok()));
        promise!(taken.len() == 1, "{results:?}");
        key = taken[0].0.clone();
    }
    // These calls share a frame.
    let (grown, shortened) = tokio::join!(store.put("new", "v"), store.put(&key, vec![7; 19_000]));
    ensure!(grown.is_err_and(|error| error.reason() == Reason::QuotaExceeded));
    shortened?;
    cluster.client().admin().keyspace_destroy(&name).await?;
    cluster.finish()
}

#[tokio::test]
async fn a_rollback_and_an_export_leave_keys_out() -> Result<()> {
    let (cluster, mut shell) = person("except", "--history 1d").await?;
    with_curl(&cluster, &mut shell)?;
    shell
        .run("dtkv put -p app.db.password leaked; dtkv put app.db.url good; dtkv put -p app.z.k good")
        .await?;
    let then = last_time(&shell).await?;
    let index = shell.json("dtkv history -n 1").await?["changes"][0]["index"].clone();
    prints(&shell, &format!("dtkv rollback app --to {index} 2>&1"), &format!("use --before {index}")).await?;
    let later = format!("dtkv rollback app --before $(({index} + 1)) 2>&1 | grep -c note: || true");
    ensure!(shell.run(&format!("dtkv put other 1 >/dev/null; {later}")).await?.trim() == "0");
    let release =
        "dtkv put app.db.url bad; dtkv rm -r app.z; dtkv put -p app.new.stays 1; dtkv put app.new.goes 1";
    shell
        .run(&format!("{release}; dtkv put app.db.password new; dtkv history forget app.db.password -y"))
        .await?;

    let rollback = format!("dtkv rollback app --to {then} --yes");
    let export = format!("app --at {then}");
    let except = "--except app.db.password";
    shell.fails(&format!("dtkv get app.db.password --at {then}"), 1, "a later moment, or other keys").await?;
    shell.fails(&rollback, 1, &format!("add {except}")).await?;
    shell.fails(&format!("dtkv export {export}"), 1, &format!("add {except}")).await?;
    for command in [&rollback, &format!("dtkv export {export}")] {
        shell
            .fails(&format!("{command} {except} --except app.typo"), 1, "neither exists nor existed")
            .await?;
        shell.fails(&format!("{command} --except db.password"), 2, "give the full key").await?;
    }
    let others = json!({"db": {"url": "good"}, "z": {"k": "good"}});
    promise!(tree(&shell, &format!("{export} {except}")).await? == others, "the export differs");
    promise!(
        tree(&shell, "app --except app.db --except app.new.goes").await? == json!({"new": {"stays": "1"}})
    );
    let file = shell.run(&format!("sh http GET 'export/app?at={index}&except=app.db.password'")).await?;
    let file: serde_json::Value = serde_json::from_str(&file)?;
    promise!(
        serde_json::from_str::<serde_json::Value>(file["content"].as_str().unwrap_or_default())? == others
    );

    let call = |options: &str| format!("sh http POST 'rollback/app?to={index}{options}'");
    shell.fails(&call(""), 1, r#""missing":[{"key":"app.db.password"}]"#).await?;
    shell.fails(&call("&except=app.db&except=app.typo"), 1, "NOT_FOUND").await?;
    let wanted = json!({"db": {"password": "new", "url": "good"}, "new": {"stays": "1"}, "z": {"k": "good"}});
    for (command, printed) in [
        (
            format!("{rollback} {except} --except app.new.stays"),
            "= app.new is left alone, because of --except",
        ),
        (call("&except=app.db.password&except=app.new.stays"), r#""kept":0,"excepted":3"#),
    ] {
        prints(&shell, &command, printed).await?;
        promise!(tree(&shell, "app").await? == wanted, "{command}");
        shell.run(release).await?;
    }
    finish(cluster, shell).await
}

#[tokio::test]
async fn a_dry_run_fails_where_the_write_would() -> Result<()> {
    let (cluster, mut shell) = person("dry", "--history 1d").await?;
    with_curl(&cluster, &mut shell)?;
    shell.run("dtkv put -p a.b.k 1; dtkv put source 1; dtkv mkdir temp --ttl 1h").await?;
    let then = last_time(&shell).await?;
    shell.run("dtkv rm -r a; dtkv put a value").await?;
    for (command, cause) in [
        (format!("dtkv rollback a.b --to {then}"), "PARENT_NOT_DIR"),
        ("dtkv cp source a.x.y".to_owned(), "PARENT_NOT_DIR"),
        ("dtkv mv source temp.x".to_owned(), "UNDER_TEMP_DIR"),
        ("dtkv cp source copy --guard lock:7".to_owned(), "FENCED"),
        ("echo k=1 | dtkv import - --under temp.x --atomic".to_owned(), "tempor"),
    ] {
        for flag in ["--dry-run", "--yes"] {
            shell.fails(&format!("{command} {flag}"), 1, cause).await?;
        }
    }
    for (target, cause) in
        [("a.x", "PARENT_NOT_DIR"), ("temp.x", "UNDER_TEMP_DIR"), ("copy&guard=lock:7", "FENCED")]
    {
        shell.fails(&format!("sh http POST 'copy/source?dry_run&to={target}'"), 1, cause).await?;
    }
    shell.fails("dtkv get a --at 2h", 1, "+05:30 (index").await?;
    shell.fails("dtkv put a --timeout 5s", 2, "Usage: dtkv put [OPTIONS] <KEY> <VALUE>").await?;
    finish(cluster, shell).await
}
