// A list of links below an input. The arrow keys move through both.

import { h } from "./dom.js";

/** @param {string} label @param {HTMLInputElement} input */
export function linkList(label, input) {
  const list = h("nav", { class: "links", "aria-label": label });
  /** @param {KeyboardEvent} event */
  function move(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const stops = [input, ...list.querySelectorAll("a")];
    stops[stops.findIndex((stop) => stop.matches(":focus")) + step]?.focus();
  }
  input.addEventListener("keydown", move);
  list.addEventListener("keydown", move);
  return list;
}
