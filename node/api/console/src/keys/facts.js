// The path and the metadata of a key.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Keyspace } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Content } from "../ui/dom.js" */
import { dateTime, duration, number, size } from "../lib/format.js";
import { parentOf, pathTo, relativeTo, showKey } from "../lib/key.js";
import { partitionOf, partitionRule, shortName, titleOf, usageOf } from "../lib/space.js";
import { ownerLink } from "../locks/tables.js";
import { href } from "../route.js";
import { timeSince, timeUntil } from "../ui/clocks.js";
import { h, prose } from "../ui/dom.js";

const KINDS = { value: "Value", dir: "Directory", lock: "Lock", lock_entry: "Lock entry" };

/** @param {Store} store @param {Key} key */
export function breadcrumbs(store, key) {
  const { space } = store;
  if (!key) return h("h1", {}, titleOf(space));
  const steps = pathTo(key).flatMap((step) => {
    const name = showKey(relativeTo(parentOf(step), step));
    if (step === key) return [name];
    return [store.may("read", step) ? h("a", { href: href({ page: "keys", space, key: step }) }, name) : name, "."];
  });
  return [
    h("a", { class: "root clipped", href: href({ page: "keys", space }) }, shortName(space)),
    h("h1", {}, h("code", {}, steps)),
  ];
}

/** @param {Store} store @param {Entry} entry */
export function facts({ space, keyspace, depth }, entry) {
  const { kind, owner, child_count, fencing_token } = entry;
  const partition = partitionOf(entry.key, depth);
  const whole = keyspace && !entry.key ? keyspaceFacts(keyspace) : [];
  return [
    ...whole,
    fact("Kind", [KINDS[kind], owner && kind !== "lock_entry" && ", temporary"]),
    child_count !== undefined && fact("Children", number(child_count)),
    partition && fact("Partition", h("code", {}, showKey(partition))),
    !entry.isImplicit && fact("Index", entry.update_index),
    entry.update_time_ms > 0 && fact("Updated", [timeSince(entry.update_time_ms), " ago"]),
    entry.create_time_ms > 0 && fact("Created", `${dateTime(entry.create_time_ms)}, index ${entry.create_index}`),
    owner && fact("Time left", timeUntil(entry.expiresAt)),
    owner && fact("Owner", ownerLink(entry, space)),
    entry.owner_label && fact("Owner id", h("code", {}, owner)),
    fencing_token !== undefined && fact("Fencing token", fencing_token),
  ];
}

/** @param {Keyspace} keyspace */
function keyspaceFacts(keyspace) {
  const { history, shards } = keyspace;
  return [
    fact("Usage", usageOf(keyspace)),
    fact("Shards", shards.length),
    fact(
      "History",
      history ? `${duration(history.age_ms).replace(/ 0\w$/, "")}, at most ${size(history.size_bytes)}` : "Off",
    ),
  ];
}

/** Why a key above the partitions has so few facts, and no actions. @param {Store} store @param {Key} key */
export function aboveNote(store, key) {
  const rest = key
    ? "This directory is above the partitions, and exists while something is below it. It has no index or count. " +
      "To remove it, remove each partition, or use `dtkv rm -r`."
    : "Values and locks need a key of at least that length.";
  return store.isAbovePartitions(key) && h("p", { class: "tip" }, partitionRule(store.depth), " ", prose(rest));
}

/** @param {string} name @param {Content} value */
const fact = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
