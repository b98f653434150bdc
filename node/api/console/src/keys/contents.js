// What a key shows in place of a value: the first children of a directory, or the queue of a lock.

/** @import { Entry, Listing } from "../api/store.js" */
/** @import { Column } from "../ui/layout.js" */
import { number, plural } from "../lib/format.js";
import { relativeTo, showKey } from "../lib/key.js";
import { queueCard } from "../locks/tables.js";
import { href } from "../route.js";
import { timeSince } from "../ui/clocks.js";
import { h } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { card, empty, muted, table } from "../ui/layout.js";
import { visibleText } from "./text.js";

const PREVIEW_LENGTH = 120;

/** @param {number} group @param {Listing | null} entry */
export function contents(group, entry) {
  if (!entry) return empty("This key does not exist. It appears here as soon as a client creates it.");
  if (entry.kind === "lock") return queueCard(entry.children.map((child) => ({ ...child, group })));
  if (entry.kind !== "dir") return undefined;
  if (entry.children.length === 0) return empty(entry.key ? "This directory is empty." : "This group has no keys yet.");
  return childrenCard(group, entry);
}

/** @param {number} group @param {Listing} directory */
function childrenCard(group, directory) {
  /** @param {Entry} child */
  const link = ({ key, kind }) =>
    h(
      "a",
      { class: "labelled", href: href({ page: "keys", group, key }) },
      icon(kind),
      h("code", { class: "clipped" }, showKey(relativeTo(directory.key, key))),
    );
  /** @type {Column<Entry>[]} */
  const columns = [
    { title: "Name", style: "name", cell: link },
    { title: "Value", style: "preview clipped", cell: preview },
    { title: "Updated", style: "number wide", cell: (child) => [timeSince(child.update_time_ms), " ago"] },
  ];
  const note = directory.next && muted(`The first ${number(directory.children.length)}. The tree has them all.`);
  return card("Children", note, table(columns, directory.children));
}

/** @param {Entry} entry */
function preview({ kind, value, child_count = 0 }) {
  if (kind !== "value") {
    return muted(kind === "lock" ? plural(child_count, "client") : plural(child_count, "child", "children"));
  }
  if (value === undefined) return muted("binary");
  return h("code", {}, visibleText(value.slice(0, PREVIEW_LENGTH)), value.length > PREVIEW_LENGTH && "…");
}
