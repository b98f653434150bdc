// Puts lock entries, which the store lists by owner, into the order of their queues.

/** @import { Space } from "../lib/space.js" */
import { parentOf } from "../lib/key.js";
import { uniqueName } from "../lib/space.js";

/**
 * Returns the longest queues first. `place` is 0 for the holder, and 1 for the client that is next.
 * @template {{ space: Space, key: string, ticket?: number, fencing_token?: number }} T
 * @param {T[]} entries
 */
export function toQueues(entries) {
  /** @type {Map<string, (T & { place: number, isFirst: boolean })[]>} */
  const queues = new Map(entries.map((entry) => [lockOf(entry), []]));
  for (const entry of entries.toSorted((a, b) => (a.ticket ?? 0) - (b.ticket ?? 0))) {
    const queue = queues.get(lockOf(entry)) ?? [];
    const place = entry.fencing_token === undefined ? (queue.at(-1)?.place ?? 0) + 1 : 0;
    queue.push({ ...entry, place, isFirst: queue.length === 0 });
  }
  return [...queues.values()].sort((a, b) => b.length - a.length);
}

/** @param {{ space: Space, key: string }} entry */
const lockOf = ({ space, key }) => `${uniqueName(space)} ${parentOf(key)}`;
