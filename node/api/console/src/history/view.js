// The history of a key or a directory, or only its removals, the newest first.

/** @import { Store } from "../api/store.js" */
/** @import { KeyChange } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { timeZone } from "../lib/format.js";
import { latestOnly, sleep } from "../lib/tasks.js";
import { button, fill, h, patch, textInput } from "../ui/dom.js";
import { card, empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { askToRestore } from "./restore.js";
import { HistorySearch } from "./search.js";
import { writeList } from "./writes.js";

const TYPING_PAUSE_MS = 250;

/**
 * @param {Store} store
 * @param {Key} key
 * @param {{ recursive: boolean, removals_only: boolean }} scope
 * @param {AbortSignal} view
 */
export function historyView(store, key, scope, view) {
  const filter = textInput({ placeholder: "Key, caller or reason", "aria-label": "Filter the changes" });
  const until = h("input", { type: "datetime-local", step: 1 });
  const [notice, status] = [new Notice(), h("span", { role: "status", class: "grow" })];
  const rows = h("div", { class: "writes", role: "group", "aria-label": "Writes", tabindex: -1 });
  const nothing = empty(`The history has no such ${scope.removals_only ? "removals" : "changes"}.`);
  const more = button("Show older changes", () => run());
  const nextSearch = latestOnly(view);
  let run = async () => {};

  /** @param {Key} restored @param {KeyChange} change */
  const restore = (restored, change) =>
    askToRestore(store, restored, change, view, () => {
      // The button that had the focus is about to be replaced.
      rows.focus();
      restart();
    });

  /** Begins again with the newest change. */
  async function restart(pauseMs = 0) {
    const signal = nextSearch();
    const search = new HistorySearch(store, key, { ...scope, until: endOfSecond(until.value) }, filter.value);
    const list = writeList(store, key, { isWhole: scope.recursive && !scope.removals_only, search, restore }, signal);
    /** @param {boolean} isRunning */
    function showProgress(isRunning) {
      patch(status, isRunning ? "Reading…" : search.describe());
      more.hidden = isRunning || search.isDone;
      list.element.hidden = search.found === 0;
      nothing.hidden = search.found > 0 || !search.isDone;
    }
    run = async () => {
      notice.clear();
      showProgress(true);
      try {
        for (const change of await search.next(signal)) list.add(change);
      } catch (error) {
        if (signal.aborted) return;
        notice.fail(error);
      }
      showProgress(false);
    };
    fill(rows, list.element);
    showProgress(true);
    await sleep(pauseMs);
    if (!signal.aborted) await run();
  }

  for (const input of [filter, until]) input.addEventListener("input", () => restart(TYPING_PAUSE_MS));
  restart();
  const tools = [filter, h("label", { class: "labelled" }, `Until (${timeZone})`, until), button("Refresh", restart)];
  const title = scope.removals_only ? "Removed keys" : "History";
  const element = card(title, tools, notice.element, rows, nothing, h("footer", { class: "bar" }, status, more));
  element.classList.add("history");
  addEventListener("keydown", (event) => isShortcut(event) && focusFirstRestore(element), { signal: view });
  return element;
}

/** Focuses the first restore button, or else the list. @param {Element} place Contains a history. */
export function focusFirstRestore(place) {
  const buttons = [...place.querySelectorAll("button.restore"), place.querySelector(".writes")];
  const first = buttons.find((element) => element?.checkVisibility());
  if (first instanceof HTMLElement) first.focus();
}

/** @param {KeyboardEvent} event */
function isShortcut({ key, ctrlKey, metaKey, altKey, target }) {
  const isTyping = target instanceof Element && target.closest("input, textarea, select, dialog");
  return key === "r" && !(ctrlKey || metaKey || altKey || isTyping);
}

/** People see whole seconds, so a time includes all of its second. @param {string} local */
const endOfSecond = (local) => Number.isFinite(Date.parse(local)) && new Date(Date.parse(local) + 999).toISOString();
