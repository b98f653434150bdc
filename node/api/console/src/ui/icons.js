// Icons. Each state has its own shape, so none depends on colour.

import { h, svg } from "./dom.js";

const RING = "M8 1.75a6.25 6.25 0 1 0 .01 0z";
const DOT = "M8 3.5a4.5 4.5 0 1 0 .01 0z";
const PATHS = {
  ok: `${RING} M5.3 8.2l1.9 1.9 3.5-3.9`,
  warning: "M8 2l6.5 11.5h-13z M8 6.5v3 M8 11.5v.01",
  error: "M5.4 1.75h5.2l3.65 3.65v5.2l-3.65 3.65H5.4L1.75 10.6V5.4z M6 6l4 4 M10 6l-4 4",
  leader: DOT,
  follower: DOT,
  learner: "M8 3l5 5-5 5-5-5z",
  lagging: "M3.5 4.5h9L8 12.5z",
  away: "M4 4l8 8 M12 4l-8 8",
  stopped: "M4.5 4.5h7v7h-7z",
  disputed: "M3.5 6h9 M3.5 10h9 M10.5 3l-5 10",
  damaged: "M9.5 2L4.5 8.5h7L6.5 14",
  dir: "M2 3.5h4l1.5 1.75H14v7.5H2z",
  value: "M3.5 4.5h9 M3.5 8h9 M3.5 11.5h5",
  lock: "M3.5 7h9v6.5h-9z M5.5 7V5a2.5 2.5 0 0 1 5 0v2",
  lock_entry: "M8 2.5a2.5 2.5 0 1 0 .01 0z M3 13.5a5 3.5 0 0 1 10 0",
  temporary: `${RING} M8 4.5V8l2.2 1.5`,
  busy: `${RING} M5.25 8v.01 M8 8v.01 M10.75 8v.01`,
  closed: "M6.5 4.5L10 8l-3.5 3.5",
  open: "M4.5 6.5L8 10l3.5-3.5",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name @param {string} [label] Needed unless the text beside the icon says the same. */
export function icon(name, label) {
  const meaning = label ? { role: "img", "aria-label": label } : { "aria-hidden": "true" };
  return svg("svg", { class: `icon icon-${name}`, viewBox: "0 0 16 16", ...meaning }, svg("path", { d: PATHS[name] }));
}

/** @param {IconName} name @param {string} text */
export const labelled = (name, text) => h("span", { class: "labelled" }, icon(name), text);
