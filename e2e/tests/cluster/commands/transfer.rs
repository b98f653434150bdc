//! Import and export under the rules of a real store: partitions, temporary nodes, locks and the limits of batches.

use crate::cluster::backups::command::Shell;
use crate::cluster::security::callers::rules;
use anyhow::{Result, ensure};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use serde_json::Value;

const SCRIPT: &str = r#"
set -x -o pipefail
export DTKV_TIMEOUT=30s
dtkv keyspace create $KEYSPACE --shards 4 --partition-depth 2
{
  seq 1500 | sed 's/.*/p&.v=&/'
  seq 300 | sed "s/.*/deep$(printf '.d%.0s' {1..200}).k&=/"
  for n in 1 2 3 4 5; do printf 'large.v%s=%01048576d\n' $n $n; done
  printf '%s\n' a=1 a.b= a-b=2 value=3
} >first.properties
echo '{"a": 1, "value": {"b": 2}, "empty": {}}' >second.json

dtkv -g $GROUP import first.properties --under app
printf '\xff\0' | dtkv -g $GROUP put app.binary -
dtkv -g $GROUP mkdir app.nothing
dtkv -g $GROUP export --format jsonl | tee all.jsonl | dtkv -K $KEYSPACE import - --if-absent
dtkv -K $KEYSPACE export --format jsonl | cmp - all.jsonl

export DTKV_OWNER=me
for store in "-g $GROUP" "-K $KEYSPACE"; do
  dtkv $store mkdir app.p1.session --ttl 1h
  dtkv $store put app.p1.session.user alice
  dtkv $store lock app.p2.lock -- dtkv $store import second.json --under app --prune --yes
  dtkv $store get app.p1.session.user
  test "$(dtkv $store export app | tr -d ' \n"')" = '{a:1,empty:{},p1:{},p2:{},value:{b:2}}'
done
"#;

/// Each line of `keys` takes about 1.2 KB of the quota.
const QUOTA_SCRIPT: &str = r#"
set -x -o pipefail
export DTKV_TIMEOUT=30s DTKV_KEYSPACE=$KEYSPACE
keys() { seq $2 | sed "s/.*/$1&.v=$(printf '%0850d' 0)/"; }
keys old 1500 >old.properties
keys new 300 >new.properties
keys next 700 >next.properties
dtkv keyspace create $KEYSPACE --shards 4 --partition-depth 1 --quota 1 2>&1 | grep 'quota is only 1 byte'

dtkv keyspace set $KEYSPACE --quota 1Mi
for option in --dry-run --yes; do
  dtkv import old.properties $option >out 2>&1 && exit 1
  grep 'exceeds the quota' out
done
test "$(dtkv export)" = '{}'

dtkv keyspace set $KEYSPACE --quota 1G
dtkv import old.properties -o json >imported.json
dtkv keyspace show -o json >shown.json
dtkv keyspace set $KEYSPACE --quota 1Mi
until ! dtkv put probe.v 1 -p; do dtkv rm -r probe; done
dtkv import new.properties --prune --yes 2>&1 | grep 'removes keys before it writes'
dtkv export --format properties | sed 1d | sort | cmp - <(sort new.properties)

# It grows, and fits only without the keys that it replaces.
dtkv import next.properties --prune --dry-run | grep '^quota: '
dtkv import next.properties --prune --yes
dtkv export --format properties | sed 1d | sort | cmp - <(sort next.properties)

# A single shard takes one batch even if it stays above its quota.
export DTKV_KEYSPACE=$KEYSPACE-one
dtkv keyspace create $DTKV_KEYSPACE
dtkv import next.properties
dtkv keyspace set $DTKV_KEYSPACE --quota 100KiB
dtkv import new.properties --prune --yes
dtkv export --format properties | sed 1d | sort | cmp - <(sort new.properties)
dtkv keyspace destroy $DTKV_KEYSPACE --yes

# The new keys would fit if each directory above the partitions were in only one shard.
export DTKV_KEYSPACE=$KEYSPACE-deep
dtkv keyspace create $DTKV_KEYSPACE --shards 8 --partition-depth 2
dtkv import new.properties
printf '%s\n' t{1..200}.k{1..8}=1 >deep.properties
dtkv keyspace set $DTKV_KEYSPACE --quota 400000
dtkv import deep.properties --prune --yes >out 2>&1 && exit 1
grep 'exceeds the quota' out
dtkv export --format properties | sed 1d | sort | cmp - <(sort new.properties)
dtkv keyspace destroy $DTKV_KEYSPACE --yes
"#;

#[tokio::test]
async fn an_import_fits_into_the_quota_or_changes_nothing() -> Result<()> {
    let cluster = Cluster::share("transfer-quota", 1).await?;
    let keyspace = format!("transfer-quota-{}", std::process::id());
    let mut shell = Shell::new(&cluster)?;
    shell.set("KEYSPACE", &keyspace);
    shell.run(QUOTA_SCRIPT).await?;
    let saved =
        |name: &str| -> Result<Value> { Ok(serde_json::from_slice(&std::fs::read(shell.path(name))?)?) };
    let estimated = saved("imported.json")?["quota"]["used_after_bytes"].as_u64();
    let used = saved("shown.json")?["used_bytes"].as_u64();
    let is_close = estimated.zip(used).is_some_and(|(estimated, used)| estimated.abs_diff(used) < used / 100);
    ensure!(is_close, "the import expected {estimated:?} bytes, and the keyspace uses {used:?}");
    cluster.client().admin().keyspace_destroy(&keyspace).await?;
    cluster.finish()
}

#[tokio::test]
async fn an_import_that_may_not_write_makes_no_room() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with_rules();
    let cluster = Cluster::start("transfer-rights", "it has rules", options).await?;
    let token = cluster.keys().token("shop")?;
    let rule = |prefix: &str, verb: &str| {
        format!(
            "[[allow]]\nwho = ['token:shop']\nkeyspaces = ['shop']\nprefix = '{prefix}'\nverbs = ['{verb}']\n"
        )
    };
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", "shop");
    shell.set("DTKV_TIMEOUT", "30s");
    shell.set("SHOP", cluster.keys().path("shop"));
    shell.run("dtkv keyspace create shop --quota 300000").await?;
    shell
        .run("printf 'app.old.keep=1\\napp.old.v=%0200000d' 0 >old.properties; dtkv import old.properties")
        .await?;
    shell.run("printf 'app.old.keep=1\\napp.new=%0200000d' 0 >new.properties").await?;
    let allowed =
        rule("", "read") + &rule("app.old", "write") + "[[allow]]\nwho = ['token:shop']\nverbs = ['operate']";
    cluster.set_rules(&(rules("enforce", &[], &[&token]) + &allowed)).await?;
    shell
        .fails("dtkv --credentials $SHOP import new.properties --prune --yes", 1, "Nothing was changed")
        .await?;
    shell.run("dtkv --credentials $SHOP get app.old.v >value").await?;
    cluster.finish()
}

#[tokio::test]
async fn trees_move_between_groups_and_keyspaces_and_prune_spares_what_expires() -> Result<()> {
    let cluster = Cluster::share("transfer", 1).await?;
    let keyspace = format!("transfer-{}", std::process::id());
    let mut shell = Shell::new(&cluster)?;
    shell.set("GROUP", cluster.group().to_string());
    shell.set("KEYSPACE", &keyspace);
    shell.run(SCRIPT).await?;
    shell.fails("dtkv -K $KEYSPACE import second.json", 2, "line 1: a is above the partitions").await?;
    cluster.client().admin().keyspace_destroy(&keyspace).await?;
    cluster.finish()
}
