// The cluster that e2e/tests/cluster/console.rs has started, as another client sees it.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { sleep } from "../../src/lib/tasks.js";

/** The limit for each wait, on a busy machine. */
export const WAIT_TIMEOUT_MS = 60_000;

/** @param {string} name */
export const setting = (name) => process.env[name] ?? assert.fail(`${name} is not set; run: e2e/test console`);

/** The node that serves the console. */
export const origin = setting("DTKV_ORIGIN");
export const group = setting("DTKV_GROUP");
const space = process.env.DTKV_TEST_KEYSPACE ? `keyspaces/${process.env.DTKV_TEST_KEYSPACE}` : `groups/${group}`;

/**
 * Repeats a check until it passes.
 * @template T
 * @param {() => Promise<T>} check
 */
export async function eventually(check) {
  const deadline = performance.now() + WAIT_TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await sleep(50);
  }
}

/** @param {string} method @param {string} path Below the keyspace or group. @param {BodyInit} [body] */
export function call(method, path, body) {
  const headers = method === "GET" ? undefined : { "Idempotency-Key": randomUUID() };
  return eventually(async () => {
    const response = await fetch(`${origin}/v1/${space}/${path}`, { method, body, headers });
    const bytes = Buffer.from(await response.arrayBuffer());
    assert.ok(response.status < 429, `${method} ${path}: ${bytes}`);
    return { ok: response.ok, bytes };
  });
}

/** @param {string} method @param {string} path @param {BodyInit} [body] */
export async function change(method, path, body) {
  const { ok, bytes } = await call(method, path, body);
  assert.ok(ok, `${method} ${path}: ${bytes}`);
  return JSON.parse(bytes.toString());
}

/** @param {string} key Percent-encoded. @param {BodyInit} value */
export const put = (key, value) => change("PUT", `keys/${key}?parents`, value);

/** @param {string[]} keys */
export function putAll(keys) {
  return change("POST", "batch/put?parents", JSON.stringify({ items: keys.map((key) => ({ key, value: "v" })) }));
}

/** @param {string} key @param {BufferEncoding} [encoding] */
export async function get(key, encoding) {
  const { ok, bytes } = await call("GET", `keys/${key}`);
  return ok ? bytes.toString(encoding) : undefined;
}

/** Has the Rust test act on its nodes. @param {"kill leader" | `kill n${number}` | "kill all" | "restart all" | "revoke tokens" | "create config again"} action */
export async function ask(action) {
  console.error(`request: ${action}`);
  await once(process.stdin.ref(), "data");
  process.stdin.unref();
}
