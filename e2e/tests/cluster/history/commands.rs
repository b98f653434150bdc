//! The commands for the past, and those that write in one step.

use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::Cluster;
use serde_json::{Value, json};
use std::fs;

/// A shell in a new keyspace, which is created with these options.
pub(super) async fn person(name: &str, options: &str) -> Result<(Cluster, Shell)> {
    let cluster = Cluster::share(name, 1).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", format!("{name}-{}", rand::random::<u32>()));
    shell.set("DTKV_TIMEOUT", "30s");
    shell.set("TZ", "IST-5:30");
    shell.run(&format!("dtkv keyspace create $DTKV_KEYSPACE {options}")).await?;
    Ok((cluster, shell))
}

pub(super) async fn finish(cluster: Cluster, shell: Shell) -> Result<()> {
    shell.run("dtkv keyspace destroy $DTKV_KEYSPACE --yes").await?;
    cluster.finish()
}

/// Runs a command at a terminal. When the command asks its question, runs `meanwhile`, and then answers.
fn answering(command: &str, meanwhile: &str, answer: &str) -> String {
    format!(
        r#": >asked; code=0
        {{ timeout 60 sh -c 'until grep -q Continue asked; do sleep 0.05; done'; {meanwhile} >/dev/null; echo {answer}; }} |
            script -qefc "{command}" /dev/null >asked || code=$?
        cat asked; exit $code"#
    )
}

pub(super) async fn prints(shell: &Shell, script: &str, wanted: &str) -> Result<()> {
    let printed = shell.run(script).await?;
    promise!(printed.contains(wanted), "{script}: no {wanted:?} in\n{printed}");
    Ok(())
}

pub(super) async fn tree(shell: &Shell, arguments: &str) -> Result<Value> {
    shell.json(&format!("dtkv export {arguments}")).await
}

/// The time of the newest change, as a person copies it from the history.
pub(super) async fn last_time(shell: &Shell) -> Result<String> {
    let printed = shell.run("dtkv history -n 1").await?;
    Ok(format!("'{}'", printed.split("  ").next().context("no change")?))
}

fn field(listing: &Value, name: &str) -> Value {
    listing["changes"].as_array().into_iter().flatten().map(|change| change[name].clone()).collect()
}

#[tokio::test]
async fn every_write_has_its_reason_in_the_history() -> Result<()> {
    let (cluster, shell) = person("reasons", "--history 1d").await?;
    let writes = r#"dtkv mkdir a --reason mkdir
        DTKV_REASON=put dtkv put a.k 1 --owner alice
        dtkv cas a.k --expect 1 --set 2 --reason cas
        echo 'put a.k 3' | dtkv batch --reason batch
        echo 'then put a.k 4' | dtkv txn --reason txn
        echo k=5 | dtkv import - --under a --reason import
        dtkv lock l --reason lock -- dtkv put a.k 6
        printf 'put a.k 7\nput a.k 8 --reason line\n' | DTKV_REASON=shell dtkv shell
        dtkv rm a.k --reason $'rm\n\e[2J'"#;
    shell.run(writes).await?;
    let all = shell.json("dtkv history a -r").await?;
    let reasons =
        json!(["rm ?[2J", "line", "shell", "lock", "import", "txn", "batch", "cas", "put", "mkdir"]);
    promise!(field(&all, "reason") == reasons, "{all}");
    let first = &all["changes"][8];
    promise!(first["author"]["name"] == "alice" && first["action"] == "created", "{first}");
    prints(&shell, "dtkv history a.k", "reason: cas\n~ a.k = \"1\" -> \"2\"\n").await?;
    prints(&shell, "echo 'history a.k -k' | dtkv shell", "reason: cas\n~ a.k\n").await?;
    prints(&shell, "dtkv history a 2>&1", "add -r").await?;

    let page = shell.json("dtkv history -n 2").await?;
    let since = format!("--since {}", all["changes"][2]["index"]);
    for (options, wanted) in [
        ("--removed".to_owned(), json!(["rm ?[2J"])),
        (since, json!(["rm ?[2J", "line"])),
        (format!("-n 2 --continue {}", page["continue"]), json!(["shell", "lock"])),
    ] {
        let found = shell.json(&format!("dtkv history {options}")).await?;
        promise!(field(&found, "reason") == wanted, "{options}: {found}");
    }
    shell
        .fails("DTKV_REASON=$(seq 200) dtkv put a.k 9", 2, "DTKV_REASON has 691 bytes, and the limit is 512")
        .await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn the_author_is_the_login_name_unless_an_owner_is_named() -> Result<()> {
    let (cluster, shell) = person("login", "--history 1d").await?;
    let writes = "LOGNAME=carol dtkv put k 1; LOGNAME=carol dtkv put k 2 --owner token:deploy
        LOGNAME= USER=dave dtkv put k 3";
    shell.run(writes).await?;
    let all = shell.json("dtkv history k").await?;
    let names = [0, 1, 2].map(|nth| all["changes"][nth]["author"]["name"].as_str().unwrap_or_default());
    promise!(names == ["dave", "token:deploy", "carol"], "{all}");
    prints(&shell, "dtkv history k", "  \"token:deploy\" ").await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn a_large_write_is_folded_and_a_range_has_two_ends() -> Result<()> {
    let (cluster, shell) = person("folds", "--history 1d --partition-depth 1 --shards 2").await?;
    shell.run("dtkv put -p app.url 1 --reason first").await?;
    let first = last_time(&shell).await?;
    shell
        .run("seq 300 | sed 's/.*/k&=1/' | dtkv import - --under app.big --atomic --yes --reason large")
        .await?;
    shell.run("dtkv put app.url 2 --reason last").await?;

    let plain = shell.json("dtkv history -n 3").await?;
    promise!(field(&plain, "key") == json!(["app.url", "app.big", "app.big.k1"]), "JSON is folded: {plain}");
    let large = &plain["changes"][1]["index"];
    let row =
        format!("reason: large\n* 301 keys in app.big: 301 created, 0 changed, 0 removed; --index {large} ");
    for key in ["", "app -r"] {
        let folded = shell.run(&format!("dtkv history {key} -n 3")).await?;
        promise!(folded.contains(&row) && folded.contains("reason: first"), "{folded}");
        let listed = shell.run(&format!("dtkv history {key} --index {large} -n 999")).await?;
        promise!(listed.matches("\n+ app.big").count() == 301 && !listed.contains("app.url"), "{listed}");
    }
    prints(&shell, "dtkv history --unfold", "+ app.big.k1 = ").await?;
    prints(&shell, "dtkv history app.big.k7", "+ app.big.k7 = ").await?;

    for (options, wanted) in [
        (format!("--until {first}"), json!(["first", "first"])),
        (format!("app.url --until {large}"), json!(["first"])),
        (format!("app.big --since {first} --until {large}"), json!(["large"])),
        ("app.url --until now".to_owned(), json!(["last", "first"])),
        ("--until 1h".to_owned(), json!([])),
    ] {
        let found = shell.json(&format!("dtkv history {options}")).await?;
        promise!(field(&found, "reason") == wanted, "{options}: {found}");
    }
    shell.fails("dtkv history --since 1h --until 2h", 2, "swap them").await?;
    shell.fails(&format!("dtkv history --until {large}"), 2, "no common index").await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn the_past_is_read_compared_and_restored() -> Result<()> {
    let (cluster, shell) = person("past", "--history 1d").await?;
    shell.run("dtkv mkdir -p app.empty; dtkv put -p app.db.url one; dtkv put app.text $'a\\nb\\n'").await?;
    let then = last_time(&shell).await?;
    let old = tree(&shell, "app").await?;
    promise!(old["empty"] == json!({}) && then.ends_with("+05:30'"), "{old} {then}");
    let changes = "dtkv rm -r app.db app.empty; dtkv put app.text $'a\\nc\\n'; dtkv put -p app.new.k 1
        dtkv put -p app.live.me up --ttl 1h";
    shell.run(changes).await?;
    let new = tree(&shell, "app").await?;

    promise!(tree(&shell, &format!("app --at {then}")).await? == old, "the export of the past differs");
    let named = format!("dtkv: as of {}\none\n", then.trim_matches('\''));
    prints(&shell, &format!("dtkv get app.db.url --at {then} 2>&1"), &named).await?;
    let listed = shell.json(&format!("dtkv ls app --at {then}")).await?;
    promise!(listed["nodes"][0] == json!({"key": "app.db", "kind": "dir", "temp": false}), "{listed}");
    prints(&shell, &format!("dtkv diff app --from {then}"), "~ app.text\n      a\n    - b\n    + c\n")
        .await?;
    shell.fails(&format!("dtkv get app.new --at {then}"), 1, "no node had the key").await?;
    shell.fails("dtkv get app --at 2h", 1, "begins at").await?;
    shell.fails(&format!("dtkv rollback ap --to {then} --yes"), 1, "neither exists nor").await?;
    shell.fails(&format!("dtkv rollback '' --to {then} --yes"), 2, "write . for the root").await?;

    let rollback = format!("dtkv rollback app --to {then}");
    shell.fails(&rollback, 2, "add --yes").await?;
    prints(&shell, &format!("{rollback} --dry-run"), "= app.live is left alone").await?;
    shell.fails(&answering(&rollback, "true", "n"), 1, "+ app.db.url = \"one\"").await?;
    promise!(tree(&shell, "app").await? == new, "keys were written without approval");
    // The step alone would not notice this key.
    shell
        .fails(&answering(&rollback, "dtkv put app.late 1", "y"), 1, "changed since they were shown")
        .await?;
    shell.run("dtkv rm app.late").await?;
    let done = shell.run(&answering(&rollback, "true", "y")).await?;
    let mut wanted = old;
    wanted["live"] = json!({});
    promise!(tree(&shell, "app").await? == wanted, "{done}");
    prints(&shell, "dtkv history -n 1", &format!("reason: rollback to {}", then.trim_matches('\''))).await?;
    shell.run(&format!("{} --yes", done.split("To undo it: ").nth(1).context("no way back")?.trim())).await?;
    promise!(tree(&shell, "app").await? == new, "the rollback was not undone");
    finish(cluster, shell).await
}

#[tokio::test]
async fn a_step_or_a_split_that_is_too_much_for_the_history_warns_first() -> Result<()> {
    let (cluster, shell) = person(
        "small",
        "--history 1d --history-size 64KiB --unrecoverable-removes allow --partition-depth 1",
    )
    .await?;
    shell.run("dtkv put -p a.url 1").await?;
    let then = last_time(&shell).await?;
    shell.run("for n in $(seq 100); do echo put a.k$n $(printf '%01000d' 7); done | dtkv batch").await?;
    let done = shell.run(&format!("dtkv rollback a --to {then} --yes 2>&1")).await?;
    promise!(done.contains("warning: The history may not hold") && !done.contains("To undo it"), "{done}");
    prints(&shell, "dtkv history a.url", "+ a.url").await?;
    shell.fails("dtkv keyspace set $DTKV_KEYSPACE --shards 4", 2, "divide its history").await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn copies_moves_and_imports_take_one_step_without_a_history() -> Result<()> {
    let (cluster, shell) = person("steps", "").await?;
    shell.fails("dtkv history a", 1, "keeps no history; turn it on").await?;
    shell.run("dtkv put -p a.x secret; dtkv put -p b.y 2; dtkv put b.x 0").await?;
    shell.fails("dtkv cp a b --yes", 1, "--merge").await?;
    shell.fails("dtkv mv a a.inside --yes", 2, "overlap").await?;
    let merged = shell.run("dtkv cp a b --merge --yes; dtkv cp b deep.c --yes -o json").await?;
    promise!(!merged.contains("secret"), "{merged}");
    shell.run("echo 'mv a b --replace --yes' | dtkv shell").await?;
    let all = tree(&shell, "").await?;
    promise!(all == json!({"b": {"x": "secret"}, "deep": {"c": {"x": "secret", "y": "2"}}}), "{all}");

    fs::write(shell.path("new.json"), r#"{"x": "secret", "z": {"k": 3}}"#)?;
    let import = "dtkv import new.json --under deep.c --prune --atomic";
    // The file does not write this key, but relies on it.
    shell
        .fails(&answering(import, "dtkv put deep.c.x secret", "y"), 1, "changed since they were shown")
        .await?;
    let done = shell.json(&format!("{import} --yes")).await?;
    promise!([&done["created"], &done["same"], &done["removed"]] == [1, 1, 1], "{done}");
    let read = shell.json("dtkv get deep.c.x deep.c.z.k").await?;
    let indexes = [0, 1].map(|nth| &read[nth]["node"]["update_index"]);
    promise!(*indexes[0] != done["index"] && *indexes[1] == done["index"], "{read} {done}");
    let large = "seq 10001 | sed 's/.*/k&=1/' | dtkv import - --atomic --yes";
    shell.fails(large, 1, "at most 10000\nNothing was changed. Without --atomic").await?;
    finish(cluster, shell).await
}

#[tokio::test]
async fn changes_across_partitions_go_in_batches_only_when_asked() -> Result<()> {
    let (cluster, shell) = person("batches", "--history 1d --partition-depth 2 --shards 2").await?;
    shell.run("dtkv put -p t.a.k 1; dtkv mkdir -p t.b.empty").await?;
    let then = last_time(&shell).await?;
    let old = tree(&shell, "").await?;
    shell.fails("dtkv mv t.a t.c --yes", 1, "Add --in-batches").await?;
    shell.run("dtkv mv t.a t.c --yes --in-batches").await?;
    let moved = tree(&shell, "").await?;
    promise!(moved == json!({"t": {"b": {"empty": {}}, "c": {"k": "1"}}}), "{moved}");
    promise!(tree(&shell, &format!("--at {then}")).await? == old, "the export of the past differs");
    shell.fails("dtkv history t -r --since index:5", 2, "no common index").await?;

    for (flag, wanted) in
        [("--in-batches", &moved), ("", &json!({"t": {"a": {"k": "2"}, "b": {"empty": {}}}}))]
    {
        let done = shell.json(&format!("dtkv rollback . --to {then} --yes {flag}")).await?;
        promise!(tree(&shell, "").await? == old, "{done}");
        shell.run(&format!("{} --yes", done["undo"].as_str().context("no way back")?)).await?;
        promise!(tree(&shell, "").await? == *wanted, "{done} was not undone");
        // The next rollback concerns only one partition.
        shell.run(&format!("dtkv rollback . --to {then} --yes --in-batches; dtkv put t.a.k 2")).await?;
    }
    finish(cluster, shell).await
}

#[tokio::test]
async fn values_that_the_history_lacks_are_named() -> Result<()> {
    let (cluster, shell) = person("gaps", "--history 1d --history-size 64KiB --partition-depth 2").await?;
    shell.run("dtkv put -p forget.key hunter2").await?;
    let then = last_time(&shell).await?;
    shell.run("dtkv put forget.key other").await?;
    prints(&shell, "dtkv history -r -- forget", "hunter2").await?;
    shell.fails("dtkv history forget", 2, "dtkv history -- forget").await?;
    shell.fails("dtkv history forget forget.key", 2, "add --yes").await?;
    prints(&shell, "dtkv history forget forget.key --yes", "1 earlier value of forget.key erased").await?;
    prints(&shell, "dtkv history forget.key", "~ forget.key (forgotten) -> \"other\"").await?;
    shell.fails(&format!("dtkv rollback forget.key --to {then} --yes"), 1, "was erased").await?;

    shell.run("for n in $(seq 100); do echo put big.dir.k$n $(seq -s - 300); done | dtkv batch -p").await?;
    shell.run("dtkv keyspace set $DTKV_KEYSPACE --unrecoverable-removes allow").await?;
    for key in ["big.dir", "big"] {
        let asked = answering(&format!("dtkv rm -r {key}"), "true", "n");
        shell.fails(&asked, 1, &format!("The history cannot hold all of {key},")).await?;
    }
    let small = shell.run("dtkv rm -r forget 2>&1").await?;
    ensure!(!small.contains("history"), "{small}");
    prints(&shell, "dtkv rm -r big.dir 2>&1", "cannot be rolled back.\nbig.dir removed").await?;
    finish(cluster, shell).await
}
