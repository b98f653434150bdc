//! Runs the program on the page for Node.js, whose comments say what it prints.

use anyhow::{Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_client::admin::NewKeyspace;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, run_program_with};
use dtkv_e2e::languages::WAIT_TIMEOUT;
use std::path::Path;

const PAGE: &str = include_str!("../../../../client/docs/nodejs.md");
const MODULE: &str = include_str!("../../../../client/examples/nodejs/dtkv.mjs");

/// Tests of the parts that the page is too short to show: renewals, losses, and names that need escaping.
const MORE: &str = r#"
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

await store.put("odd.a/b?c+%20#ü", "1");
assert.equal((await store.get("odd.a/b?c+%20#ü")).key, "odd.a/b?c+%20#ü");
assert.equal((await store.get("odd")).kind, "dir");
await store.remove("odd.a/b?c+%20#ü");
assert.equal(await store.get("odd.a/b?c+%20#ü"), undefined);

// A stuck write holds up no other, and no client leaves its window of sequences. A node would answer too soon to show that.
const realFetch = fetch;
const lateAnswer = Promise.withResolvers();
const sent = [];
globalThis.fetch = async (url) => {
  sent.push(Object.fromEntries(url.searchParams));
  if (sent.length === 1) await lateAnswer.promise;
  return Response.json({});
};
const crowded = new Store({ credentials: "" });
const stuck = crowded.put("stuck", "1");
for (let count = 0; count < 600; count++) await crowded.put("crowded", "1");
lateAnswer.resolve();
await stuck;
assert.equal(new Set(sent.map((it) => it.client)).size, 2);
assert.equal(new Set(sent.map((it) => `${it.client} ${it.sequence}`)).size, 601);
assert.ok(sent.slice(0, 512).every((it) => it.acknowledged_below === "1"));
assert.ok(sent.every((it) => it.sequence - it.acknowledged_below < 512));

// The answer to a write is lost, and another write comes before its retry.
globalThis.fetch = async (...request) => {
  globalThis.fetch = realFetch;
  await realFetch(...request);
  await store.put("order", "refunded");
  throw new Error("the connection was reset");
};
await store.put("order", "paid");
assert.equal((await store.get("order")).value, "refunded");

const stop = await store.register("services.web-2", "up", { ttlMs: 1500 });
await store.call("DELETE", "owners", (await store.get("services.web-2")).owner);
while (!(await store.get("services.web-2"))) await sleep(50);
await stop();

await store.withLock("jobs.lock", async ({ guard, signal }) => {
  const { holder } = await store.call("GET", "locks", "jobs.lock");
  const lost = once(signal, "abort");
  await store.call("DELETE", "owners", holder.owner);
  await lost;
  await assert.rejects(store.put("jobs.count", "4", { guard }), { code: "FENCED" });
}, { holdMs: 4000 });

const body = JSON.stringify({ items: [{ key: "app.greeting" }, { key: "bad..key" }] });
await assert.rejects(store.call("POST", "batch/get", undefined, { body }), { codes: ["SUCCESS", "INVALID_KEY"] });

await assert.rejects(new Store({ group: 1 }).get("app"), { code: "FORBIDDEN" });
Object.assign(process.env, { DTKV_KEYSPACE: "", DTKV_GROUP: "" });
assert.throws(() => new Store(), /DTKV_KEYSPACE, or DTKV_GROUP/);
"#;

#[tokio::test]
async fn the_page_for_nodejs_prints_what_it_says() -> Result<()> {
    host::needs("Node.js");
    let options = ClusterOptions::new(1, 1).with_rules();
    let cluster = Cluster::start("nodejs-page", "the test sets rules", options).await?;
    cluster.client().admin().keyspace_create(&NewKeyspace::new("config").replicas(1)).await?;
    let rule = "{ who = ['token:shop'], keyspaces = ['config'], prefix = '', verbs = ['read', 'write'] }";
    let token = cluster.keys().token("shop")?;
    cluster.set_rules(&format!("mode = 'enforce'\ntokens.{token}\nallow = [{rule}]")).await?;

    let program: String = PAGE.split("```js\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let comments =
        program.lines().filter(|line| line.contains("console.log(")).filter_map(|it| it.split_once("// "));
    let expected = Vec::from_iter(comments.flat_map(|(_, comment)| comment.split(", then: ")));
    ensure!(expected.len() > 5, "the page prints only {expected:?}");
    let directory = tempfile::tempdir()?;
    let app = directory.path().join("app.mjs").display().to_string();
    std::fs::write(directory.path().join("dtkv.mjs"), MODULE)?;
    std::fs::write(&app, [&program, MORE].concat())?;

    // Nothing listens on the first address.
    let endpoints = format!("127.0.0.1:{},{}", free_ports(1)?[0], cluster.node(1).client_address());
    let shop = cluster.keys().path("shop").display().to_string();
    let ca = format!("{shop}/ca.crt");
    let environment = [
        ("DTKV_ENDPOINTS", endpoints.as_str()),
        ("DTKV_KEYSPACE", "config"),
        ("DTKV_CREDENTIALS", &shop),
        ("NODE_EXTRA_CA_CERTS", &ca),
    ];
    let environment = environment.map(|(name, value)| (name, Path::new(value)));
    let printed =
        run_program_with(Path::new("node"), &[&app], "", WAIT_TIMEOUT, &environment).await?.success()?;
    ensure!(
        Vec::from_iter(printed.lines()) == expected,
        "the page says {expected:?}, but it prints:\n{printed}"
    );
    let groups = cluster.client().admin().with_shards().groups().await?.groups;
    let cached: u64 = groups.iter().map(|group| group.replicas[0].answers_bytes).sum();
    ensure!(cached < 10_000, "the program must count as one client, but has left {cached} bytes of answers");
    cluster.finish()
}
