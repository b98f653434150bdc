// The tables of locks and temporary nodes: their holders, their waiters, and the times.

/** @import { Entry } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Column } from "../ui/layout.js" */
/** @import { Owned } from "./collect.js" */
/** @import { Space } from "../lib/space.js" */
import { number, plural } from "../lib/format.js";
import { parentOf, showKey } from "../lib/key.js";
import { labelParts } from "../lib/label.js";
import { shortName } from "../lib/space.js";
import { currentRoute, href } from "../route.js";
import { timeSince, timeUntil } from "../ui/clocks.js";
import { h } from "../ui/dom.js";
import { labelled } from "../ui/icons.js";
import { showLabel } from "../ui/label.js";
import { card, empty, muted, table } from "../ui/layout.js";
import { toQueues } from "./queues.js";

/** @typedef {Owned & { place: number, isFirst: boolean }} Queued */

const ROWS_MAX = 200;

/** @type {Column<Owned>} */
const OWNER = { title: "Owner", cell: (entry) => ownerLink(entry, currentRoute().space) };
/** @type {Column<Owned & { place?: number }>} A waiter keeps renewing its entry, so its TTL means little. */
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
    // Changing the hold time also updates an entry, so for a grant without a wait its creation time is more accurate.
    cell: ({ place, fencing_token, create_index, create_time_ms, update_time_ms }) =>
      timeSince(place || fencing_token === create_index ? create_time_ms : update_time_ms),
  },
];

/** @param {Owned[]} entries @param {string} scope Continues "No locks". */
export function locksCard(entries, scope) {
  const rows = toQueues(entries).flat();
  const waiting = rows.filter(({ place }) => place > 0).length;
  /** @type {Column<Queued>[]} */
  const columns = [
    { title: "Lock", style: "key", cell: ({ isFirst, space, key }) => isFirst && keyLink(space, parentOf(key)) },
    ...QUEUE,
    { ...TIME_LEFT, style: "number wide" },
  ];
  return card(
    "Locks",
    rows.length > 0 && muted(`${number(rows.length - waiting)} held, ${number(waiting)} waiting`),
    firstRows(columns, rows, `No locks${scope}.`),
  );
}

/** @param {Owned[]} entries Those of one lock. */
export function queueCard(entries) {
  return card("Queue", "", firstRows([...QUEUE, TIME_LEFT], toQueues(entries).flat(), "The lock is free."));
}

/** @param {Owned[]} entries @param {string} scope Continues "No temporary nodes". */
export function temporaryCard(entries, scope) {
  /** @type {Column<Owned>[]} */
  const columns = [
    { title: "Key", style: "key", cell: ({ space, key }) => keyLink(space, key) },
    OWNER,
    { title: "Age", style: "number wide", cell: (entry) => timeSince(entry.create_time_ms) },
    TIME_LEFT,
  ];
  const owners = new Set(entries.map(({ owner }) => owner)).size;
  return card(
    "Temporary nodes",
    entries.length > 0 && muted(`${plural(entries.length, "key")}, ${plural(owners, "owner")}`),
    firstRows(columns, entries, `No temporary nodes${scope}.`),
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

/** @param {Space} space @param {Key} key */
function keyLink(space, key) {
  return [
    muted(`${shortName(space)} `),
    h("a", { href: href({ page: "keys", space, key }) }, h("code", {}, showKey(key))),
  ];
}

/** A link to all nodes of the owner. @param {Entry} entry @param {Space} [space] */
export function ownerLink(entry, space) {
  const { owner = "" } = entry;
  const [name, ...details] = labelParts(entry.owner_label);
  // The ids of one identity share a prefix, so narrow screens keep the end.
  const id = h("code", {}, h("span", { class: "wide" }, owner.slice(0, -6)), owner.slice(-6));
  const target = href({ page: "locks", space, search: owner });
  const link = h("a", { href: target, title: owner }, name ? showLabel([name]) : id);
  // A label may be that of many owners, like the commands of one user.
  return h("span", { class: "owner" }, link, name && [" ", h("small", {}, showLabel(details), ` …${owner.slice(-6)}`)]);
}
