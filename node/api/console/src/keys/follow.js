// Keeps one key up to date.

/** @import { Listing, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { poll } from "../lib/tasks.js";

const CHILDREN_SHOWN = 50;
/** A lock is read as a whole, because its entries are ordered by owner, and any of them can be the holder. */
const LOCK_ENTRIES_MAX = 10_000;

/**
 * Polls a key. A value is also read whenever a watch reports a change; busy directories change too often for that.
 * @param {Store} store
 * @param {Key} key
 * @param {(entry: Listing | null) => void} onRead
 * @param {{ signal: AbortSignal, report: (error?: unknown) => void }} options
 * @returns {() => void} Brings the next read forward.
 */
export function follow(store, key, onRead, { signal, report }) {
  /** @type {Listing | null} */
  let entry = null;
  let isWatching = false;
  async function read() {
    entry = await readAgain(store, key, entry, signal);
    onRead(entry);
    if (isWatching || entry?.kind === "dir" || store.isAbovePartitions(key)) return;
    isWatching = true;
    store.watch(key, readSoon, signal);
  }
  const readSoon = poll(read, { everyMs: 2000, signal, report });
  return readSoon;
}

/** @param {Store} store @param {Key} key @param {Listing | null} known @param {AbortSignal} signal */
async function readAgain(store, key, known, signal) {
  // Renewing a TTL changes no index, so a conditional read would miss it.
  if (known?.kind === "lock") return store.read(key, { limit: LOCK_ENTRIES_MAX }, signal);
  if (known?.owner) {
    const fresh = await store.read(key, { keys_only: true, limit: 1 }, signal);
    if (fresh?.update_index === known.update_index) return { ...known, expiresAt: fresh.expiresAt };
  }
  return store.read(key, { limit: CHILDREN_SHOWN }, signal, known);
}
