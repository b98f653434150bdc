//! Import and export under the rules of a real store: partitions, temporary nodes, locks and the limits of batches.

use crate::cluster::backups::command::Shell;
use anyhow::Result;
use dtkv_e2e::cluster::Cluster;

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
