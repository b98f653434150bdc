// Reads the pages of a history, and keeps the changes that contain a text.

/** @import { Query, Store } from "../api/store.js" */
/** @import { ChangePage, KeyChange, Write } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { keyOf } from "../api/store.js";
import { dateTime, plural } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { labelText } from "../lib/label.js";

/** A run ends with this many further rows, or after this many pages of up to 1 MiB. */
const ROWS_PER_RUN = 100;
const PAGES_PER_RUN = 16;
const FILTERED_PAGE_LENGTH = 2000;
/** A write with more changes is folded into one row, because it would push the others off the screen. */
const FOLD_ABOVE = 20;

/**
 * The pages of the history, or those of one folded write.
 * @typedef {{ write?: Write, page?: ChangePage, unread: KeyChange[] }} Source
 */

/** Identifies a write. The index is not enough, because several callers can share one. @param {Write} write */
export const idOf = ({ index, author, reason }) => JSON.stringify([index, author, reason]);

/** The number of keys that a row stands for. @param {KeyChange} change */
export const keysOf = ({ folded }) => (folded ? folded.created + folded.changed + folded.removed : 1);

export class HistorySearch {
  found = 0;
  #examined = 0;
  /** @type {KeyChange[]} Found, but not yet returned. */
  #waiting = [];
  /** @type {Source[]} A stack, whose last source is being read. */
  #sources;
  /** @type {number | undefined} */
  #horizonMs;
  #store;
  #key;
  #query;
  #text;

  /** @param {Store} store @param {Key} key @param {Query} query @param {string} text @param {Write} [write] */
  constructor(store, key, query, text, write) {
    this.#store = store;
    this.#key = key;
    this.#query = query;
    this.#text = text.trim().toLowerCase();
    this.#sources = [{ write, unread: [] }];
  }

  get isDone() {
    return this.#sources.length === 0;
  }

  /** A search for the changes that a folded write stands for. @param {Write} write */
  unfold(write) {
    return new HistorySearch(this.#store, this.#key, this.#query, "", write);
  }

  /** @param {AbortSignal} signal */
  async next(signal) {
    let pages = 0;
    for (let source = this.#sources.at(-1); source; source = this.#sources.at(-1)) {
      if (source.page && !source.page.next && source.unread.length === 0) this.#sources.pop();
      else if (this.#waiting.length >= ROWS_PER_RUN) break;
      else if (source.unread.length > 0) this.#examine(/** @type {KeyChange} */ (source.unread.shift()));
      else if (pages++ < PAGES_PER_RUN) await this.#read(source, signal);
      else break;
    }
    const changes = this.#waiting.splice(0);
    for (const change of changes) this.found += keysOf(change);
    return changes;
  }

  /** @param {Source} source @param {AbortSignal} signal */
  async #read(source, signal) {
    const { write } = source;
    const limit = this.#text ? FILTERED_PAGE_LENGTH : ROWS_PER_RUN;
    const selection = write ? { index: write.index, until: false } : { fold_above: FOLD_ABOVE };
    const query = { ...this.#query, ...selection, limit, next: source.page?.next };
    source.page = await this.#store.history(this.#key, query, signal);
    source.unread = source.page.changes.filter((change) => !write || idOf(change) === idOf(write));
    this.#horizonMs = source.page.horizon.time_ms;
  }

  /** A folded write that does not match as a whole is searched key by key. @param {KeyChange} change */
  #examine(change) {
    const texts = [showKey(keyOf(change.folded ?? change)), labelText(change.author), change.reason ?? ""];
    const isMatch = texts.some((text) => text.toLowerCase().includes(this.#text));
    if (isMatch) this.#waiting.push(change);
    if (change.folded && !isMatch) this.#sources.push({ write: change, unread: [] });
    else this.#examined += keysOf(change);
  }

  describe() {
    if (this.#horizonMs === undefined) return "";
    const among = this.#text ? ` among ${plural(this.#examined, "change")}` : "";
    const count = this.#text ? plural(this.found, "match", "matches") : plural(this.found, "change");
    return `${count}${among}${this.isDone ? "" : " so far"}. The history begins at ${dateTime(this.#horizonMs)}.`;
  }
}
