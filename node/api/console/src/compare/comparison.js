// Compares two directories with a merge join of their listings. It holds one page of each, and can pause anywhere.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { Budget } from "../lib/budget.js";
import { covers, relativeTo } from "../lib/key.js";
import { placeOf } from "../lib/space.js";

/**
 * @typedef {{ store: Pick<Store, "space" | "read">, key: Key }} Directory
 * @typedef {{ name: Key, left?: Entry, right?: Entry }} Difference `name` is the path below both directories.
 */

/** The permanent keys below a directory, in the order of a listing. */
class Walk {
  /** @type {Entry[]} The rest of the page in reverse order, so that the next entry is the last. */
  ahead = [];
  isRead = false;
  /** The number of skipped temporary nodes and locks, not counting the keys below them. */
  leftOut = 0;
  /** @type {string | undefined} */
  #after;
  /** @type {Key | undefined} */
  #lastLeftOut;

  /** @param {Directory} directory */
  constructor(directory) {
    this.directory = directory;
  }

  get needsPage() {
    return this.ahead.length === 0 && !this.isRead;
  }

  /** The name of the next key. */
  get name() {
    const entry = this.ahead.at(-1);
    return entry && relativeTo(this.directory.key, entry.key);
  }

  /** @param {Budget} budget @param {AbortSignal} signal */
  async load(budget, signal) {
    const { store, key } = this.directory;
    const page = await store.read(key, { recursive: true, next: this.#after }, signal);
    // With a mistyped name, every key would seem to be missing.
    if (page?.kind !== "dir") throw new Error(`There is no directory ${placeOf(store.space, key)}.`);
    budget.spend(page.children);
    this.ahead = page.children.filter((entry) => this.#isPermanent(entry)).reverse();
    this.#after = page.next;
    this.isRead = !page.next;
  }

  /** @param {Entry} entry */
  #isPermanent({ key, kind, owner }) {
    if (this.#lastLeftOut && covers(this.#lastLeftOut, key)) return false;
    if (!owner && kind !== "lock") return true;
    this.#lastLeftOut = key;
    this.leftOut++;
    return false;
  }
}

export class Comparison {
  budget = new Budget();
  counts = { different: 0, left: 0, right: 0, same: 0 };
  #left;
  #right;

  /** @param {Directory} left @param {Directory} right */
  constructor(left, right) {
    this.#left = new Walk(left);
    this.#right = new Walk(right);
  }

  get isDone() {
    return [this.#left, this.#right].every((walk) => walk.isRead && walk.ahead.length === 0);
  }

  get leftOut() {
    return this.#left.leftOut + this.#right.leftOut;
  }

  /** Returns the differences up to the end of a page, which may be none. @param {number} limit @param {AbortSignal} signal */
  async next(limit, signal) {
    const walks = [this.#left, this.#right];
    for (const walk of walks) if (walk.needsPage) await walk.load(this.budget, signal);
    /** @type {Difference[]} */
    const differences = [];
    while (differences.length < limit && !this.isDone && !walks.some((walk) => walk.needsPage)) {
      const pair = this.#takePair();
      const verdict = verdictOf(pair);
      if (verdict) this.counts[verdict]++;
      if (verdict && verdict !== "same") differences.push(pair);
    }
    return differences;
  }

  /** @returns {Difference} */
  #takePair() {
    const [a, b] = [this.#left.name, this.#right.name];
    const name = (a && (!b || inOrder(a) < inOrder(b)) ? a : b) ?? "";
    const take = (/** @type {Walk} */ walk) => (walk.name === name ? walk.ahead.pop() : undefined);
    return { name, left: take(this.#left), right: take(this.#right) };
  }
}

/** The sort key of a listing, which has the content of "a" before "a-b". @param {Key} name */
const inOrder = (name) => name.replaceAll(".", "\0");

/** Classifies a pair. A directory gets no verdict if its content gets one. @param {Difference} pair */
function verdictOf({ left, right }) {
  if (left && right) {
    if (left.kind !== right.kind) return "different";
    if (left.kind === "dir") return undefined;
    return left.value === right.value && left.value_base64 === right.value_base64 ? "same" : "different";
  }
  const only = left ?? right;
  if (only?.kind === "dir" && only.child_count !== 0) return undefined;
  return left ? "left" : "right";
}
