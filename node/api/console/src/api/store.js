// Calls on the keys of one group.

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Caller, KeyNode, KeyPage } from "./types.js" */
import { fromBinary, fromText } from "../lib/bytes.js";
import { checkKey, decodeKey, encodeKey, keyOfText } from "../lib/key.js";
import { mayAccess, prefixes, readableRoots } from "../lib/rights.js";
import { hasCode, request, write } from "./http.js";
import { watch } from "./watch.js";

/**
 * A node of the tree, with its exact key. `expiresAt` is a time of `Date.now()`.
 * @typedef {KeyNode & { key: Key, expiresAt?: number }} Entry
 * @typedef {Entry & KeyPage & { children: Entry[] }} Listing
 * @typedef {Record<string, Key | number | boolean | undefined>} Query
 */

export class Store {
  /** @param {number} group @param {Caller} caller */
  constructor(group, { rights }) {
    this.group = group;
    this.rights = rights;
    this.roots = readableRoots(rights, group);
    this.mayCreate = prefixes(rights, "write", group).length > 0;
  }

  /** @param {"read" | "write"} verb @param {Key} key */
  may(verb, key) {
    return mayAccess(this.rights, verb, this.group, key);
  }

  /**
   * Returns null if the key does not exist, and `known` itself if nothing has changed since it was read.
   * @param {Key} key
   * @param {Query} query
   * @param {AbortSignal} [signal]
   * @param {Listing | null} [known]
   * @returns {Promise<Listing | null>}
   */
  async read(key, query, signal, known) {
    const headers = known ? { "If-None-Match": `"${known.update_index}"` } : undefined;
    try {
      const json = await request(this.#path(key, query), { headers, signal });
      return json ? toListing(/** @type {KeyNode & KeyPage} */ (json)) : (known ?? null);
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return null;
      throw error;
    }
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
      page = await this.read(key, { ...query, keys_only: true, after: page.next }, signal);
    }
  }

  /** @param {Key} key @param {() => void} onChange @param {AbortSignal} signal */
  watch(key, onChange, signal) {
    return watch(this.#path(key, { watch: "state", keys_only: true }), onChange, signal);
  }

  /**
   * Stores a value if the key still has this update index; 0 means that it must not exist.
   * @param {Key} key
   * @param {Bytes} body
   * @param {number} index
   * @param {Query} [query]
   */
  put(key, body, index, query = {}) {
    return write(this.#path(key, query), { method: "PUT", body, headers: expecting(index) });
  }

  /** @param {Key} key @param {Query} query */
  makeDirectory(key, query) {
    return write(this.#path(key, { ...query, dir: true }), { method: "PUT" });
  }

  /** Removes an entry and everything below it, unless any of that has changed. @param {Entry} entry */
  remove({ key, kind, owner, update_index }) {
    const path = this.#path(key, { recursive: kind === "dir", owner });
    return write(path, { method: "DELETE", headers: expecting(update_index) });
  }

  /** @param {Key} key @param {Query} query */
  #path(key, query) {
    // The browser would resolve a key like ".." to another path.
    if (key) checkKey(key);
    const parameters = Object.entries(query)
      .filter(([, value]) => value)
      .map(([name, value]) => (value === true ? name : `${name}=${encodeKey(String(value))}`))
      .join("&");
    return `groups/${this.group}/keys/${encodeKey(key)}${parameters && `?${parameters}`}`;
  }
}

/** @param {Entry} entry */
export const bytesOf = ({ value = "", value_base64 }) =>
  value_base64 ? fromBinary(atob(value_base64)) : fromText(value);

/** @param {number} index @returns {Record<string, string>} */
const expecting = (index) => (index ? { "If-Match": `"${index}"` } : { "If-None-Match": "*" });

/** @param {KeyNode & KeyPage} json @returns {Listing} */
function toListing({ nodes = [], next, ...node }) {
  return { ...toEntry(node), children: nodes.map(toEntry), next: next && decodeKey(next) };
}

/** @param {KeyNode} node @returns {Entry} */
function toEntry(node) {
  const key = node.key_base64 ? atob(node.key_base64) : keyOfText(node.key);
  return {
    ...node,
    key,
    expiresAt: node.ttl_remaining_ms === undefined ? undefined : Date.now() + node.ttl_remaining_ms,
  };
}
