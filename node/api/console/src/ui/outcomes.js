// Follows every write and export to its end. If the user has left its view, the result appears above every page.

/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
/** @import { Severity } from "./notice.js" */
import { hasCode } from "../api/http.js";
import { placeOf } from "../lib/space.js";
import { href } from "../route.js";
import { button, h, prose } from "./dom.js";
import { banner, UNKNOWN_OUTCOME, writeFailure } from "./notice.js";
import { askBeforeUnload } from "./unload.js";

/**
 * @typedef {object} Task
 * @property {Space} space
 * @property {Key} key
 * @property {string} doing The words before the key, like "Saving".
 * @property {string} done The words before the key after a success, like "Saved".
 * @property {string} [ifCut] The message to show if a reload interrupts the task.
 * @property {(error: unknown) => string} [explain] Why it has failed, and what has happened.
 *
 * @typedef {{ text: string, isWarning?: boolean }} Remark
 */

/** The sessionStorage item that passes running tasks to the tab's next page. They have keys, but no values. */
const ITEM = "dtkv-unfinished";

export const outcomes = h("div", { role: "alert", class: "outcomes" });
/** @type {Set<Task>} */
const running = new Set();
/** @type {Map<Task, HTMLElement>} */
const rows = new Map();

/**
 * Returns the result of the work, which the caller shows as long as its view lives.
 * @template T
 * @param {Task} task
 * @param {Promise<T>} work
 * @param {AbortSignal} view
 * @param {(result: T) => Remark} [describe]
 */
export async function track(task, work, view, describe) {
  const onLeave = () => show(task, "busy", task.doing, "…");
  dismissEarlierTries(task);
  running.add(task);
  remember();
  view.addEventListener("abort", onLeave);
  let isAnswered = true;
  try {
    const result = await work;
    const { text = "", isWarning = false } = describe?.(result) ?? {};
    if (view.aborted) show(task, isWarning ? "warning" : "ok", task.done, `. ${text}`);
    return result;
  } catch (error) {
    const { explain = writeFailure } = task;
    if (view.aborted) show(task, "error", task.doing, ` ended with an error. ${explain(error)}`);
    isAnswered = !hasCode(error, "UNREACHABLE");
    throw error;
  } finally {
    view.removeEventListener("abort", onLeave);
    running.delete(task);
    // Without an answer, keep the task stored, because a reload may have ended the request.
    if (isAnswered) remember();
  }
}

/** @param {Task} task @param {Severity} severity @param {string} verb @param {string} rest */
function show(task, severity, verb, rest) {
  const { space, key } = task;
  const link = h("a", { href: href({ page: "keys", space, key }) }, placeOf(space, key));
  const row = banner(severity, `${verb} `, link, prose(rest));
  if (severity !== "busy") row.append(button("Dismiss", () => dismiss(task)));
  dismiss(task);
  rows.set(task, row);
  outcomes.prepend(row);
}

/** @param {Task} task */
function dismiss(task) {
  rows.get(task)?.remove();
  rows.delete(task);
}

/** @param {Task} task */
function dismissEarlierTries({ doing, space, key }) {
  for (const other of rows.keys()) {
    if (other.doing === doing && other.space === space && other.key === key && !running.has(other)) dismiss(other);
  }
}

/** Keeps the running tasks from the tab's next page. */
export function forgetTasks() {
  running.clear();
  remember();
}

function remember() {
  if (running.size > 0) sessionStorage.setItem(ITEM, JSON.stringify([...running]));
  else sessionStorage.removeItem(ITEM);
}

askBeforeUnload(() => {
  remember();
  return running.size > 0;
});

for (const task of /** @type {Task[]} */ (JSON.parse(sessionStorage.getItem(ITEM) ?? "[]"))) {
  show(task, "warning", task.doing, ` was under way when the page was left. ${task.ifCut ?? UNKNOWN_OUTCOME}`);
}
remember();
