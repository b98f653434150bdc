// A search that advances page by page, so it can stop and continue anywhere.

/** @import { Entry, Query, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { covers, indexOfPart, partBelow, relativeTo } from "../lib/key.js";

export class Search {
  scanned = 0;
  /** The number of keys that are known to exist. This grows as the search finds directories. */
  known = 0;
  found = 0;
  /** @type {string | undefined} */
  #after;
  #roots;
  #store;

  /** @param {Store} store @param {Key} below @param {Key} text */
  constructor(store, below, text) {
    this.below = below;
    this.text = text;
    this.#store = store;
    this.#roots = store.may("read", below) ? [below] : store.roots.filter((root) => covers(below, root));
  }

  get isDone() {
    return this.#roots.length === 0;
  }

  /**
   * Returns the matches of the next page, which may be none.
   * @param {number} limit
   * @param {AbortSignal} signal
   * @returns {Promise<Entry[]>}
   */
  async next(limit, signal) {
    const [root = ""] = this.#roots;
    // The node searches only below a readable prefix. If the prefix itself matches, so does every key in it.
    const rootMatches = indexOfPart(relativeTo(this.below, root), this.text) >= 0;
    // A text with dots may begin above the directory, as the whole name of a key does.
    const search = !rootMatches && (this.text.includes(".") ? partBelow(root, this.text) : this.text);
    const { page, isFirst } = await this.read({ keys_only: true, search, limit }, signal);
    if (!page) return [];
    const candidates = rootMatches && isFirst ? [page, ...page.children] : page.children;
    const matches = candidates.filter(({ key }) => indexOfPart(key, this.text) >= 0);
    this.scanned += page.scanned ?? 0;
    this.known += (page.discovered ?? 0) + (isFirst ? (page.child_count ?? 0) : 0);
    this.found += matches.length;
    return matches;
  }

  /** Reads the next page of a prefix, and says whether it is its first. @param {Query} query @param {AbortSignal} signal */
  async read(query, signal) {
    const isFirst = !this.#after;
    const page = await this.#store.read(this.#roots[0] ?? "", { ...query, recursive: true, next: this.#after }, signal);
    this.#after = page?.next;
    if (!this.#after) this.#roots.shift();
    return { page, isFirst };
  }
}
