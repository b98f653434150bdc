// Who holds what, who waits, and for how long.

/** @import { Key } from "../lib/key.js" */
/** @import { Column } from "../ui/layout.js" */
/** @import { Owned } from "./collect.js" */
import { number, plural } from "../lib/format.js";
import { parentOf, showKey } from "../lib/key.js";
import { href } from "../route.js";
import { timeSince, timeUntil } from "../ui/clocks.js";
import { h } from "../ui/dom.js";
import { labelled } from "../ui/icons.js";
import { card, empty, muted, table } from "../ui/layout.js";
import { toQueues } from "./queues.js";

/** @typedef {Owned & { place: number, isFirst: boolean }} Queued */

const ROWS_MAX = 200;

/** @type {Column<Owned>} Owners of one identity begin alike, so narrow screens keep the end. */
const OWNER = {
  title: "Owner",
  cell: ({ owner = "" }) =>
    h("code", { class: "owner", title: owner }, h("span", { class: "wide" }, owner.slice(0, -6)), owner.slice(-6)),
};
/** @type {Column<Owned & { place?: number }>} A waiter keeps renewing its place, so its TTL means little. */
const TIME_LEFT = { title: "Time left", style: "number", cell: (entry) => !entry.place && timeUntil(entry.expiresAt) };

/** @type {Column<Queued>[]} */
const QUEUE = [
  OWNER,
  {
    title: "State",
    cell: ({ place }) => (place ? labelled("temporary", `waits, #${place}`) : labelled("lock", "holds")),
  },
  { title: "Fencing token", style: "number wide", cell: (entry) => entry.fencing_token },
  {
    title: "For",
    style: "number",
    cell: (entry) => timeSince(entry.place ? entry.create_time_ms : entry.update_time_ms),
  },
];

/** @param {Owned[]} entries */
export function locksCard(entries) {
  const rows = toQueues(entries).flat();
  const waiting = rows.filter(({ place }) => place > 0).length;
  /** @type {Column<Queued>[]} */
  const columns = [
    { title: "Lock", style: "key", cell: ({ isFirst, group, key }) => isFirst && keyLink(group, parentOf(key)) },
    ...QUEUE,
    { ...TIME_LEFT, style: "number wide" },
  ];
  return card(
    "Locks",
    muted(`${number(rows.length - waiting)} held, ${number(waiting)} waiting`),
    firstRows(columns, rows, "No locks."),
  );
}

/** @param {Owned[]} entries Those of one lock. */
export function queueCard(entries) {
  return card("Queue", "", firstRows([...QUEUE, TIME_LEFT], toQueues(entries).flat(), "The lock is free."));
}

/** @param {Owned[]} entries */
export function temporaryCard(entries) {
  /** @type {Column<Owned>[]} */
  const columns = [
    { title: "Key", style: "key", cell: ({ group, key }) => keyLink(group, key) },
    OWNER,
    { title: "Age", style: "number wide", cell: (entry) => timeSince(entry.create_time_ms) },
    TIME_LEFT,
  ];
  const owners = new Set(entries.map(({ owner }) => owner)).size;
  return card(
    "Temporary nodes",
    muted(`${plural(entries.length, "key")}, ${plural(owners, "owner")}`),
    firstRows(columns, entries, "No temporary nodes."),
  );
}

/** @template T @param {Column<T>[]} columns @param {T[]} rows @param {string} ifNone */
function firstRows(columns, rows, ifNone) {
  if (rows.length === 0) return empty(ifNone);
  return [
    table(columns, rows.slice(0, ROWS_MAX)),
    rows.length > ROWS_MAX && h("footer", {}, `The first ${ROWS_MAX} of ${number(rows.length)}.`),
  ];
}

/** @param {number} group @param {Key} key */
function keyLink(group, key) {
  return [muted(`g${group} `), h("a", { href: href({ page: "keys", group, key }) }, h("code", {}, showKey(key)))];
}
