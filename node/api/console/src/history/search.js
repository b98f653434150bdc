// Reads the pages of a history, and keeps the changes that contain a text.

/** @import { Query, Store } from "../api/store.js" */
/** @import { ChangePage, KeyChange } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { keyOf } from "../api/store.js";
import { dateTime, plural } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { authorOf } from "./writes.js";

/** A run ends with this many further rows, or after this many pages of up to 1 MiB. */
const ROWS_PER_RUN = 100;
const PAGES_PER_RUN = 16;
const FILTERED_PAGE_LENGTH = 2000;

export class HistorySearch {
  found = 0;
  #examined = 0;
  /** @type {KeyChange[]} Read, but not yet returned. */
  #waiting = [];
  /** @type {ChangePage | undefined} */
  #page;
  #read;
  #text;

  /** @param {Store} store @param {Key} key @param {Query} query @param {string} text */
  constructor(store, key, query, text) {
    this.#text = text.trim().toLowerCase();
    const limit = this.#text ? FILTERED_PAGE_LENGTH : ROWS_PER_RUN;
    this.#read = (/** @type {AbortSignal} */ signal) =>
      store.history(key, { ...query, limit, next: this.#page?.next }, signal);
  }

  get #hasReadAll() {
    return Boolean(this.#page && !this.#page.next);
  }

  get isDone() {
    return this.#hasReadAll && this.#waiting.length === 0;
  }

  /** @param {AbortSignal} signal */
  async next(signal) {
    for (let pages = 0; pages < PAGES_PER_RUN && this.#waiting.length < ROWS_PER_RUN && !this.#hasReadAll; pages++) {
      this.#page = await this.#read(signal);
      this.#examined += this.#page.changes.length;
      this.#waiting.push(...this.#page.changes.filter((change) => this.#matches(change)));
    }
    const changes = this.#waiting.splice(0, ROWS_PER_RUN);
    this.found += changes.length;
    return changes;
  }

  /** @param {KeyChange} change */
  #matches(change) {
    const texts = [showKey(keyOf(change)), authorOf(change), change.reason ?? ""];
    return texts.some((text) => text.toLowerCase().includes(this.#text));
  }

  describe() {
    if (!this.#page) return "";
    const among = this.#text ? ` among ${plural(this.#examined, "change")}` : "";
    const count = this.#text ? plural(this.found, "match", "matches") : plural(this.found, "change");
    return `${count}${among}${this.isDone ? "" : " so far"}. The history begins at ${dateTime(this.#page.horizon.time_ms)}.`;
  }
}
