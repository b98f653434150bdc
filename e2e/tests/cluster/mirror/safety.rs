//! A mirror never wipes a target by surprise, and a planned move loses nothing.

use super::sites::{Mirror, assert_equal, create, shell, tree, wait_equal, with_parents};
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Error, Group, RemoveOptions};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use rustix::process::Signal;
use std::cell::Cell;

const PAGE: &str = include_str!("../../../../node/docs/mirror.md");
const REPLACED: &str = "the source was created again or restored";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_keys_and_another_source_need_the_flag() -> Result<()> {
    let cluster = Cluster::start("mirror-wipe", "it restores a keyspace", ClusterOptions::new(1, 1)).await?;
    let source = create(&cluster, "from", 1, 2).await?;
    let target = create(&cluster, "to", 1, 1).await?;
    let shell = shell(&cluster, "from", &cluster, "to")?;
    let admin = cluster.client().admin();
    source.batch_put_with([("a.same", "1"), ("a.changed", "new"), ("b", "2")], with_parents()).await?;
    target.batch_put_with([("a.same", "1"), ("a.changed", "old"), ("c.d", "3")], with_parents()).await?;
    let before = tree(&target, "").await?;
    shell.fails("dtkv mirror $TO", 1, "the target has other keys, like a").await?;
    shell.fails("dtkv mirror $TO --overwrite", 2, "--once").await?;
    let shown = shell.run("dtkv mirror $TO --dry-run").await?;
    let expected = "~ a.changed = \"old\" -> \"new\"\n+ b = \"2\"\n- c (directory)\n- c.d = \"3\"\n\
                    1 created, 1 changed, 2 same, 2 removed (dry run: nothing was changed)\n";
    ensure!(shown == expected, "{shown}");
    let lines = shell.run("dtkv mirror $TO --dry-run -o json").await?;
    ensure!(
        lines.starts_with(r#"{"action":"changed","key":"a.changed","value":"new","old":"old"}"#),
        "{lines}"
    );
    let long = "é".repeat(1_000);
    target.put("c.d", &long).await?;
    let lines = shell.run("dtkv mirror $TO --dry-run -o json").await?;
    promise!(lines.contains(&format!(r#""key":"c.d","old":"{long}""#)), "a value is cut off: {lines}");
    target.put("c.d", "3").await?;
    promise!(tree(&target, "").await? == before && target.get("%mirror").await?.is_none(), "it has written");
    shell.run("dtkv mirror $TO --once --overwrite").await?;
    assert_equal(&source, &target, "").await?;

    // A restore that a running mirror does not see happen.
    shell.run("dtkv backup create backups").await?;
    source.put("later", "v").await?;
    let mirror = Mirror::start(&shell, "--hold 1m")?;
    wait_equal(&source, &target, "").await?;
    let before = tree(&target, "").await?;
    mirror.signal(Signal::STOP)?;
    admin.keyspace_destroy("from").await?;
    shell.run("dtkv backup restore backups/latest --keyspaces from").await?;
    mirror.signal(Signal::CONT)?;
    mirror.exits(1, REPLACED).await?;
    shell.fails("dtkv mirror $TO --once", 1, REPLACED).await?;
    promise!(tree(&target, "").await? == before, "a restored source has changed the target");
    ensure!(shell.run("dtkv mirror $TO --dry-run").await?.starts_with("- later"));
    shell.run("dtkv mirror $TO --once --overwrite").await?;
    assert_equal(&source, &target, "").await?;

    let mirror = Mirror::start(&shell, "")?;
    let before = tree(&target, "").await?;
    mirror.wait_for("caught up").await?;
    admin.keyspace_destroy("from").await?;
    mirror.exits(1, "source: ").await?;
    create(&cluster, "from", 1, 2).await?;
    shell.fails("dtkv mirror $TO", 1, REPLACED).await?;
    create(&cluster, "third", 1, 1).await?;
    shell.fails("dtkv -K third mirror $TO", 1, "the target mirrors keyspace from of cluster").await?;
    promise!(tree(&target, "").await? == before, "an empty source has changed the target");

    create(&cluster, "flat", 0, 1).await?;
    shell.fails("dtkv -K flat mirror $TO", 1, "--partition-depth 0").await?;
    shell.fails("dtkv -K to mirror $TO", 2, "both source and target").await?;
    let back = "dtkv -K to mirror --to $DTKV_ENDPOINTS --to-credentials $DTKV_CREDENTIALS --to-keyspace from";
    shell.fails(back, 1, "the source is itself a mirror of the target").await?;
    cluster.finish()
}

/// On an older copy of the disk, the source's shards keep their generations.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_on_an_older_copy_of_its_disk_counts_as_restored() -> Result<()> {
    let mut old = Cluster::start("mirror-older", "it replaces a disk", ClusterOptions::new(1, 1)).await?;
    let new = Cluster::share("mirror-newer", 1).await?;
    let name = format!("{}-to", new.keyspace_name());
    let source = create(&old, "from", 0, 1).await?;
    let target = create(&new, &name, 0, 1).await?;
    let shell = shell(&old, "from", &new, &name)?;
    let data = old.node(1).data_path().display().to_string();
    old.kill_all()?;
    shell.run(&format!("cp -a {data} {data}.copy")).await?;
    old.restart_all().await?;
    for number in 0..50 {
        source.put(format!("k{number}"), "v").await?;
    }
    let mirror = Mirror::start(&shell, "")?;
    mirror.wait_for("caught up").await?;
    old.kill_all()?;
    shell.run(&format!("rm -r {data} && mv {data}.copy {data}")).await?;
    old.restart_all().await?;
    mirror.exits(1, REPLACED).await?;
    shell.fails("dtkv mirror $TO --once", 1, REPLACED).await?;
    promise!(tree(&target, "").await?.len() == 50, "the only copy of some keys was removed");
    new.client().admin().keyspace_destroy(&name).await?;
    old.finish()?;
    new.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_whose_state_is_removed_leaves_the_new_writers_alone() -> Result<()> {
    let cluster = Cluster::share("mirror-promote", 1).await?;
    let names = ["from", "to"].map(|side| format!("{}-{side}", cluster.keyspace_name()));
    let source = create(&cluster, &names[0], 0, 1).await?;
    let target = create(&cluster, &names[1], 0, 1).await?;
    let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
    source.put("old", "v").await?;
    let active = Mirror::start(&shell, "")?;
    let standby = Mirror::start(&shell, "")?;
    wait_equal(&source, &target, "").await?;
    wait_until("a standby", WAIT_TIMEOUT, async || {
        Ok((active.log() + &standby.log()).contains("standing by"))
    })
    .await?;
    target.remove("%mirror.%.state").await?;
    target.put("new", "v").await?;
    active.exits(1, "").await?;
    standby.exits(1, "").await?;
    promise!(target.get("new").await?.is_some(), "a write after the fail-over was undone");
    for name in names {
        cluster.client().admin().keyspace_destroy(&name).await?;
    }
    cluster.finish()
}

/// Somebody has failed over without stopping the mirror, and the source returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_whose_state_is_removed_neither_follows_nor_compares() -> Result<()> {
    let cluster = Cluster::share("mirror-promoted", 1).await?;
    for is_comparing in [false, true] {
        let names = ["from", "to"].map(|side| format!("{}-{side}", cluster.keyspace_name()));
        let source = create(&cluster, &names[0], 0, 1).await?;
        let target = create(&cluster, &names[1], 0, 1).await?;
        let shell = shell(&cluster, &names[0], &cluster, &names[1])?;
        if is_comparing {
            // This temporary node blocks the mirror at the first of three pages.
            target.put_temp("a", "in the way", 10 * WAIT_TIMEOUT).await?;
            source.batch_put(["a", "b", "c"].map(|key| (key, vec![b'v'; 600 << 10]))).await?;
        }
        let mirror = Mirror::start(&shell, "")?;
        mirror.wait_for(if is_comparing { "in the way of a" } else { "caught up" }).await?;
        mirror.signal(Signal::STOP)?;
        target.remove("%mirror.%.state").await?;
        target.remove("a").await?;
        source.put("z", "old site").await?;
        // The mirror relies on its last check for a second.
        tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
        mirror.signal(Signal::CONT)?;
        mirror.exits(1, "no longer a mirror").await?;
        promise!(target.get("z").await?.is_none(), "the old site has written after the fail-over");
        for name in names {
            cluster.client().admin().keyspace_destroy(&name).await?;
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_for_the_directory_and_the_state_are_enough() -> Result<()> {
    let cluster =
        Cluster::start("mirror-rights", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    let source = create(&cluster, "from", 0, 1).await?;
    let target = create(&cluster, "to", 0, 1).await?;
    let token = cluster.keys().token("mirror")?;
    let allow = |keyspace, prefix, verbs| {
        format!(
            "[[allow]]\nwho = ['token:mirror']\nkeyspaces = ['{keyspace}']\nprefix = '{prefix}'\nverbs = {verbs}\n"
        )
    };
    let mut rules = format!("mode = 'enforce'\n[tokens]\n{token}\n") + &allow("from", "app.db", "['read']");
    rules += &allow("to", "app.db", "['read', 'write']");
    cluster.set_rules(&rules).await?;
    source.put_with("app.db.pool.size", "8", with_parents()).await?;
    let mut shell = shell(&cluster, "from", &cluster, "to")?;
    shell.set("DTKV_CREDENTIALS", cluster.keys().path("mirror"));
    let line = "dtkv mirror app.db --to $DTKV_ENDPOINTS --to-keyspace to --once";
    shell.fails(line, 3, "--to-credentials").await?;
    shell.run("mkdir trust; cp $DTKV_CREDENTIALS/ca.crt trust").await?;
    let line = format!("{line} --to-credentials trust --to-token-command \"cat $DTKV_CREDENTIALS/token\"");
    shell.fails(&line, 1, "%mirror.app%2Edb").await?;
    cluster.set_rules(&(rules + &allow("to", "%mirror.app%2Edb", "['read', 'write']"))).await?;
    shell.run(&line).await?;
    assert_equal(&source, &target, "app.db").await?;

    // The mirror cannot see that the directory above is temporary.
    let recursive = RemoveOptions { recursive: true, ..RemoveOptions::default() };
    source.remove_with("app", recursive).await?;
    source.make_temp_dir("app", 10 * WAIT_TIMEOUT).await?;
    source.put_with("app.db.pool.size", "9", with_parents()).await?;
    shell.run(&format!("{line} --overwrite")).await?;
    source.remove_with("app", recursive).await?;
    shell.run(&line).await?;
    assert_equal(&source, &target, "app.db").await?;
    cluster.finish()
}

/// The rules of the page for a target, or with the rights of its two tokens swapped.
fn rules_of_page(tokens: &[String], is_target: bool) -> Result<String> {
    let (_, rules) = PAGE.split_once("```toml\n").context("rules in the page")?;
    let (rules, _) = rules.split_once("```").context("their end")?;
    let swapped =
        Vec::from_iter(rules.split("token:mirror").map(|part| part.replace("token:shop", "token:mirror")));
    let rules = if is_target { rules.to_owned() } else { swapped.join("token:shop") };
    Ok(format!("{rules}[tokens]\n{}", tokens.join("\n")))
}

/// Writes numbered keys and removes some, and moves to the next site once it is refused. Returns the number of its steps.
async fn write_at(sites: &[Group; 2], steps: &Cell<usize>, is_over: &Cell<bool>) -> Result<(), Error> {
    let mut site = 0;
    while !is_over.get() {
        let step = steps.get();
        let written = match step % 3 {
            2 => sites[site].remove(format!("p{}.k{}", (step - 1) % 7, step - 1)).await.map(drop),
            _ => sites[site].put_with(format!("p{}.k{step}", step % 7), "v", with_parents()).await.map(drop),
        };
        match written {
            Ok(()) => steps.set(step + 1),
            Err(error) if error.reason() == Reason::Forbidden => {
                site = 1;
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_move_under_a_writer_loses_nothing() -> Result<()> {
    let start = |name| Cluster::start(name, "it has rules", ClusterOptions::new(1, 1).with_rules());
    let (old, new) = tokio::try_join!(start("mirror-old"), start("mirror-new"))?;
    let source = create(&old, "config", 1, 2).await?;
    let target = create(&new, "config", 1, 3).await?;
    let tokens =
        |cluster: &Cluster| anyhow::Ok([cluster.keys().token("mirror")?, cluster.keys().token("shop")?]);
    let old_tokens = tokens(&old)?;
    let new_tokens = tokens(&new)?;
    old.set_rules(&rules_of_page(&old_tokens, false)?).await?;
    new.set_rules(&rules_of_page(&new_tokens, true)?).await?;
    let connect = async |cluster: &Cluster| {
        let client = cluster.builder_as("shop").connect(cluster.endpoints()).await?;
        anyhow::Ok(client.keyspace("config").with_timeout(WAIT_TIMEOUT))
    };
    let sites = [connect(&old).await?, connect(&new).await?];
    promise!(sites[1].put("p0", "v").await.is_err(), "the rules let another writer into the target");
    let mut shell = shell(&old, "config", &new, "config")?;
    shell.set("DTKV_CREDENTIALS", old.keys().path("mirror"));
    shell.set(
        "TO",
        format!("--to {} --to-credentials {}", new.endpoints()[0], new.keys().path("mirror").display()),
    );

    let steps = Cell::new(0);
    let is_over = Cell::new(false);
    let progress = async || {
        let goal = steps.get() + 100;
        wait_until("writes", WAIT_TIMEOUT, async || Ok(steps.get() >= goal)).await
    };
    let move_over = async {
        progress().await?;
        let mirror = Mirror::start(&shell, "")?;
        mirror.wait_for("caught up").await?;
        progress().await?;
        // The writer goes on while no mirror runs, so the last run has something to do.
        mirror.stop().await?;
        progress().await?;
        let read_only = rules_of_page(&old_tokens, false)?.replace(r#""read", "write""#, r#""read""#);
        old.set_rules(&read_only).await?;
        shell.run("dtkv mirror $TO --once").await?;
        ensure!(shell.run("dtkv mirror $TO --dry-run").await?.starts_with("0 created, 0 changed"));
        assert_equal(&source, &target, "").await?;
        target.remove("%mirror.%.state").await?;
        new.set_rules(&rules_of_page(&new_tokens, false)?).await?;
        progress().await.map(|()| is_over.set(true))
    };
    tokio::try_join!(move_over, async { Ok(write_at(&sites, &steps, &is_over).await?) })?;
    let is_kept = |step: &usize| step.is_multiple_of(3) || step % 3 == 1 && step + 1 == steps.get();
    let mut expected =
        Vec::from_iter((0..steps.get()).filter(is_kept).map(|step| format!("p{}.k{step}", step % 7)));
    expected.sort();
    let values = tree(&target, "").await?.into_iter().filter(|(_, value)| value.is_some());
    promise!(Vec::from_iter(values.map(|(key, _)| key)) == expected, "the target lacks acknowledged writes");
    old.finish()?;
    new.finish()
}
