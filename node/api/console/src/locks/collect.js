// Finds lock entries and temporary nodes, with a bounded amount of work.

/** @import { Entry } from "../api/store.js" */
/** @import { Caller } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space, SpaceStatus } from "../lib/space.js" */
import { readStatus } from "../api/cluster.js";
import { ApiError } from "../api/http.js";
import { Store } from "../api/store.js";
import { number } from "../lib/format.js";
import { parentOf, partBelow } from "../lib/key.js";
import { mayAccess, readableSpaces } from "../lib/rights.js";
import { countSpaces, spacesOf, uniqueName } from "../lib/space.js";
import { matching } from "./owners.js";

/** @typedef {Entry & { space: Space }} Owned */

const SPACES_MAX = 32;
const SPACES_AT_ONCE = 4;
const ENTRIES_MAX = 10_000;

/**
 * Collects the entries. In the result, `gaps` has a sentence for each reason why some may be missing.
 * @param {Caller} caller
 * @param {Space | undefined} space
 * @param {Key} search
 * @param {AbortSignal} signal
 */
export async function collect(caller, space, search, signal) {
  const status = await readStatus(signal);
  const readable = readableSpaces(caller.rights, status);
  const asked = space ? [space] : spacesOf(status).map(({ id }) => id);
  const likelyFirst = readable.filter(mayHaveEntries).sort((a, b) => Number(!a.temporary) - Number(!b.temporary));
  const ids = space ? [space] : likelyFirst.map(({ id }) => id);
  const stores = ids.slice(0, SPACES_MAX).map((id) => new Store(id, caller));
  // Nodes cannot search labels, so those are filtered here. If the list is cut, nodes also search keys and ids.
  const first = await gather(stores, (store) => entriesIn(store, "", signal));
  const more = first.isCut && search ? await gather(stores, (store) => searchIn(store, search, signal)) : first;
  const limit = `${number(ENTRIES_MAX)} keys`;
  const gaps = [
    asked.some((id) => !mayAccess(caller.rights, "read", id, "")) && "It has only the keys that you may read.",
    ids.length > SPACES_MAX &&
      `It covers ${SPACES_MAX} of ${number(ids.length)} keyspaces and groups; choose one to see it.`,
    first.silent.length > 0 && `No replica answers for ${countSpaces(first.silent)}.`,
    more.isCut && `It ends after ${limit}; choose a keyspace or group, or filter by key.`,
    first.isCut && !more.isCut && `It compares the labels of owners only for the first ${limit}.`,
  ].filter(Boolean);
  const entries = [...new Map([...first.entries, ...more.entries]).values()].sort(
    (a, b) => ids.indexOf(a.space) - ids.indexOf(b.space),
  );
  return { entries: matching(entries, search), gaps, stores };
}

/** Without a quorum, even a count of 0 may be out of date. @param {SpaceStatus} space */
const mayHaveEntries = ({ temporary, state }) => temporary !== 0 || state === "unavailable";

/** @param {Store[]} stores @param {(store: Store) => AsyncGenerator<Entry>} read */
async function gather(stores, read) {
  const found = {
    entries: /** @type {Map<string, Owned>} */ (new Map()),
    isCut: false,
    silent: /** @type {Store[]} */ ([]),
  };
  /** @param {Store} store */
  async function add(store) {
    try {
      for await (const entry of read(store)) {
        found.isCut = found.entries.size === ENTRIES_MAX;
        if (found.isCut) return;
        found.entries.set(`${uniqueName(store.space)} ${entry.key}`, { ...entry, space: store.space });
      }
    } catch (error) {
      if (!(error instanceof ApiError && error.lacksQuorum)) throw error;
      found.silent.push(store);
    }
  }
  for (let at = 0; at < stores.length && !found.isCut; at += SPACES_AT_ONCE) {
    await Promise.all(stores.slice(at, at + SPACES_AT_ONCE).map(add));
  }
  return found;
}

/** @param {Store} store @param {Key} search @param {AbortSignal} signal @returns {AsyncGenerator<Entry>} */
async function* entriesIn(store, search, signal, roots = store.roots) {
  for (const root of roots) {
    const query = { recursive: true, temporary: true, search: partBelow(root, search) };
    for await (const page of store.pages(root, query, signal)) yield* page.owner ? [page] : page.children;
  }
}

/** @param {Store} store @param {Key} search @param {AbortSignal} signal @returns {AsyncGenerator<Entry>} */
async function* searchIn(store, search, signal) {
  yield* entriesIn(store, search, signal);
  if (!/^[0-9a-f]{32}$/.test(search) || !store.may("read", "")) return;
  for await (const entry of store.owned(search, signal)) {
    // A waiter's position can be computed only from the whole queue.
    const waits = entry.kind === "lock_entry" && entry.fencing_token === undefined;
    yield* waits ? entriesIn(store, "", signal, [parentOf(entry.key)]) : [entry];
  }
}
