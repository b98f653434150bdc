//! Removals that the history cannot hold are refused, unless the caller or the keyspace allows them.

use super::commands::{finish, last_time, person, prints, tree};
use crate::cluster::http::curl::Curl;
use anyhow::{Context, Result};
use dtkv_e2e::checker::promise;

const SMALL: &str = "--history 1d --history-size 64KiB --partition-depth 2";
/// The history holds each of the partitions `t.1` to `t.3`, but neither all together, nor `big.dir`.
const FILL: &str = r#"value=$(printf '%012000d' 7)
    for n in 1 2 3; do echo "put t.$n.k $value"; echo "put big.dir.k$n $value"; done | dtkv batch -p"#;

#[tokio::test]
async fn commands_remove_nothing_that_the_history_cannot_hold() -> Result<()> {
    let (cluster, shell) = person("unrecoverable", SMALL).await?;
    shell.run("dtkv put -p big.small.k 1").await?;
    let empty = last_time(&shell).await?;
    shell.run(FILL).await?;
    let all = tree(&shell, "").await?;
    let rollback = format!("dtkv rollback big.dir --to {empty} --yes");
    let commands = [
        "dtkv rm -r big.dir --yes",
        "dtkv rm -r t --yes",
        "dtkv rm -r big.small big.dir",
        "echo 'then rm -r big.dir' | dtkv txn",
        "echo k=1 | dtkv import - --under big.dir --prune --yes",
        "echo k=1 | dtkv import - --under big.dir --prune --atomic --yes",
        "dtkv cp big.small big.dir --replace --yes",
        &rollback,
        "dtkv rm -r t.1 t.2 t.3",
    ];
    for command in commands {
        shell.fails(command, 1, "add --unrecoverable").await?;
        promise!(tree(&shell, "").await? == all, "{command} has removed keys");
    }
    shell.run("dtkv rm -r t.1.k t.1 t.2").await?;
    shell.run("dtkv mv big.dir big.moved --in-batches --yes; dtkv rm -r big.moved --unrecoverable").await?;
    for command in [commands[1], commands[4], commands[6]] {
        shell.run(&format!("{FILL}; {command} --unrecoverable")).await?;
    }
    shell.run(&format!("{FILL}; echo 'then rm -r big.dir --unrecoverable' | dtkv txn")).await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn http_removes_nothing_that_the_history_cannot_hold() -> Result<()> {
    let (cluster, shell) = person("unrecoverable-http", SMALL).await?;
    shell.run(&format!("dtkv put -p big.small.k 1; {FILL}")).await?;
    let all = tree(&shell, "").await?;
    let name = shell.run("printf $DTKV_KEYSPACE").await?;
    let curl = Curl::with_tls(&cluster, 1).await?.within(&name);
    let file = "--data-binary k=1";
    let import = "import/big.dir?file_format=env&prune";
    let preview = curl.expect(file, &format!("{import}&dry_run"), 200).await?.json;
    promise!(preview["unrecoverable"] == true, "{preview}");
    let import = format!("{import}&plan={}", preview["plan"].as_str().context("no plan")?);
    let txn =
        |more| format!(r#"-d '{{"then": [{{"op": "remove", "key": "big.dir", "recursive": true{more}}}]}}'"#);
    let calls = [
        (file, &import[..]),
        ("-X POST", "copy/big.small?to=big.dir&existing=replace"),
        ("-X DELETE", "keys/big.dir?recursive"),
        ("-X DELETE", "keys/t?recursive"),
    ];
    for (options, path) in calls.into_iter().chain([(&txn("")[..], "txn")]) {
        curl.steps(&[(options, path, 409, "add ?unrecoverable")]).await?;
        promise!(tree(&shell, "").await? == all, "{path} has removed keys");
    }
    for (options, path) in calls {
        curl.expect(options, &format!("{path}&unrecoverable"), 200).await?;
        shell.run(FILL).await?;
    }
    curl.expect(&txn(r#", "unrecoverable": true"#), "txn", 200).await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn the_setting_outlives_other_changes_and_a_restore_but_not_its_history() -> Result<()> {
    let (cluster, shell) = person("unrecoverable-setting", SMALL).await?;
    let set = "dtkv keyspace set $DTKV_KEYSPACE";
    let restore =
        "rm -rf b; dtkv backup create b -K $DTKV_KEYSPACE; dtkv keyspace destroy $DTKV_KEYSPACE --yes
        dtkv backup restore b/*/* --keyspaces $DTKV_KEYSPACE";
    let changes = [
        (restore.to_owned(), "refused"),
        (format!("{set} --unrecoverable-removes allow; {set} --history 2d"), "allowed"),
        (restore.to_owned(), "allowed"),
        (format!("{set} --history off --yes; {set} --history 1d --history-size 64KiB"), "refused"),
    ];
    for (change, state) in changes {
        shell.run(&format!("{change}; {FILL}")).await?;
        prints(&shell, "dtkv keyspace show", &format!("unrecoverable removes are {state}")).await?;
        let is_removed = shell.run("echo 'then rm -r big.dir' | dtkv txn").await.is_ok();
        promise!(is_removed == (state == "allowed"), "after {change}");
    }
    shell
        .fails(&format!("{set} --history off --unrecoverable-removes allow --yes"), 1, "keeps no history")
        .await?;
    finish(cluster, shell).await
}
