// Finds lock entries and temporary nodes, with a bounded amount of work.

/** @import { Entry } from "../api/store.js" */
/** @import { Caller, Group } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { readStatus } from "../api/cluster.js";
import { Store } from "../api/store.js";
import { number, plural } from "../lib/format.js";
import { indexOfPart } from "../lib/key.js";
import { readableGroups } from "../lib/rights.js";

/** @typedef {Entry & { group: number }} Owned */

const GROUPS_MAX = 32;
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
  const { ids, gaps } = group ? { ids: [group], gaps: [] } : groupsToRead(readable);
  /** @type {Owned[]} */
  const entries = [];
  for (const id of ids) {
    for await (const entry of ownedIn(new Store(id, caller), search, signal)) {
      if (entries.length === ENTRIES_MAX) {
        return {
          entries,
          gaps: [...gaps, `It ends after ${number(ENTRIES_MAX)} keys; choose a group or filter by key.`],
        };
      }
      entries.push({ ...entry, group: id });
    }
  }
  return { entries, gaps };
}

/** @param {Group[]} groups */
function groupsToRead(groups) {
  const available = groups.filter(({ state }) => state !== "unavailable");
  const ids = available.filter(({ temporary }) => temporary !== 0).map(({ id }) => id);
  const gaps = [];
  if (available.length < groups.length) {
    gaps.push(`${plural(groups.length - available.length, "group is", "groups are")} unavailable.`);
  }
  if (ids.length > GROUPS_MAX) {
    gaps.push(`It covers ${GROUPS_MAX} of ${number(ids.length)} groups; choose a group to see another one.`);
  }
  return { ids: ids.slice(0, GROUPS_MAX), gaps };
}

/** @param {Store} store @param {Key} search @param {AbortSignal} signal @returns {AsyncGenerator<Entry>} */
async function* ownedIn(store, search, signal) {
  for (const root of store.roots) {
    // Below a prefix, the node would miss a match that begins in the prefix.
    const query = { recursive: true, temporary: true, search: root === "" && search };
    for await (const page of store.pages(root, query, signal)) {
      const candidates = page.owner && !page.next ? [page, ...page.children] : page.children;
      yield* candidates.filter(({ key }) => indexOfPart(key, search) >= 0);
    }
  }
}
