// Calls on the keys of one group.

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Caller, KeyNode, KeyPage } from "./types.js" */
import { fromBinary, fromText } from "../lib/bytes.js";
import { checkKey, encodeKey, keyOfText, parentOf } from "../lib/key.js";
import { actingFor, mayAccess, prefixes, readableRoots } from "../lib/rights.js";
import { clusterTime, refreshStatus, statusListeners } from "./cluster.js";
import { ApiError, hasCode, request, write } from "./http.js";
import { watch } from "./watch.js";

/**
 * A node of the tree, with its exact key. `expiresAt` is a time of `Date.now()`.
 * @typedef {KeyNode & { key: Key, expiresAt?: number }} Entry
 * @typedef {Entry & KeyPage & { children: Entry[], isStale: boolean }} Listing
 * @typedef {Record<string, Key | number | boolean | undefined>} Query
 *   `next` takes the token of a page.
 * @typedef {{ since?: number }} Staleness
 *   When the data was last known to be current, on the clock of the cluster.
 */

/** After this time, old data is more useful than none. */
const FRESH_TIMEOUT = "2s";

/** @type {Set<number>} The groups that cannot confirm a read, according to the last status or a failure since. */
let unavailable = new Set();
statusListeners.add(({ groups }) => {
  unavailable = new Set(groups.filter(({ state }) => state === "unavailable").map(({ id }) => id));
});

export class Store {
  /** @type {Staleness | undefined} Set if the last read was a stale one. */
  staleness;
  onRead = () => {};

  /** @param {number} group @param {Caller} caller */
  constructor(group, caller) {
    const { rights } = caller;
    this.group = group;
    this.caller = caller;
    this.roots = readableRoots(rights, group);
    this.writable = prefixes(rights, "write", group);
  }

  /** @param {"read" | "write"} verb @param {Key} key */
  may(verb, key) {
    return mayAccess(this.caller.rights, verb, this.group, key);
  }

  /** Whether a write can succeed now. @param {Key} key @param {string} [owner] */
  canChange(key, owner) {
    return !this.staleness && key !== "" && this.may("write", key) && Boolean(!owner || actingFor(this.caller, owner));
  }

  /**
   * Returns null if the key does not exist, and `known` itself if nothing has changed since it was read.
   * Without a quorum, any replica answers.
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
    const listing = await this.#readBest(key, query, signal, known?.isStale ? undefined : known);
    this.onRead();
    return listing;
  }

  /** @param {Key} key @param {Query} query @param {AbortSignal} [signal] @param {Listing | null} [known] */
  async #readBest(key, query, signal, known) {
    if (!unavailable.has(this.group)) {
      try {
        const listing = await this.#get(key, { ...query, timeout: FRESH_TIMEOUT }, signal, known);
        this.staleness = undefined;
        return listing;
      } catch (error) {
        if (!(error instanceof ApiError && error.lacksQuorum)) throw error;
        unavailable.add(this.group);
      }
    }
    // The status shows when the group is back.
    refreshStatus();
    const listing = await this.#get(key, { ...query, consistency: "stale" }, signal);
    if (listing) this.staleness = listing.lag_ms === undefined ? {} : { since: clusterTime() - listing.lag_ms };
    this.staleness ??= {};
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

  /** All that an owner has, without values. @param {string} owner @param {AbortSignal} signal */
  async *owned(owner, signal) {
    /** @type {KeyPage} */
    let page = {};
    do {
      const query = { keys_only: true, next: page.next, consistency: unavailable.has(this.group) && "stale" };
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
   * Stores a value if the key still has this update index; 0 means that it must not exist. Returns the new one.
   * @param {Key} key
   * @param {Bytes} body
   * @param {number} index
   * @param {Query} [query]
   */
  async put(key, body, index, query = {}) {
    const result = await write(this.#path(key, query), { method: "PUT", body, headers: expecting(index) });
    return /** @type {{ index: number }} */ (result).index;
  }

  /** @param {Key} key @param {Query} query */
  makeDirectory(key, query) {
    return write(this.#path(key, { ...query, dir: true }), { method: "PUT" });
  }

  /**
   * Removes an entry and everything below it, unless any of that has changed.
   * @param {Entry} entry
   * @param {string} [owner] Of the temporary nodes among them.
   */
  remove({ key, kind, update_index }, owner) {
    const path = this.#path(key, { recursive: kind === "dir", ...(owner && actingFor(this.caller, owner)) });
    return write(path, { method: "DELETE", headers: expecting(update_index) });
  }

  /** Releases a lock, unless it has been granted again since. @param {Entry} holder */
  release({ key, owner = "", fencing_token }) {
    const query = { ...actingFor(this.caller, owner), guard: `${parentOf(key)}:${fencing_token}` };
    return write(this.#path(parentOf(key), query, "locks"), { method: "DELETE" });
  }

  /** @param {Key} key @param {Query} query */
  #path(key, { next, ...query }, collection = "keys") {
    // The browser would resolve a key like ".." to another path.
    if (key) checkKey(key);
    const parameters = Object.entries(query)
      .filter(([, value]) => value)
      .map(([name, value]) => (value === true ? name : `${name}=${encodeKey(String(value))}`))
      .concat(next ? `after=${next}` : [])
      .join("&");
    return `groups/${this.group}/${collection}/${encodeKey(key)}${parameters && `?${parameters}`}`;
  }
}

/** @param {Entry} entry */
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
  const key = node.key_base64 ? atob(node.key_base64) : keyOfText(node.key);
  // Time without a quorum does not count against a TTL, so a countdown would be wrong.
  const left = isStale ? undefined : node.ttl_remaining_ms;
  return { ...node, key, expiresAt: left === undefined ? undefined : Date.now() + left };
}
