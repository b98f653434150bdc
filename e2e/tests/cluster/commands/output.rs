//! Output and exit codes of the command line, as scripts use it, on a cluster with three nodes.

use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, run_program};
use serde_json::Value;

/// Arguments, standard input, exit code, and text that the output must contain.
type Step = (&'static [&'static str], &'static str, i32, &'static str);

const OWNER: &str = "000102030405060708090a0b0c0d0e0f";

const STEPS: &[Step] = &[
    (&["mkdir", "user"], "", 0, ""),
    (&["mkdir", "user"], "", 0, ""),
    (&["put", "user.alice", "hello"], "", 0, ""),
    (&["put", "user.bob", "-"], "from stdin", 0, ""),
    (&["get", "user.alice"], "", 0, "hello"),
    (&["get", "user.bob", "--raw"], "", 0, "from stdin"),
    (&["get", "user.alice", "--meta"], "", 0, "hello"),
    (&["get", "user.nobody"], "", 1, ""),
    (&["watch", "user.alice", "-n", "1"], "", 0, "value      hello"),
    (&["watch", "user", "-n", "1", "-o", "json"], "", 0, "\"directory\""),
    (&["watch", ".", "--events", "--from", "1", "-n", "2"], "", 0, "user.alice  hello"),
    (&["watch", "user", "-n", "1", "--kinds", "put"], "", 2, "--events"),
    (&["put", "no.parent", "x"], "", 1, "PARENT_DIR_NOT_EXISTS"),
    (&["put", "-p", "app.db.url", "there"], "", 0, ""),
    (&["put", "user", "x"], "", 1, "DIR_EXISTS"),
    (&["put", "bad..key", "x"], "", 1, "INVALID_KEY"),
    (&["ls"], "", 0, "app"),
    (&["ls", "user"], "", 0, "alice"),
    (&["ls", "-r"], "", 0, "app.db.url"),
    (&["ls", "user.alice"], "", 1, "PARENT_NOT_DIR"),
    (&["cas", "lead", "--absent", "--set", "n1"], "", 0, ""),
    (&["cas", "lead", "--absent", "--set", "n2"], "", 1, ""),
    (&["cas", "lead", "--expect", "n1", "--set", "n2"], "", 0, ""),
    (&["get", "lead"], "", 0, "n2"),
    (&["cas", "lead", "--expect", "n2", "--delete"], "", 0, ""),
    (&["batch"], "put b1 1\nput b2 2\nrm b1\n# a comment\n", 0, ""),
    (&["batch"], "put no.parent 1\n", 1, "PARENT_DIR_NOT_EXISTS"),
    (&["get", "b2"], "", 0, "2"),
    (&["rm", "user"], "", 1, "HAS_CHILDREN"),
    (&["rm", "user.alice"], "", 0, ""),
    (&["rm", "user.alice"], "", 1, ""),
    (&["rm", "-f", "user.alice"], "", 0, ""),
    (&["rm", "-r", "user"], "", 0, ""),
    (&["mkdir", "own"], "", 0, ""),
    (&["put", "own.a", "up", "--ttl", "1h", "--owner", OWNER], "", 0, OWNER),
    (&["put", "own.a", "up", "--ttl", "1h"], "", 1, "NOT_OWNER"),
    (&["ttl", "own.a", "2h", "--owner", OWNER], "", 0, "own.a renewed"),
    (&["ttl", "own.a", "2h"], "", 2, "--owner"),
    (&["keep-alive", "--owner", OWNER], "", 0, "1 node renewed"),
    (&["owned", OWNER], "", 0, "own.a"),
    (&["drop-owner", "--owner", OWNER], "", 0, "1 node removed"),
    (&["keep-alive", "--owner", OWNER], "", 1, "0 nodes renewed"),
    (&["get", "own.a"], "", 1, ""),
    (&["txn"], "when absent own.t\nthen put own.t 1\nelse get own.t\n", 0, "the conditions held"),
    (&["txn"], "when absent own.t\nthen put own.t 1\nelse get own.t\n", 1, "own.t"),
    (&["lock", "own.lock", "--", "sh", "-c", "echo $DTKV_GUARD; exit 7"], "", 7, "own.lock:"),
    (&["lock", "no.parent", "--", "true"], "", 1, "PARENT_DIR_NOT_EXISTS"),
    (&["put", "own.b", "late", "--guard", "own.lock:1"], "", 1, "FENCED"),
    (&["groups"], "", 0, ""),
    (&["nodes"], "", 0, ""),
    (&["status"], "", 0, ""),
    (&["limits"], "", 0, "1024"),
    (&["digest"], "", 0, ""),
    (&["group", "create", "9", "--members", "1,2,3"], "", 0, ""),
    (&["group", "members", "9"], "", 0, ""),
    (&["-g", "9", "put", "key", "value"], "", 0, ""),
    (&["-g", "9", "get", "key"], "", 0, "value"),
    (&["group", "transfer", "9", "--to", "2"], "", 0, ""),
    (&["group", "transfer", "9", "--to", "3"], "", 0, ""),
    (&["group", "destroy", "9", "--confirm", "not-this-cluster"], "", 2, ""),
    (&["-g", "9", "--timeout", "500ms", "get", "unknown"], "", 1, ""),
    (&["-g", "77", "--timeout", "500ms", "get", "key"], "", 3, ""),
    (&["node", "drain", "3"], "", 0, ""),
    (&["node", "undrain", "3"], "", 0, ""),
    (&["shell"], "mkdir s\nput s.k v\nget s.k\nuse 2\nput s v2\nget s\nexit\n", 0, "v2"),
    (&["completions", "bash"], "", 0, "dtkv"),
    (&["nonsense"], "", 2, "nonsense"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_says_what_it_did_and_exits_accordingly() -> Result<()> {
    let cluster = Cluster::start("command-line", "the test drains a node", ClusterOptions::new(3, 2)).await?;
    let mut wrong = Vec::new();
    for (arguments, input, code, word) in STEPS {
        let arguments: Vec<&str> = if arguments.contains(&"-g") {
            arguments.to_vec()
        } else {
            ["-g", "1"].iter().chain(arguments.iter()).copied().collect()
        };
        let output = cluster.dtkv_with_input(&arguments, input).await?;
        let all = format!("{}{}", output.stdout, output.stderr);
        if output.code != Some(*code) || !all.contains(word) {
            wrong.push(format!("dtkv {arguments:?}: {:?}, not {code} and {word:?}\n{all}", output.code));
        }
    }
    ensure!(wrong.is_empty(), "{} of {} steps:\n{}", wrong.len(), STEPS.len(), wrong.join("\n"));
    let destroyed = cluster.dtkv(&["group", "destroy", "9", "--confirm", cluster.cluster_id()]).await?;
    destroyed.success().context("destroy a group")?;
    for _ in 0..2 {
        cluster.dtkv(&["group", "create", "9", "--members", "1,2,3"]).await?.success().context("again")?;
    }
    let gone = cluster.dtkv(&["-g", "9", "get", "key"]).await?;
    promise!(gone.code == Some(1), "the new group has the old one's key: {gone:?}");
    cluster.finish()
}

/// Logs its start and end, and writes under the lock. Arguments: file, program, endpoints, group.
const TURN: &str = "echo begin >>$0; $1 -e $2 -g $3 put last \"$DTKV_GUARD\" --guard \"$DTKV_GUARD\" >&2 &&
    echo end >>$0";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_under_a_lock_run_one_after_the_other_for_every_owner() -> Result<()> {
    let cluster = Cluster::share("command-line-lock", 1).await?;
    let file = tempfile::NamedTempFile::new()?;
    let path = file.path().display().to_string();
    let endpoints = cluster.endpoints().join(",");
    let program = host::program("dtkv")?.display().to_string();
    let group = cluster.group().to_string();
    let line = ["-g", &group, "lock", "l", "--wait", "50s", "--owner", OWNER, "--", "sh", "-c", TURN];
    let line: Vec<&str> = line.into_iter().chain([path.as_str(), &program, &endpoints, &group]).collect();
    for left in futures::future::join_all((0..6).map(|_| cluster.dtkv(&line))).await {
        left?.success()?;
    }
    let turns = std::fs::read_to_string(&path)?;
    ensure!(turns == "begin\nend\n".repeat(6), "{turns}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn output_for_programs_is_json() -> Result<()> {
    let cluster = Cluster::share("command-line-json", 2).await?;
    let groups: Vec<String> = cluster.groups().iter().map(u32::to_string).collect();
    let [one, other] = groups.as_slice() else { anyhow::bail!("two groups, not {groups:?}") };
    cluster.dtkv(&["-g", one, "put", "key", "value"]).await?.success()?;
    for arguments in [
        &["get", "key"][..],
        &["put", "key", "value"],
        &["ls"],
        &["groups"],
        &["nodes"],
        &["status"],
        &["limits"],
        &["digest", one, other],
        &["group", "members", one],
    ] {
        let all: Vec<&str> = ["-g", one, "-o", "json"].iter().chain(arguments).copied().collect();
        let run = async || Ok(cluster.dtkv(&all).await?.success());
        let stdout = match arguments {
            // Retry, because the status fails while the new group of another test elects its leader.
            ["status"] => wait_until("a clean status", WAIT_TIMEOUT, run).await?,
            _ => run().await?.with_context(|| format!("{arguments:?}"))?,
        };
        let parsed: Result<Vec<Value>, _> =
            serde_json::Deserializer::from_str(&stdout).into_iter::<Value>().collect();
        let parsed = parsed.with_context(|| format!("{arguments:?} printed {stdout}"))?;
        ensure!(!parsed.is_empty(), "{arguments:?} printed nothing");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn benchmark_of_watches_counts_what_they_are_told() -> Result<()> {
    let cluster = Cluster::share("command-line-bench", 1).await?;
    let options = "bench watch -c 2 --watchers 40 --watched-keys 4 --rate 100 -d 2s -w 500ms -q";
    let small = format!("-g {} {options}", cluster.group());
    for mode in ["", "--states"] {
        let line = format!("{small} -o json {mode}");
        let stdout = cluster.dtkv(&line.split_whitespace().collect::<Vec<_>>()).await?.success()?;
        let report: Value = serde_json::from_str(&stdout)?;
        let figure = |name: &str| report[name].as_f64().with_context(|| format!("{name} of {report}"));
        ensure!(figure("failed_writes")? == 0.0 && figure("missing")? == 0.0, "{report}");
        ensure!(figure("writes_per_second")? > 0.0 && figure("deliveries_per_second")? > 0.0, "{report}");
        ensure!(report["latency"]["p99_us"].as_f64().is_some_and(|p99| p99 > 0.0), "{report}");
    }
    let table = cluster.dtkv(&small.split_whitespace().collect::<Vec<_>>()).await?.success()?;
    ensure!(table.contains("deliveries/s") && table.contains("40 (events) over 2 connections"), "{table}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_init_makes_a_cluster_of_started_nodes_and_can_be_repeated() -> Result<()> {
    let cluster = Cluster::start(
        "command-line-init",
        "the test starts with nodes without a cluster",
        ClusterOptions::new(3, 0).in_plaintext(),
    )
    .await?;
    for _ in 0..2 {
        cluster.dtkv(&["cluster", "init", "--groups", "5", "--replicas", "3"]).await?.success()?;
    }
    let groups = cluster.client().admin().groups().await?.groups;
    ensure!(groups.len() == 5 && groups.iter().all(|group| group.voters.len() == 3), "{groups:?}");
    for node in cluster.node_ids() {
        let led = cluster.groups_led_by(node).await?.len();
        ensure!(led <= 3, "n{node} leads {led} of 5 groups");
    }
    cluster.dtkv(&["-g", "5", "put", "key", "value"]).await?.success()?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_cluster_the_command_line_says_so() -> Result<()> {
    let port = free_ports(1)?[0];
    let endpoint = format!("127.0.0.1:{port}");
    let arguments = ["-e", &endpoint, "--timeout", "1s", "-g", "1", "put", "key", "value"];
    let output = run_program(&host::program("dtkv")?, &arguments, "").await?;
    ensure!(output.code == Some(3), "{output:?}");
    ensure!(output.stderr.contains(&endpoint), "the message does not name the endpoint: {output:?}");
    Ok(())
}
