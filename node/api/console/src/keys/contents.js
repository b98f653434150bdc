// The contents of a key that is no value: the first children of a directory, or the queue of a lock.

/** @import { Entry, Listing } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Column } from "../ui/layout.js" */
/** @import { Space } from "../lib/space.js" */
import { number, plural } from "../lib/format.js";
import { relativeTo, showKey } from "../lib/key.js";
import { isSecretKey, MASK, mask } from "../lib/secrets.js";
import { kindOf } from "../lib/space.js";
import { queueCard } from "../locks/tables.js";
import { href } from "../route.js";
import { timeSince } from "../ui/clocks.js";
import { h } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { card, empty, muted, table } from "../ui/layout.js";
import { visibleText } from "../ui/text.js";
import { slashHint } from "./slashes.js";

const PREVIEW_LENGTH = 120;
/** This many characters are searched for secrets, enough to recognize one that begins in the preview. */
const EXAMINED_LENGTH = 8000;

/** @param {Space} space @param {Key} key @param {Listing | null} entry @param {Set<Key>} revealed */
export function contents(space, key, entry, revealed) {
  if (!entry) {
    const hint = slashHint(key, (key) => ({ page: "keys", space, key }));
    return empty(["This key does not exist. It appears here as soon as a client creates it.", hint]);
  }
  if (entry.kind === "lock") return queueCard(entry.children.map((child) => ({ ...child, space })));
  if (entry.kind !== "dir") return undefined;
  if (entry.children.length === 0)
    return empty(entry.key ? "This directory is empty." : `This ${kindOf(space)} has no keys yet.`);
  return childrenCard(space, entry, revealed);
}

/** @param {Space} space @param {Listing} directory @param {Set<Key>} revealed */
function childrenCard(space, directory, revealed) {
  /** @param {Entry} child */
  const link = ({ key, kind }) =>
    h(
      "a",
      { class: "labelled", href: href({ page: "keys", space, key }) },
      icon(kind),
      h("code", { class: "clipped" }, showKey(relativeTo(directory.key, key))),
    );
  /** @type {Column<Entry>[]} */
  const columns = [
    { title: "Name", style: "name", cell: link },
    { title: "Value", style: "preview clipped", cell: (child) => preview(child, revealed.has(child.key)) },
    {
      title: "Updated",
      style: "number wide",
      cell: (child) => !child.isImplicit && [timeSince(child.update_time_ms), " ago"],
    },
  ];
  const note = directory.next && muted(`The first ${number(directory.children.length)}. The tree has them all.`);
  return card("Children", note, table(columns, directory.children));
}

/** @param {Entry} entry @param {boolean} isRevealed */
function preview({ key, kind, value, child_count = 0, isImplicit }, isRevealed) {
  if (isImplicit) return muted("above the partitions");
  if (kind !== "value") {
    return muted(kind === "lock" ? plural(child_count, "client") : plural(child_count, "child", "children"));
  }
  if (value === undefined) return muted("binary");
  if (value === "") return muted("empty");
  const masked = isSecretKey(key) ? MASK : mask(value.slice(0, EXAMINED_LENGTH));
  const text = isRevealed ? value : masked;
  return h(
    "code",
    { "data-key": key },
    visibleText(text.slice(0, PREVIEW_LENGTH)),
    text.length > PREVIEW_LENGTH && "…",
  );
}
