//! `dtkv render` and `dtkv run` on a real store: log entries, shards, rules, and keyspaces that are created again.

use crate::cluster::backups::command::Shell;
use crate::cluster::security::callers::rules;
use anyhow::{Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Group, PutOptions};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;

const PAGE: &str = include_str!("../../../../client/docs/run-and-render.md");

/// The content of a file of the shell; empty if there is none.
pub fn read(shell: &Shell, name: &str) -> String {
    fs::read_to_string(shell.path(name)).unwrap_or_default()
}

pub async fn wait_for(shell: &Shell, name: &str, text: &str) -> Result<()> {
    wait_until(&format!("{text:?} in {name}"), WAIT_TIMEOUT, async || {
        let found = read(shell, name);
        Ok(if found.contains(text) { Ok(()) } else { Err((found, read(shell, "log"))) })
    })
    .await
}

/// Writes the same number to all keys in one entry, again and again.
async fn count_up(group: &Group, keys: &[String]) -> Result<Infallible> {
    let options = PutOptions { create_parents: true, ..PutOptions::default() };
    let mut number = 0_u64;
    loop {
        number += 1;
        group.batch_put_with(keys.iter().map(|key| (key, number.to_string())), options).await?;
    }
}

#[tokio::test]
async fn changes_that_never_stop_are_rendered_and_never_by_half() -> Result<()> {
    let cluster = Cluster::share("render-whole", 1).await?;
    let name = format!("render-{}", std::process::id());
    let admin = cluster.client().admin();
    admin.keyspace_create(&NewKeyspace::new(&name).partition_depth(2).shards(3)).await?;
    let group = cluster.client().keyspace(&name).with_timeout(WAIT_TIMEOUT);
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", &name);
    let keys_of = |partition: &str| ["a.x", "a.y.z", "b.x", "c"].map(|rest| format!("{partition}.{rest}"));
    let one = keys_of("app.one");
    let other = keys_of("wide.other");
    // The first line takes several calls in one partition; the second one is listed above the partitions.
    let template = "{{ tree('app.one.a').y.z }} {{ get('app.one.c') }} {{ ls('app.one.b')[0].value }} \
                    {{ get('app.one.a.x') }}\n{{ tree('wide').other.a.x }} {{ get('wide.other.c') }}";
    fs::write(shell.path("t"), template)?;
    let line = "exec dtkv render t out --follow --max-delay 10ms --reload 'cat {} >>all' >log 2>&1";
    let render = shell.start(line)?;
    let rendered =
        wait_until("30 reloads", WAIT_TIMEOUT, async || Ok(read(&shell, "all").lines().count() >= 60));
    tokio::select! {
        result = rendered => result?,
        Err(error) = count_up(&group, &one) => return Err(error),
        Err(error) = count_up(&group, &other) => return Err(error),
    }
    drop(render);
    for line in read(&shell, "all").lines() {
        promise!(BTreeSet::from_iter(line.split(' ')).len() == 1, "half of an entry was rendered: {line}");
    }
    admin.keyspace_destroy(&name).await?;
    cluster.finish()
}

#[tokio::test]
async fn file_and_variables_follow_again_after_a_refusal_and_a_new_keyspace() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with_rules();
    let cluster = Cluster::start("following", "it has rules", options).await?;
    let token = cluster.keys().token("shop")?;
    let allow = |prefix: &str| {
        rules("enforce", &[("token:shop", prefix, "read")], &[&token]) + "keyspaces = ['shop']"
    };
    cluster.set_rules(&allow("app")).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", "shop");
    shell.set("DTKV_TIMEOUT", "30s");
    shell.set("SHOP", cluster.keys().path("shop"));
    shell.run("dtkv keyspace create shop; dtkv put -p app.env.a one").await?;
    fs::write(shell.path("t"), "{{ get('app.env.a', 'default') }}")?;
    let _render = shell
        .start("exec dtkv --credentials $SHOP render t out --follow --reload 'cat {} >>all' >log 2>&1")?;
    let _run = shell.start(
        "exec dtkv --credentials $SHOP run --env app.env -- sh -c 'echo $A >>starts; exec sleep 1000' 2>run-log",
    )?;
    let both_have = async |values: &str| {
        wait_for(&shell, "all", values).await?;
        wait_for(&shell, "starts", values).await
    };
    let both_log = async |cause: &str| {
        wait_for(&shell, "log", cause).await?;
        wait_for(&shell, "run-log", cause).await
    };
    both_have("one\n").await?;

    cluster.set_rules(&allow("other")).await?;
    both_log("may not read").await?;
    shell.run("dtkv put app.env.a two").await?;
    cluster.set_rules(&allow("app")).await?;
    both_have("one\ntwo\n").await?;

    // With its default, the template would rightly follow the new keyspace while that is empty.
    fs::write(shell.path("t"), "{{ get('app.env.a') }}")?;
    cluster.client().admin().keyspace_destroy("shop").await?;
    shell.run("dtkv keyspace create shop --partition-depth 3 --shards 2").await?;
    both_log("does not exist; create it").await?;
    shell.run("dtkv put -p app.env.a three").await?;
    both_have("one\ntwo\nthree\n").await?;
    shell.run("dtkv put app.env.a four").await?;
    both_have("one\ntwo\nthree\nfour\n").await?;
    cluster.finish()
}

#[tokio::test]
async fn lock_among_the_settings_is_no_setting() -> Result<()> {
    let cluster = Cluster::share("render-lock", 1).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_GROUP", cluster.group().to_string());
    fs::write(shell.path("t"), "{{ tree('app') | tojson }}")?;
    let script = "dtkv put -p app.a 1 >/dev/null
                  dtkv lock app.lock -- sh -ec 'dtkv render t; dtkv run --env app --prefix X_ -- env | grep ^X_'";
    let printed = shell.run(script).await?;
    ensure!(printed == "{\"a\": \"1\"}\nX_A=1\n", "{printed}");
    cluster.finish()
}

#[tokio::test]
async fn a_template_reads_an_earlier_moment() -> Result<()> {
    let cluster = Cluster::share("render-at", 1).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", format!("render-at-{}", std::process::id()));
    fs::write(shell.path("t"), "{{ tree('.') | tojson }} {{ get('app.eu.db.url') }} {{ exists('app.us') }}")?;
    let script = "dtkv keyspace create $DTKV_KEYSPACE --partition-depth 2 --history 1d >/dev/null
                  dtkv put -p app.eu.db.url old >/dev/null
                  sleep 0.1; then=$(date +@%s.%3N); sleep 0.1
                  dtkv put -p app.eu.db.url new >/dev/null
                  dtkv put -p app.us.db.url new >/dev/null
                  dtkv render t --at $then 2>/dev/null";
    let printed = shell.run(script).await?;
    ensure!(printed == "{\"app\": {\"eu\": {\"db\": {\"url\": \"old\"}}}} old false\n", "{printed}");
    cluster.finish()
}

/// Each command leaves an orphan process, and waits until that has been reaped.
const AS_PROCESS_1: &str = r#"
alone="unshare --map-root-user --pid --fork --mount-proc --kill-child"
orphan='id=$(sleep 0.1 >/dev/null & echo $!); while test -e /proc/$id; do sleep 0.02; done'
dtkv put a 1
echo "{{ get('a') }}" >t
$alone dtkv render t out --follow --reload "$orphan; kill 1"
code=0
$alone dtkv run --key A=a -- sh -c "trap 'exit 7' TERM; $orphan; kill 1; while :; do sleep 0.02; done" || code=$?
test $code = 7
"#;

#[tokio::test]
async fn process_1_collects_orphans_and_takes_signals() -> Result<()> {
    host::needs("a namespace for processes");
    let cluster = Cluster::share("process-1", 1).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_GROUP", cluster.group().to_string());
    shell.run(AS_PROCESS_1).await?;
    cluster.finish()
}

#[tokio::test]
async fn the_page_about_run_and_render_prints_what_it_says() -> Result<()> {
    let cluster = Cluster::share("render-page", 1).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_GROUP", cluster.group().to_string());
    let blocks = PAGE.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks.flat_map(str::lines).filter(|line| !line.starts_with("$ export"));
    let (commands, shown): (Vec<&str>, Vec<&str>) = lines.partition(|line| line.starts_with("$ "));
    let printed = shell.run(&Vec::from_iter(commands.iter().map(|line| &line[2..])).join("\n")).await?;
    ensure!(!shown.is_empty() && printed.lines().eq(shown), "the page prints {printed}");
    cluster.finish()
}
