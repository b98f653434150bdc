// Finds lock entries and temporary nodes, with a bounded amount of work.

/** @import { Entry } from "../api/store.js" */
/** @import { Caller, Group } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { readStatus } from "../api/cluster.js";
import { ApiError } from "../api/http.js";
import { Store } from "../api/store.js";
import { number, plural } from "../lib/format.js";
import { parentOf, partBelow } from "../lib/key.js";
import { readableGroups } from "../lib/rights.js";
import { matching } from "./owners.js";

/** @typedef {Entry & { group: number }} Owned */

const GROUPS_MAX = 32;
const GROUPS_AT_ONCE = 4;
const ENTRIES_MAX = 10_000;

/**
 * `gaps` has a sentence for each reason why entries may be missing.
 * @param {Caller} caller
 * @param {number | undefined} group
 * @param {Key} search
 * @param {AbortSignal} signal
 */
export async function collect(caller, group, search, signal) {
  const readable = readableGroups(caller.rights, (await readStatus(signal)).groups);
  const likelyFirst = readable.filter(mayHaveEntries).sort((a, b) => Number(!a.temporary) - Number(!b.temporary));
  const ids = group ? [group] : likelyFirst.map(({ id }) => id);
  const stores = ids.slice(0, GROUPS_MAX).map((id) => new Store(id, caller));
  // Nodes cannot search labels. They search keys and ids, which finds those beyond the limit too.
  const first = await gather(stores, (store) => entriesIn(store, "", signal));
  const more = first.isCut && search ? await gather(stores, (store) => searchIn(store, search, signal)) : first;
  const limit = `${number(ENTRIES_MAX)} keys`;
  const gaps = [
    ids.length > GROUPS_MAX &&
      `It covers ${GROUPS_MAX} of ${number(ids.length)} groups; choose a group to see another one.`,
    first.silent > 0 && `No replica answers for ${plural(first.silent, "group")}.`,
    more.isCut && `It ends after ${limit}; choose a group or filter by key.`,
    first.isCut && !more.isCut && `It compares the labels of owners only for the first ${limit}.`,
  ].filter(Boolean);
  const entries = [...new Map([...first.entries, ...more.entries]).values()].sort((a, b) => a.group - b.group);
  return { entries: matching(entries, search), gaps, stores };
}

/** Without a quorum, even a count of 0 may be out of date. @param {Group} group */
const mayHaveEntries = ({ temporary, state }) => temporary !== 0 || state === "unavailable";

/** @param {Store[]} stores @param {(store: Store) => AsyncGenerator<Entry>} read */
async function gather(stores, read) {
  const found = { entries: /** @type {Map<string, Owned>} */ (new Map()), isCut: false, silent: 0 };
  /** @param {Store} store */
  async function add(store) {
    try {
      for await (const entry of read(store)) {
        found.isCut = found.entries.size === ENTRIES_MAX;
        if (found.isCut) return;
        found.entries.set(`${store.group} ${entry.key}`, { ...entry, group: store.group });
      }
    } catch (error) {
      if (!(error instanceof ApiError && error.lacksQuorum)) throw error;
      found.silent++;
    }
  }
  for (let at = 0; at < stores.length && !found.isCut; at += GROUPS_AT_ONCE) {
    await Promise.all(stores.slice(at, at + GROUPS_AT_ONCE).map(add));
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
    // The place of a waiter follows from the whole queue.
    const waits = entry.kind === "lock_entry" && entry.fencing_token === undefined;
    yield* waits ? entriesIn(store, "", signal, [parentOf(entry.key)]) : [entry];
  }
}
