// DtKV over HTTP for Node.js 26 or later, without dependencies. Copy this file into your project.

import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {Record<string, string | number | true | undefined>} Query */
/** @typedef {{query?: Query, headers?: Record<string, string>, body?: string, timeoutMs?: number}} Options */
/** @typedef {{key: string, kind: string, value?: string, value_base64?: string, update_index: number}} Node */

const TIMEOUT_MS = 10_000;
const ATTEMPT_MS = 3_000;
// A quiet watch gets a sign of life every 5 s.
const SILENCE_MS = 12_000;
// A shard keeps 1,024 answers for each client. Later writes must not evict one that a retry needs.
const WINDOW = 512;
const RETRIED_STATUSES = [408, 429, 502, 503, 504];

export class DtkvError extends Error {
  /** @param {{code?: string, detail: string, outcome: string, status?: number, codes?: string[]}} problem */
  constructor({ code = "UNAVAILABLE", detail, outcome, status, codes }) {
    super(`${code}: ${detail} (outcome: ${outcome})`);
    this.code = code;
    this.detail = detail;
    /** `did_not_happen`, `unknown` or `partial`. */
    this.outcome = outcome;
    /** After a batch with a refused item: the code of each item. */
    this.codes = codes;
    this.status = status;
    this.mayPass = status === undefined || RETRIED_STATUSES.includes(status);
  }
}

export class Store {
  /** @type {URL[]} */
  #endpoints;
  #path;
  #credentials;
  #current = 0;
  #client = newClient();

  /** @param {{endpoints?: string, keyspace?: string, group?: number, credentials?: string}} [options] */
  constructor({
    endpoints = process.env.DTKV_ENDPOINTS || "127.0.0.1:9332",
    keyspace,
    group,
    credentials = process.env.DTKV_CREDENTIALS || "",
  } = {}) {
    const hosts = endpoints.split(",").map((it) => it.trim());
    const scheme = credentials ? "https" : "http";
    this.#endpoints = hosts.filter(Boolean).map((it) => new URL(it.includes("://") ? it : `${scheme}://${it}`));
    if (this.#endpoints.length === 0) throw new Error("DTKV_ENDPOINTS needs an address, like 127.0.0.1:9332");
    if (credentials && this.#endpoints.some((it) => it.protocol !== "https:")) {
      throw new Error("a token needs TLS; remove http:// from the endpoints");
    }
    const path = pathOf(keyspace, group) ?? pathOf(process.env.DTKV_KEYSPACE, process.env.DTKV_GROUP);
    if (!path) throw new Error("no keyspace or group is named; set DTKV_KEYSPACE, or DTKV_GROUP for a numbered group");
    this.#path = path;
    this.#credentials = credentials;
  }

  /** @param {string} key @returns {Promise<Node | undefined>} */
  get(key) {
    return this.call("GET", "keys", key, { query: { limit: 1 } }).then(nodeOf, ignore("NOT_FOUND"));
  }

  /**
   * With `ifIndex`, it fails with CAS_MISMATCH unless the node has this update index; 0 means that it is missing.
   * @param {string} key @param {string} value @param {{ifIndex?: number, guard?: string}} [options]
   */
  put(key, value, { ifIndex, guard } = {}) {
    /** @type {Record<string, string>} */
    const headers = {};
    if (ifIndex === 0) headers["If-None-Match"] = "*";
    if (ifIndex) headers["If-Match"] = `"${ifIndex}"`;
    return this.#write("PUT", key, { query: { parents: true, guard }, headers, body: value });
  }

  /**
   * `unrecoverable` lets a recursive remove take keys that the history cannot hold.
   * @param {string} key @param {{recursive?: boolean, unrecoverable?: boolean}} [options]
   */
  remove(key, { recursive, unrecoverable } = {}) {
    const query = { recursive: recursive || undefined, unrecoverable: unrecoverable || undefined };
    return this.#write("DELETE", key, { query }).catch(ignore("NOT_FOUND"));
  }

  /** Everything below a directory. @param {string} key @returns {AsyncGenerator<Node>} */
  async *list(key) {
    let after;
    do {
      /** @type {{nodes?: Node[], next?: string} | undefined} */
      const page = await this.call("GET", "keys", key, { query: { recursive: true, after } }).catch(
        ignore("NOT_FOUND"),
      );
      if (after && !page?.nodes) throw new Error(`${key} was removed while it was listed; list it again`);
      yield* page?.nodes ?? [];
      after = page?.next;
    } while (after);
  }

  /**
   * The state of a key, now and after changes; for a directory, after any change below it. After an outage, it
   * begins again with the state of the next node.
   * @param {string} key @returns {AsyncGenerator<{exists: boolean, value?: string, index: number}>}
   */
  async *watch(key) {
    for (;;) {
      const connection = new AbortController();
      const silence = setTimeout(() => connection.abort(), SILENCE_MS);
      const endpoint = this.#current;
      try {
        const response = await this.#send("GET", "keys", key, { query: { watch: "state" } }, connection.signal);
        for await (const block of blocks(response)) {
          silence.refresh();
          const lines = block.split("\n");
          // If the cause lasts, the next request fails with it.
          if (lines.includes("event: error")) break;
          const state = JSON.parse(lines.find((it) => it.startsWith("data: "))?.slice(6) ?? "null");
          if (state) yield state;
        }
      } catch (error) {
        if (error instanceof DtkvError && !error.mayPass) throw error;
      } finally {
        clearTimeout(silence);
        connection.abort();
      }
      await this.#leave(endpoint);
    }
  }

  /**
   * Keeps a temporary value, also after a loss, until you call the result.
   * @param {string} key @param {string} value @returns {Promise<() => Promise<void>>}
   */
  async register(key, value, { ttlMs = 10_000 } = {}) {
    const owner = newOwner();
    const query = { owner, ttl: `${ttlMs}ms`, parents: /** @type {const} */ (true) };
    const put = () => this.call("PUT", "keys", key, { query, body: value });
    await put();
    const stop = repeat(ttlMs / 3, () =>
      this.call("PATCH", "keys", key, { query: { owner, ttl: query.ttl } })
        .catch((error) => (["NOT_FOUND", "NOT_OWNER"].includes(error.code) ? put() : Promise.reject(error)))
        .catch((error) => console.warn(`cannot renew ${key}: ${error.message}`)),
    );
    return async () => {
      await stop();
      await this.call("DELETE", "owners", owner).catch(ignore("NOT_FOUND"));
    };
  }

  /**
   * Waits for a lock, and holds it while `work` runs. Pass `guard` to each write.
   * `signal` aborts when the lock is lost, or may be.
   * @template T
   * @param {string} key @param {(lock: {guard: string, signal: AbortSignal}) => Promise<T>} work
   */
  async withLock(key, work, { holdMs = 10_000 } = {}) {
    const query = { owner: newOwner(), hold: `${holdMs}ms` };
    const lost = new AbortController();
    /** @type {NodeJS.Timeout | undefined} */
    let expiry;
    let stop = async () => {};
    try {
      const guard = await this.#acquire(key, query);
      const renew = async () => {
        // The hold counts from before the request, and a tenth of it is left for stopping.
        const trustedUntil = performance.now() + 0.9 * holdMs;
        await this.call("PATCH", "locks", key, { query: { ...query, guard }, timeoutMs: holdMs });
        clearTimeout(expiry);
        const error = new Error(`the lock ${key} was not renewed in time`);
        expiry = setTimeout(() => lost.abort(error), trustedUntil - performance.now());
      };
      // The grant may be from any moment of the wait.
      await renew();
      stop = repeat(holdMs / 4, () => renew().catch((error) => lost.abort(error)));
      return await work({ guard, signal: lost.signal });
    } finally {
      await stop();
      clearTimeout(expiry);
      // If this fails, the lock expires.
      await this.call("DELETE", "locks", key, { query: { owner: query.owner } }).catch(() => {});
    }
  }

  /**
   * Any call of the HTTP API, with retries. A write needs an Idempotency-Key unless it is harmless to repeat.
   * @param {string} method @param {string} kind @param {string | undefined} key
   * @param {Options} [options] @returns {Promise<any>}
   */
  async call(method, kind, key, options = {}) {
    const deadline = performance.now() + (options.timeoutMs ?? TIMEOUT_MS);
    const json = { ...options, headers: { Accept: "application/json", ...options.headers } };
    let isUnknown = false;
    for (;;) {
      const endpoint = this.#current;
      try {
        const response = await this.#send(method, kind, key, json, AbortSignal.timeout(ATTEMPT_MS));
        const answer = await response.json();
        return kind === "batch/get" ? checkReads(answer, response.status) : answer;
      } catch (/** @type {any} */ cause) {
        const detail = String(cause.cause?.message || cause.message);
        const error = cause instanceof DtkvError ? cause : new DtkvError({ detail, outcome: "unknown" });
        // A later refusal says nothing about an earlier attempt.
        isUnknown ||= error.outcome === "unknown";
        if (!error.mayPass || performance.now() >= deadline) {
          const outcome = isUnknown ? "unknown" : error.outcome;
          throw new DtkvError({ ...error, outcome: method === "GET" ? "did_not_happen" : outcome });
        }
      }
      await this.#leave(endpoint);
    }
  }

  /**
   * Numbers a write, so that the store applies it once however often it is sent.
   * @param {string} method @param {string} key @param {Options} options
   */
  async #write(method, key, options) {
    // Waiting for the oldest write would let one shard stop the writes to all others.
    const [oldest = this.#client.nextSequence] = this.#client.underWay;
    if (this.#client.nextSequence - oldest >= WINDOW) this.#client = newClient();
    const { id, underWay } = this.#client;
    const sequence = this.#client.nextSequence++;
    underWay.add(sequence);
    const [lowest] = underWay;
    const query = { ...options.query, client: id, sequence, acknowledged_below: lowest };
    try {
      return await this.call(method, "keys", key, { ...options, query });
    } finally {
      underWay.delete(sequence);
    }
  }

  /** Returns the guard. @param {string} key @param {Query} query @returns {Promise<string>} */
  async #acquire(key, query) {
    /** @type {Options} */
    let options = { query: { ...query, parents: true } };
    for (;;) {
      const grant = await this.call("POST", "locks", key, options).catch(ignore("LOCK_BY_OTHER"));
      if (grant) return grant.guard;
      // An attempt ends long before this wait, and the next one keeps the owner's place in the queue.
      options = { query: { ...query, wait: "1h" }, timeoutMs: Number.POSITIVE_INFINITY };
    }
  }

  /**
   * @param {string} method @param {string} kind @param {string | undefined} key
   * @param {Options} options @param {AbortSignal} signal
   */
  async #send(method, kind, key, { query = {}, headers = {}, body }, signal) {
    // URLSearchParams would write a blank as +, which the node takes for a plus sign.
    const given = Object.entries(query).filter(([, value]) => value !== undefined);
    const pairs = given.map(([name, value]) => (value === true ? name : `${name}=${encodeURIComponent(`${value}`)}`));
    const route = key === undefined ? kind : `${kind}/${encodeURIComponent(key)}`;
    const path = `${this.#path}/${route}?${pairs.join("&")}`;
    const all = new Headers(headers);
    if (this.#credentials) {
      // Read each time, because the token is renewed.
      all.set("Authorization", `Bearer ${await readToken(this.#credentials)}`);
    }
    const response = await fetch(new URL(path, this.#endpoints[this.#current]), { method, headers: all, body, signal });
    if (response.ok) return response;
    const fromProxy = { detail: `the HTTP status is ${response.status}`, outcome: "unknown" };
    const problem = await response.json().catch(() => ({}));
    throw new DtkvError({ ...fromProxy, .../** @type {object} */ (problem), status: response.status });
  }

  /** @param {number} failed */
  async #leave(failed) {
    if (this.#current === failed) this.#current = (failed + 1) % this.#endpoints.length;
    await sleep(50 + 150 * Math.random());
  }
}

/** @param {string | undefined} keyspace @param {string | number | undefined} group */
function pathOf(keyspace, group) {
  if (keyspace) return `/v1/keyspaces/${keyspace}`;
  return group ? `/v1/groups/${group}` : undefined;
}

/** A bare UUID would be taken for a client id, which an identity may not choose freely. */
function newOwner() {
  return `nodejs-${randomUUID()}`;
}

/** @param {string} directory */
async function readToken(directory) {
  const token = (await readFile(`${directory}/token`, "utf8")).trim();
  // The error of fetch would show it.
  if (!/^[!-~]+$/.test(token)) throw new Error(`${directory}/token must be one word of printable ASCII`);
  return token;
}

/**
 * HTTP fails a batch of writes that has a refused item, but not one of reads, whose item would then look missing.
 * @param {{results: {code: string}[]}} answer @param {number} status
 */
function checkReads(answer, status) {
  const codes = answer.results.map((it) => it.code);
  const at = codes.findIndex((it) => it !== "SUCCESS" && it !== "NOT_FOUND");
  if (at < 0) return answer;
  throw new DtkvError({
    code: codes[at],
    detail: `items[${at}] was refused`,
    outcome: "did_not_happen",
    status,
    codes,
  });
}

/** @param {Node & {directory?: Node}} answer */
function nodeOf(answer) {
  return answer.directory ?? answer;
}

/** @param {string} code @returns {(error: DtkvError) => undefined} */
function ignore(code) {
  return (error) => {
    if (error.code !== code) throw error;
  };
}

/** The blocks of a stream of server-sent events. @param {Response} response */
async function* blocks(response) {
  let rest = "";
  for await (const text of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const parts = (rest + text).split("\n\n");
    rest = parts.pop() ?? "";
    yield* parts;
  }
}

/** Returns a function that stops it. @param {number} pauseMs @param {() => Promise<unknown>} action */
function repeat(pauseMs, action) {
  const stopped = new AbortController();
  const running = (async () => {
    while (await sleep(pauseMs, true, { signal: stopped.signal }).catch(() => false)) await action();
  })();
  return () => {
    stopped.abort();
    return running;
  };
}

/** The numbering of writes. `underWay` has the sequences of those that have not ended, the oldest first. */
function newClient() {
  return { id: randomUUID(), nextSequence: 1, underWay: /** @type {Set<number>} */ (new Set()) };
}
