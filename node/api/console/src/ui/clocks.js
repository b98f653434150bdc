// Durations that keep counting between two reads.

import { clusterTime } from "../api/cluster.js";
import { dateTime, duration } from "../lib/format.js";
import { h, patch } from "./dom.js";

/** @param {number} time On the clock of the cluster. */
export const timeSince = (time) => tick(h("time", { "data-since": time, title: dateTime(time) }));

/** @param {number | undefined} time On the clock of the browser. */
export const timeUntil = (time) => (time === undefined ? "–" : tick(h("time", { "data-until": time })));

/** @param {HTMLTimeElement} element */
function tick(element) {
  const { since, until } = element.dataset;
  patch(element, duration(since ? clusterTime() - Number(since) : Number(until) - Date.now()));
  return element;
}

setInterval(() => document.hidden || document.querySelectorAll("time").forEach(tick), 1000);
