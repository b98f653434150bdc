// The model of the tree. An open directory knows how many children it has, but holds only a window of them around
// the visible rows. So memory does not depend on the size of a directory, and any row is one request away.

/** @import { Key } from "../lib/key.js" */
/** @import { Listing } from "../api/store.js" */
import { clamp, sum } from "../lib/numbers.js";

/**
 * @typedef {Pick<Listing, "key" | "kind" | "child_count" | "owner"> & { isImplicit?: boolean }} Item
 * @typedef {{ start: number, items: Item[], count: number, basis?: Listing | null, after?: Key }} Window
 *   `basis` is the read from which the positions are derived. In an implicit directory, `count` covers only the
 *   children that are known so far, and the window is anchored after the child `after`.
 * @typedef {{ branch: Branch, position: number, item: Item | undefined }} Row
 */

export class Branch {
  /** @type {Window} */
  window = { start: 0, items: [], count: 0 };
  /** @type {Branch[]} The open children, in order. */
  branches = [];
  /** The depth of the children. */
  level = 1;
  isImplicit = false;

  /** @param {Key} key @param {Branch} [parent] @param {number} position Among the children of the parent. */
  constructor(key, parent, position = 0) {
    this.key = key;
    this.parent = parent;
    this.position = position;
    if (parent) this.level = parent.level + 1;
  }

  /** The number of rows below this directory. @returns {number} */
  get size() {
    return this.window.count + sum(this.branches, (branch) => branch.size);
  }

  /** @param {number} position */
  itemAt(position) {
    return this.window.items[position - this.window.start];
  }

  /** The position of a child, if it is in the window. @param {Key} key */
  positionOf(key) {
    const at = this.window.items.findIndex((item) => item.key === key);
    return at < 0 ? undefined : this.window.start + at;
  }

  /** @param {number} index Among the rows below this directory. @returns {Row} */
  rowAt(index) {
    let position = index;
    for (const branch of this.branches) {
      if (position <= branch.position) break;
      const { size } = branch;
      if (position <= branch.position + size) return branch.rowAt(position - branch.position - 1);
      position -= size;
    }
    return { branch: this, position, item: this.itemAt(position) };
  }

  /**
   * The row of a child in the whole tree.
   * @param {number} position
   * @returns {number}
   */
  indexOf(position) {
    const first = this.parent ? this.parent.indexOf(this.position) + 1 : 0;
    return first + position + sum(this.branches, (branch) => (branch.position < position ? branch.size : 0));
  }

  /** @param {Key} key */
  opened(key) {
    return this.branches.find((branch) => branch.key === key);
  }

  /** @param {Item} item @param {number} position */
  open({ key, isImplicit, child_count = isImplicit ? 1 : 0 }, position) {
    const existing = this.opened(key);
    if (existing) return existing;
    const branch = new Branch(key, this, position);
    branch.window.count = child_count;
    this.branches = [...this.branches, branch].sort((a, b) => (a.key < b.key ? -1 : 1));
    return branch;
  }

  /** @param {Key} key */
  close(key) {
    this.branches = this.branches.filter((branch) => branch.key !== key);
  }

  /** Replaces the window, in which open children may have moved or disappeared. @param {Window} window */
  update(window) {
    this.window = window;
    for (const branch of this.branches) {
      const position = this.positionOf(branch.key) ?? this.#positionOutside(branch);
      if (position === undefined) this.close(branch.key);
      else branch.position = position;
    }
  }

  /** Frees the windows of all directories but these. @param {Set<Branch>} needed */
  keepOnly(needed) {
    if (!needed.has(this)) this.window = { start: 0, items: [], count: this.window.count };
    for (const branch of this.branches) branch.keepOnly(needed);
  }

  /**
   * Estimates the position of an open child outside the window, where its row is not visible. Returns undefined if the
   * child is gone.
   * @param {Branch} branch
   */
  #positionOutside({ key, position }) {
    const { start, items, count } = this.window;
    const end = start + items.length;
    if (start > 0 && count > 0 && items.every((item) => key < item.key)) {
      return Math.min(position, start - 1, count - 1);
    }
    if (end < count && items.every((item) => key > item.key)) return clamp(position, end, count - 1);
    return undefined;
  }
}
