// The page "Cluster".

/** @import { Caller, Status } from "../api/types.js" */
/** @import { Page } from "../route.js" */
import { readStatus } from "../api/cluster.js";
import { poll } from "../lib/tasks.js";
import { currentRoute } from "../route.js";
import { h, patch } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { Charts } from "./charts.js";
import { groupsInRange } from "./columns.js";
import { health, totals } from "./health.js";
import { placement } from "./placement.js";
import { groupTable, nodeTable } from "./tables.js";

/** @param {Caller} caller @param {AbortSignal} signal @returns {Page} */
export function clusterPage(caller, signal) {
  const notice = new Notice();
  const heading = h("div", { class: "bar heading" });
  const problems = h(
    "section",
    { class: "problems", "aria-label": "Health", "aria-live": "polite" },
    empty("Loading…"),
  );
  const picture = h("div");
  const charts = new Charts(signal);
  const tables = h("div", { class: "stack" });
  /** @type {Status | undefined} */
  let status;

  function show() {
    if (!status) return;
    const route = currentRoute();
    const groups = groupsInRange(status.groups, route.groups);
    patch(heading, h("h1", {}, "Cluster"), totals(status));
    patch(problems, health(status));
    patch(picture, groups.length > 0 && placement(status.nodes, groups, route, problems.clientWidth));
    charts.show(status.nodes, route.node);
    patch(tables, nodeTable(status), groups.length > 0 && groupTable(groups, caller));
  }

  async function load() {
    status = await readStatus(signal);
    show();
  }

  poll(load, { everyMs: 2000, signal, report: notice.report });
  addEventListener("resize", show, { signal });
  return {
    element: h("div", { class: "page stack" }, heading, notice.element, problems, picture, charts.element, tables),
    show,
  };
}
