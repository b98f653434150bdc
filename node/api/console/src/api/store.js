// Calls on the keys of one keyspace or group.

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Caller, ChangePage, ExportResult, ImportResult, KeyName, KeyNode, KeyPage } from "./types.js" */
/** @import { Keyspace, PlanResult, ValueText } from "./types.js" */
/** @import { Space } from "../lib/space.js" */
import { fromBinary, fromText } from "../lib/bytes.js";
import { checkKey, encodeKey, keyOfText, parentOf, showKey } from "../lib/key.js";
import { actingFor, mayAccess, prefixes, readableRoots } from "../lib/rights.js";
import { kindOf, partitionOf, spacesOf } from "../lib/space.js";
import { clusterTime, refreshStatus, statusListeners } from "./cluster.js";
import { ApiError, hasCode, request, write } from "./http.js";
import { watch } from "./watch.js";

/**
 * A node of the tree, with its exact key. `expiresAt` is a time of `Date.now()`.
 * A directory above the partitions has `isImplicit` set: it has children, but neither a count of them nor indexes.
 * @typedef {KeyNode & { key: Key, expiresAt?: number, isImplicit: boolean }} Entry
 * @typedef {Entry & KeyPage & { children: Entry[], isStale: boolean }} Listing
 * @typedef {Record<string, Key | Key[] | number | boolean | undefined>} Query
 *   `next` takes the token of a page. A list repeats its parameter.
 * @typedef {"rollback" | "copy" | "move"} PlanCall
 * @typedef {{ since?: number }} Staleness
 *   When the data was last known to be current, on the clock of the cluster.
 */

/** After this timeout, a read falls back to a stale one, because old data is more useful than none. */
const FRESH_TIMEOUT = "2s";
/** This timeout is long, because the node makes many calls for a whole directory. */
const TRANSFER_TIMEOUT_MS = 120_000;

/** @type {Set<Space>} The spaces that cannot confirm every read, according to the last status or a failure since. */
let unavailable = new Set();
/** @type {Map<Space, Keyspace>} */
let keyspaces = new Map();
statusListeners.add((status) => {
  unavailable = new Set(spacesOf(status).flatMap(({ id, state }) => (state === "unavailable" ? id : [])));
  keyspaces = new Map(status.keyspaces?.map((keyspace) => [keyspace.name, keyspace]));
});

export class Store {
  /** @type {Map<Key, Staleness>} The scopes whose last read was a stale one. */
  #stale = new Map();
  onRead = () => {};

  /** @param {Space} space @param {Caller} caller */
  constructor(space, caller) {
    const { rights } = caller;
    this.space = space;
    this.caller = caller;
    this.roots = readableRoots(rights, space);
    this.writable = prefixes(rights, "write", space);
  }

  /** The keyspace as the last status describes it; undefined for a numbered group. */
  get keyspace() {
    return keyspaces.get(this.space);
  }

  get depth() {
    return this.keyspace?.partition_depth ?? 0;
  }

  get keepsHistory() {
    return Boolean(this.keyspace?.history);
  }

  get isSharded() {
    return (this.keyspace?.shards.length ?? 1) > 1;
  }

  /** The staleness of the oldest data, if the last read of any part was a stale one. */
  get staleness() {
    return [...this.#stale.values()].sort((a, b) => (a.since ?? 0) - (b.since ?? 0))[0];
  }

  /** Whether a key is above the partitions. @param {Key} key */
  isAbovePartitions(key) {
    return partitionOf(key, this.depth) === undefined;
  }

  /** The partition of a key, or "" if reading it needs the whole space. @param {Key} key */
  #scopeOf(key) {
    return (this.isSharded && partitionOf(key, this.depth)) || "";
  }

  /** @param {"read" | "write"} verb @param {Key} key */
  may(verb, key) {
    return mayAccess(this.caller.rights, verb, this.space, key);
  }

  /** Why the rules forbid changing a key, or undefined if they allow it. @param {Key} key @param {string} [owner] */
  denial(key, owner) {
    if (this.writable.length === 0)
      return `You may not write in this ${typeof this.space === "number" ? "group" : "keyspace"}.`;
    if (!this.may("write", key)) return `You may write only at or below ${this.writable.map(showKey).join(", ")}.`;
    if (owner && !actingFor(this.caller, owner))
      return "This belongs to another identity, so you need the right to operate to remove or release it.";
    return undefined;
  }

  /** Whether a write can succeed now. @param {Key} key @param {string} [owner] */
  canChange(key, owner) {
    const isCurrent = !this.#stale.has(this.#scopeOf(key));
    return isCurrent && key !== "" && !this.isAbovePartitions(key) && !this.denial(key, owner);
  }

  /**
   * Reads a key. Returns null if it does not exist, and `known` itself if nothing has changed since that was read.
   * Without a quorum, this falls back to a stale read from any replica.
   * @param {Key} key
   * @param {Query} query
   * @param {AbortSignal} [signal]
   * @param {Listing | null} [known]
   * @returns {Promise<Listing | null>}
   */
  async read(key, query, signal, known) {
    // Nodes refuse to count or search below a value.
    if (key && !query.next && (query.count || query.search)) {
      const entry = await this.read(key, { keys_only: true, limit: 1 }, signal);
      if (entry?.kind !== "dir" && entry?.kind !== "lock") return entry;
    }
    const listing = await this.#readBest(key, query, signal, known?.isStale || known?.isImplicit ? undefined : known);
    this.onRead();
    return listing;
  }

  /** @param {Key} key @param {Query} query @param {AbortSignal} [signal] @param {Listing | null} [known] */
  async #readBest(key, query, signal, known) {
    const scope = this.#scopeOf(key);
    // The shard of a partition may work while another one does not.
    if (scope || !unavailable.has(this.space)) {
      try {
        const listing = await this.#get(key, { ...query, timeout: FRESH_TIMEOUT }, signal, known);
        if (unavailable.has(this.space)) this.#stale.delete(scope);
        else this.#stale.clear();
        return listing;
      } catch (error) {
        if (!(error instanceof ApiError && error.lacksQuorum)) throw error;
        unavailable.add(this.space);
      }
    }
    // The status shows when the space is available again.
    refreshStatus();
    const listing = await this.#get(key, { ...query, consistency: "stale" }, signal);
    if (listing || !this.#stale.has(scope)) {
      this.#stale.set(scope, listing?.lag_ms === undefined ? {} : { since: clusterTime() - listing.lag_ms });
    }
    return listing;
  }

  /** @param {Key} key @param {Query} query @param {AbortSignal} [signal] @param {Listing | null} [known] */
  async #get(key, query, signal, known) {
    const headers = known ? { "If-None-Match": `"${known.update_index}"` } : undefined;
    try {
      const json = await request(this.#path(key, query), { headers, signal });
      return json ? toListing(/** @type {KeyNode & KeyPage} */ (json), query.consistency === "stale") : (known ?? null);
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return null;
      throw error;
    }
  }

  /** Yields all nodes of an owner, without values. @param {string} owner @param {AbortSignal} signal */
  async *owned(owner, signal) {
    /** @type {KeyPage} */
    let page = {};
    do {
      const query = { keys_only: true, next: page.next, consistency: unavailable.has(this.space) && "stale" };
      page = /** @type {KeyPage} */ (await request(this.#path(owner, query, "owners"), { signal }));
      yield* (page.nodes ?? []).map((node) => toEntry(node, Boolean(query.consistency)));
    } while (page.next);
  }

  /**
   * All pages of a listing, without values.
   * @param {Key} key
   * @param {Query} query
   * @param {AbortSignal} signal
   */
  async *pages(key, query, signal) {
    let page = await this.read(key, { ...query, keys_only: true }, signal);
    while (page) {
      yield page;
      if (!page.next) return;
      page = await this.read(key, { ...query, keys_only: true, next: page.next }, signal);
    }
  }

  /** @param {Key} key @param {() => void} onChange @param {AbortSignal} signal */
  watch(key, onChange, signal) {
    return watch(this.#path(key, { watch: "state", keys_only: true }), onChange, signal);
  }

  /**
   * Stores a value if the key still has this update index; 0 means that it must not exist. Returns the new index.
   * Callers ask the user before they store an empty value.
   * @param {Key} key
   * @param {Bytes} body
   * @param {number} index
   * @param {Query} [query]
   */
  async put(key, body, index, query = {}) {
    const path = this.#path(key, { ...query, allow_empty: body.length === 0 });
    const result = await write(path, { method: "PUT", body, headers: expecting(index) });
    return /** @type {{ index: number }} */ (result).index;
  }

  /** @param {Key} key @param {Query} query */
  makeDirectory(key, query) {
    return write(this.#path(key, { ...query, dir: true }), { method: "PUT" });
  }

  /**
   * Removes an entry and everything below it, unless any of that has changed.
   * @param {Entry} entry
   * @param {Query} query
   * @param {string} [owner] The owner of the temporary nodes among the removed ones.
   */
  remove({ key, kind, update_index }, query, owner) {
    const path = this.#path(key, { ...query, recursive: kind === "dir", ...(owner && actingFor(this.caller, owner)) });
    return write(path, { method: "DELETE", headers: expecting(update_index) });
  }

  /** Releases a lock, unless it has been granted again since. @param {Entry} holder */
  release({ key, owner = "", fencing_token }) {
    const query = { ...actingFor(this.caller, owner), guard: `${parentOf(key)}:${fencing_token}` };
    return write(this.#path(parentOf(key), query, "locks"), { method: "DELETE" });
  }

  /** @param {Key} key @param {Query} query */
  async exportFile(key, query) {
    const path = this.#path(key, query, "export");
    return /** @type {ExportResult} */ (await request(path, {}, TRANSFER_TIMEOUT_MS));
  }

  /** @param {Key} key @param {ArrayBuffer} body @param {Query} query @param {AbortSignal} [signal] */
  async importFile(key, body, query, signal) {
    const path = this.#path(key, query, "import");
    return /** @type {ImportResult} */ (await request(path, { method: "POST", body, signal }, TRANSFER_TIMEOUT_MS));
  }

  /** @param {Key} key @param {Query} query @param {AbortSignal} signal */
  async history(key, query, signal) {
    const consistency = this.#stale.has(this.#scopeOf(key)) && "stale";
    return /** @type {ChangePage} */ (await request(this.#path(key, { ...query, consistency }, "history"), { signal }));
  }

  /** @param {PlanCall} call @param {Key} key @param {Query} query @param {AbortSignal} signal */
  async preview(call, key, query, signal) {
    const path = this.#path(key, { ...query, dry_run: true, whole_values: true }, call);
    return /** @type {PlanResult} */ (await request(path, { method: "POST", signal }, TRANSFER_TIMEOUT_MS));
  }

  /** @param {PlanCall} call @param {Key} key @param {Query} query With the `plan` of a preview. */
  apply(call, key, query) {
    return write(this.#path(key, query, call), { method: "POST" }, TRANSFER_TIMEOUT_MS);
  }

  /** @param {Key} key @param {Query} query */
  #path(key, { next, ...query }, collection = "keys") {
    // The browser would resolve a key like ".." to another path.
    if (key) checkKey(key);
    const parameters = Object.entries(query)
      .flatMap(([name, values]) => [values].flat().map((value) => ({ name, value })))
      .filter(({ value }) => value)
      .map(({ name, value }) => (value === true ? name : `${name}=${encodeKey(String(value))}`))
      .concat(next ? `after=${next}` : [])
      .join("&");
    return `${kindOf(this.space)}s/${this.space}/${collection}/${encodeKey(key)}${parameters && `?${parameters}`}`;
  }
}

/** @param {KeyName} node @returns {Key} */
export const keyOf = ({ key, key_base64 }) => (key_base64 ? atob(key_base64) : keyOfText(key));

/** @param {ValueText} node */
export const bytesOf = ({ value = "", value_base64 }) =>
  value_base64 ? fromBinary(atob(value_base64)) : fromText(value);

/** @param {number} index @returns {Record<string, string>} */
const expecting = (index) => (index ? { "If-Match": `"${index}"` } : { "If-None-Match": "*" });

/** @param {KeyNode & KeyPage} json @param {boolean} isStale @returns {Listing} */
function toListing({ nodes = [], ...node }, isStale) {
  return { ...toEntry(node, isStale), children: nodes.map((child) => toEntry(child, isStale)), isStale };
}

/** @param {KeyNode} node @param {boolean} isStale @returns {Entry} */
function toEntry(node, isStale) {
  const key = keyOf(node);
  // Time without a quorum does not count against a TTL, so a countdown would be wrong.
  const left = isStale ? undefined : node.ttl_remaining_ms;
  const isImplicit = node.kind === "dir" && node.child_count === undefined;
  return { ...node, key, isImplicit, expiresAt: left === undefined ? undefined : Date.now() + left };
}
