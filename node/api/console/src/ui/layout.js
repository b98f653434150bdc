// Cards and tables.

/** @import { Content } from "./dom.js" */
import { h } from "./dom.js";

/**
 * `style` holds classes: "number" aligns to the right, and "wide" hides the column on narrow screens.
 * @template T
 * @typedef {{ title: string, style?: string, cell: (row: T) => Content }} Column
 */

/** @param {string} title @param {Content} aside @param {Content[]} content */
export function card(title, aside, ...content) {
  return h(
    "section",
    { class: "card", "aria-label": title },
    h("header", { class: "bar" }, h("h2", {}, title), aside),
    ...content,
  );
}

/** @template T @param {Column<T>[]} columns @param {T[]} rows */
export function table(columns, rows) {
  const head = columns.map(({ title, style }) => h("th", { scope: "col", class: style }, title));
  const cells = (/** @type {T} */ row) => columns.map(({ cell, style }) => h("td", { class: style }, cell(row)));
  const body = rows.map((row) => h("tr", {}, cells(row)));
  return h("div", { class: "table" }, h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body)));
}

/** @param {Content} content */
export const empty = (content) => h("p", { class: "empty" }, content);

/** @param {Content} content */
export const muted = (content) => h("span", { class: "muted" }, content);
