// Fills the model of the tree from the store.

/** @import { Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Item, Row, Window } from "./branch.js" */
import { pathTo } from "../lib/key.js";
import { clamp } from "../lib/numbers.js";
import { Branch } from "./branch.js";

const WINDOW_ROWS = 500;
const ROWS_BEFORE = 150;
/** The next window is loaded when the visible rows are this close to the edge. */
const LOOKAHEAD_ROWS = 50;

/** Whether a row and its neighbours are loaded. @param {Row} row */
export function isLoaded({ branch, position }) {
  return [-LOOKAHEAD_ROWS, LOOKAHEAD_ROWS].every((step) =>
    branch.itemAt(clamp(position + step, 0, branch.window.count - 1)),
  );
}

export class TreeLoader {
  root = new Branch("");
  #store;
  #signal;

  /** @param {Store} store @param {AbortSignal} signal */
  constructor(store, signal) {
    this.#store = store;
    this.#signal = signal;
  }

  /** Loads or refreshes the directories that these rows show. @param {Row[]} rows */
  async load(rows) {
    // An open directory without children has no rows, but may get some.
    const needed = new Set([
      this.root,
      ...rows.flatMap(({ branch, item }) => [branch, (item && branch.opened(item.key)) ?? branch]),
    ]);
    this.root.keepOnly(needed);
    const loads = [...needed].map((branch) => {
      const own = rows.filter((row) => row.branch === branch);
      return own.every(isLoaded) ? this.#refresh(branch) : this.#moveTo(branch, own[0]?.position ?? 0);
    });
    await Promise.all(loads);
  }

  /** Opens the directories down to a key, and returns its row if it exists. @param {Key} key */
  async reveal(key) {
    let branch = this.root;
    for (const step of pathTo(key).filter((step) => this.#store.may("read", step))) {
      const position = branch.positionOf(step) ?? (await this.#find(branch, step));
      const item = position !== undefined && branch.itemAt(position);
      if (!item) break;
      if (step === key) return branch.indexOf(position);
      branch = branch.open(item, position);
    }
    return undefined;
  }

  /**
   * Derives the position of a child from the number of children after it.
   * @param {Branch} branch
   * @param {Key} key
   */
  async #find(branch, key) {
    await this.#refresh(branch);
    const { items, count } = branch.window;
    if (branch.positionOf(key) === undefined && items.length < count) {
      const [all, later] = await Promise.all([
        branch.isImplicit ? this.#count(branch) : count,
        this.#count(branch, key),
      ]);
      await this.#moveTo(branch, all - 1 - later);
    }
    return branch.positionOf(key);
  }

  /** @param {Branch} branch @param {Key} [after] */
  async #count(branch, after) {
    let count = 0;
    for await (const page of this.#store.pages(branch.key, { after, count: true }, this.#signal)) {
      count += page.matched ?? 0;
    }
    return count;
  }

  /** @param {Branch} branch */
  async #refresh(branch) {
    const { start, after } = branch.window;
    // An implicit directory has no index, so every refresh is a full read. To avoid skipping from the first child, the
    // window drops its own first child and continues after that.
    const wouldSkip = branch.isImplicit && start > 0 && !after;
    branch.update(await this.#read(branch, wouldSkip ? start + 1 : start));
  }

  /** @param {Branch} branch @param {number} position */
  async #moveTo(branch, position) {
    branch.update(await this.#read(branch, Math.max(0, position - ROWS_BEFORE)));
  }

  /** @param {Branch} branch @param {number} start @returns {Promise<Window>} */
  async #read(branch, start) {
    const { key, window } = branch;
    if (!this.#store.may("read", key)) return this.#readRoots();
    // Continuing after a known key costs the node far less than skipping from the first one.
    const after = start === window.start ? window.after : branch.itemAt(start - 1)?.key;
    const known = start === window.start ? window.basis : undefined;
    const query = { keys_only: true, limit: WINDOW_ROWS, after, skip: !after && start };
    const first = await this.#store.read(key, query, this.#signal, known);
    if (first === known) return window;
    const items = [...(first?.children ?? [])];
    let next = first?.next;
    // Long keys fill a page before they fill the window.
    while (next && items.length < WINDOW_ROWS) {
      const page = await this.#store.read(
        key,
        { keys_only: true, limit: WINDOW_ROWS - items.length, next },
        this.#signal,
      );
      items.push(...(page?.children ?? []));
      next = page?.next;
    }
    branch.isImplicit = Boolean(first?.isImplicit);
    if (!branch.isImplicit)
      return { start, items, count: first?.child_count ?? 0, basis: after ? window.basis : first };
    if (start > 0 && items.length === 0) return { start: 0, items, count: await this.#count(branch) };
    // Counting would walk all shards, so the directory grows as the user scrolls.
    const end = start + items.length;
    return { start, items, count: next ? Math.max(window.count, end + 1) : end, after };
  }

  /**
   * For a caller who cannot list the root, the readable prefixes take the place of its children.
   * @returns {Promise<Window>}
   */
  async #readRoots() {
    /** @type {(key: Key) => Promise<Item>} */
    const read = async (key) =>
      (await this.#store.read(key, { keys_only: true, limit: 1 }, this.#signal)) ?? { key, kind: "dir" };
    const items = await Promise.all(this.#store.roots.map(read));
    return { start: 0, items, count: items.length };
  }
}
