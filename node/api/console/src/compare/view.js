// The progress of a comparison, and its differences.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Change } from "../edit/change-list.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Difference } from "./comparison.js" */
import { bytesOf } from "../api/store.js";
import { changeList } from "../edit/change-list.js";
import { number, plural } from "../lib/format.js";
import { isSecretKey } from "../lib/secrets.js";
import { placeOf } from "../lib/space.js";
import { latestOnly } from "../lib/tasks.js";
import { href } from "../route.js";
import { button, h, patch } from "../ui/dom.js";
import { card, empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { staleBanner } from "../ui/stale.js";
import { Comparison } from "./comparison.js";

/** @typedef {{ store: Store, key: Key }} Directory */

/** A comparison pauses by itself after this many further differences. */
const DIFFERENCES_PER_RUN = 200;

/** @param {Directory} left @param {Directory} right @param {AbortSignal} view */
export function comparisonView(left, right, view) {
  const comparison = new Comparison(left, right);
  const list = changeList(
    "Difference",
    `Left: ${placeOf(left.store.space, left.key)}`,
    `Right: ${placeOf(right.store.space, right.key)}`,
  );
  const status = h("span", { role: "status", class: "muted" });
  const stopOrContinue = button("Stop", () => (isRunning ? stop() : run()));
  const [equal, footer] = [empty("The directories have the same keys and values."), h("footer")];
  const [notice, stale] = [new Notice(), h("div", { role: "alert" })];
  const nextRun = latestOnly(view);
  let isRunning = false;
  let found = 0;

  function showProgress() {
    const { isDone, counts, leftOut } = comparison;
    const state = !isDone && (isRunning ? "Comparing: " : "Stopped before the end: ");
    const { different, left: onlyLeft, right: onlyRight, same } = counts;
    patch(
      status,
      state,
      `${number(different)} different, ${number(onlyLeft)} only left, ${number(onlyRight)} only right, ${number(same)} same`,
    );
    patch(stopOrContinue, isRunning ? "Stop" : "Continue");
    patch(stale, staleBanner([left.store]) ?? staleBanner([right.store]));
    patch(
      footer,
      leftOut > 0 && `Left out: ${plural(leftOut, "temporary node or lock", "temporary nodes and locks")}.`,
    );
    stopOrContinue.hidden = isDone;
    list.element.hidden = found === 0;
    equal.hidden = found > 0 || !isDone;
  }

  async function run() {
    const [signal, enough] = [nextRun(), found + DIFFERENCES_PER_RUN];
    comparison.budget.renew();
    isRunning = true;
    notice.clear();
    try {
      while (!comparison.isDone && found < enough && !comparison.budget.isSpent) {
        showProgress();
        const differences = await comparison.next(enough - found, signal);
        found += differences.length;
        list.add(differences.map((difference) => toChange(left.store, right.store, difference)));
      }
    } catch (error) {
      if (signal.aborted) return;
      notice.fail(error);
    }
    stop();
  }

  function stop() {
    nextRun();
    isRunning = false;
    showProgress();
  }

  run();
  const differences = card("Differences", [status, stopOrContinue], list.element, equal, footer);
  return h("div", { class: "stack" }, notice.element, stale, differences);
}

/** @param {Store} leftStore @param {Store} rightStore @param {Difference} difference @returns {Change} */
function toChange(leftStore, rightStore, { name, left, right }) {
  const keys = [left?.key ?? "", right?.key ?? ""];
  const side = (/** @type {Entry | undefined} */ entry) =>
    entry && (entry.kind === "dir" ? "directory" : bytesOf(entry));
  /** @param {string} text @param {Store} store @param {Entry} [entry] */
  const link = (text, { space }, entry) =>
    entry && h("a", { href: href({ page: "keys", space, key: entry.key }) }, text);
  return {
    label: (!right && "only left") || (!left && "only right") || "different",
    key: keys.find(isSecretKey) ?? name,
    name,
    before: side(left),
    after: side(right),
    aside: h(
      "p",
      { class: "bar" },
      link("Open the left key", leftStore, left),
      link("Open the right key", rightStore, right),
    ),
  };
}
