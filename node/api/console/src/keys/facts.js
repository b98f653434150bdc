// The path and the metadata of a key.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Content } from "../ui/dom.js" */
import { dateTime, number } from "../lib/format.js";
import { parentOf, pathTo, relativeTo, showKey } from "../lib/key.js";
import { ownerLink } from "../locks/tables.js";
import { href } from "../route.js";
import { timeSince, timeUntil } from "../ui/clocks.js";
import { h } from "../ui/dom.js";

const KINDS = { value: "Value", dir: "Directory", lock: "Lock", lock_entry: "Lock entry" };

/** @param {Store} store @param {Key} key */
export function breadcrumbs(store, key) {
  const { group } = store;
  if (!key) return h("h1", {}, `Group ${group}`);
  const steps = pathTo(key).flatMap((step) => {
    const name = showKey(relativeTo(parentOf(step), step));
    if (step === key) return [name];
    return [store.may("read", step) ? h("a", { href: href({ page: "keys", group, key: step }) }, name) : name, "."];
  });
  return [
    h("a", { class: "root", href: href({ page: "keys", group }) }, `g${group}`),
    h("h1", {}, h("code", {}, steps)),
  ];
}

/** @param {number} group @param {Entry} entry */
export function facts(group, entry) {
  const { kind, owner, child_count, fencing_token } = entry;
  return [
    fact("Kind", [KINDS[kind], owner && kind !== "lock_entry" && ", temporary"]),
    child_count !== undefined && fact("Children", number(child_count)),
    fact("Index", entry.update_index),
    entry.update_time_ms > 0 && fact("Updated", [timeSince(entry.update_time_ms), " ago"]),
    entry.create_time_ms > 0 && fact("Created", `${dateTime(entry.create_time_ms)}, index ${entry.create_index}`),
    owner && fact("Time left", timeUntil(entry.expiresAt)),
    owner && fact("Owner", ownerLink(entry, group)),
    entry.owner_label && fact("Owner id", h("code", {}, owner)),
    fencing_token !== undefined && fact("Fencing token", fencing_token),
  ];
}

/** @param {string} name @param {Content} value */
const fact = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
