// One row of the tree.

/** @import { Row } from "./branch.js" */
import { number, plural } from "../lib/format.js";
import { relativeTo, showKey } from "../lib/key.js";
import { h } from "../ui/dom.js";
import { icon } from "../ui/icons.js";

/** @param {Row} row */
export const isOpen = ({ branch, item }) => Boolean(item && branch.opened(item.key));

/** @param {Row} row @param {{ index: number, hasCursor: boolean, isSelected: boolean }} state */
export function treeRow(row, { index, hasCursor, isSelected }) {
  const { branch, position, item } = row;
  const name = item ? showKey(relativeTo(branch.key, item.key)) : "Loading…";
  const hasChildren = Boolean(item?.child_count || item?.isImplicit);
  const description = [item?.owner && "temporary", item?.child_count && plural(item.child_count, "child", "children")]
    .filter(Boolean)
    .join(", ");
  const element = h(
    "div",
    {
      role: "treeitem",
      // A new id makes screen readers announce the row again when it has loaded.
      id: `${item ? "row" : "loading"}-${index}`,
      class: hasCursor && "cursor",
      "data-index": index,
      "aria-label": !item && name,
      "aria-description": description || undefined,
      "aria-level": branch.level,
      "aria-posinset": position + 1,
      "aria-setsize": branch.isImplicit ? -1 : branch.window.count,
      "aria-selected": String(isSelected),
      "aria-expanded": hasChildren && String(isOpen(row)),
    },
    h("span", { class: "toggle" }, hasChildren && icon(isOpen(row) ? "open" : "closed")),
    item ? [icon(item.kind), h("code", { class: "clipped", title: name }, name)] : h("span", { class: "skeleton" }),
    item?.owner && icon("temporary"),
    item?.child_count !== undefined && h("small", { "aria-hidden": "true" }, number(item.child_count)),
  );
  element.style.setProperty("--depth", String(branch.level - 1));
  return element;
}
