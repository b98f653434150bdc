// The page "Locks and temporary nodes".

/** @import { Caller } from "../api/types.js" */
/** @import { Page, Route } from "../route.js" */
import { parseKey, showKey } from "../lib/key.js";
import { latestOnly, poll } from "../lib/tasks.js";
import { adjust, href } from "../route.js";
import { form, h, patch, textInput } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { spaceChooser } from "../ui/space-chooser.js";
import { staleBanner } from "../ui/stale.js";
import { collect } from "./collect.js";
import { locksCard, temporaryCard } from "./tables.js";

/** @param {Route} route @param {Caller} caller @param {AbortSignal} signal @returns {Page} */
export function locksPage(route, caller, signal) {
  const [failure, incomplete] = [new Notice(), new Notice()];
  const stale = h("div", { role: "alert" });
  const tables = h("div", { class: "stack" }, empty("Loading…"));
  const filter = textInput({
    type: "search",
    placeholder: "Filter by key or owner",
    "aria-label": "Filter by key or owner",
  });
  const applyFilter = () => adjust({ search: parseKey(filter.value.trim()) });
  const nextPoll = latestOnly(signal);
  filter.addEventListener("input", () => filter.value || applyFilter());

  /** @param {string} search @param {AbortSignal} signal */
  async function load(search, signal) {
    const { entries, gaps, stores } = await collect(caller, route.space, search, signal);
    const isCertain = gaps.length === 0 && !stores.some(({ staleness }) => staleness);
    const scope = isCertain ? search && " match the filter" : " were found, but there may be some";
    patch(stale, staleBanner(stores));
    patch(
      tables,
      locksCard(
        entries.filter(({ kind }) => kind === "lock_entry"),
        scope,
      ),
      temporaryCard(
        entries.filter(({ kind }) => kind !== "lock_entry"),
        scope,
      ),
    );
    if (gaps.length > 0) incomplete.warn(`This list is incomplete. ${gaps.join(" ")}`);
    else incomplete.clear();
  }

  const heading = h(
    "div",
    { class: "bar heading" },
    h("h1", {}, "Locks and temporary nodes"),
    route.space && h("a", { href: href({ page: "locks" }) }, "Show all"),
    spaceChooser(route, caller, signal),
    form(applyFilter, filter),
  );
  return {
    element: h("div", { class: "page stack" }, heading, failure.element, stale, incomplete.element, tables),
    show({ search = "" }) {
      const signal = nextPoll();
      filter.value = showKey(search);
      poll(() => load(search, signal), { everyMs: 2000, signal, report: failure.report });
    },
  };
}
