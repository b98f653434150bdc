// Limits the data that one click makes the nodes send, because a value search or a comparison reads every value below a
// directory.

/** @import { Entry } from "../api/store.js" */

const KEYS_MAX = 50_000;
const BYTES_MAX = 16 << 20;

export class Budget {
  #keys = 0;
  /** The size of the keys and values so far. A character of text counts as one byte. */
  bytes = 0;
  #renewedAt = 0;

  /** @param {Pick<Entry, "key" | "value" | "value_base64">[]} entries */
  spend(entries) {
    this.#keys += entries.length;
    for (const { key, value, value_base64 } of entries) this.bytes += key.length + (value ?? value_base64 ?? "").length;
  }

  get isSpent() {
    return this.#keys >= KEYS_MAX || this.bytes - this.#renewedAt >= BYTES_MAX;
  }

  renew() {
    this.#keys = 0;
    this.#renewedAt = this.bytes;
  }
}
