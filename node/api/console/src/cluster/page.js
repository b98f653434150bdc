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
import { groupsInRange, shardName, shardsInRange, shardsOf, toColumns, toShardColumns } from "./columns.js";
import { health, totals } from "./health.js";
import { placement } from "./placement.js";
import { groupTable, keysLink, keyspaceTable, nodeTable } from "./tables.js";

/** @param {Caller} caller @param {AbortSignal} signal @returns {Page} */
export function clusterPage(caller, signal) {
  const notice = new Notice();
  const heading = h("div", { class: "bar heading" });
  const problems = h(
    "section",
    { class: "problems", "aria-label": "Health", "aria-live": "polite" },
    empty("Loading…"),
  );
  const matrices = h("div", { class: "stack" });
  const charts = new Charts(signal);
  const tables = h("div", { class: "stack" });
  /** @type {Status | undefined} */
  let status;

  function show() {
    if (!status) return;
    const route = currentRoute();
    const groups = groupsInRange(status.groups, route.groups);
    const all = shardsOf(status);
    const shards = shardsInRange(all, route.shards);
    const names = new Set(shards.map(({ keyspace }) => keyspace));
    const keyspaces = status.keyspaces?.filter(({ name }) => shards === all || names.has(name)) ?? [];
    const listed = shards === all ? all.filter(({ state }) => state !== "ok") : shards;
    const view = { nodes: status.nodes, route, width: problems.clientWidth };
    patch(heading, h("h1", {}, "Cluster"), totals(status));
    patch(problems, health(status));
    patch(
      matrices,
      placement("shards", shards, toShardColumns, view),
      keyspaces.length > 0 && keyspaceTable(keyspaces, caller),
      listed.length > 0 && groupTable("Shard", listed, shardName),
      placement("groups", groups, toColumns, view),
    );
    charts.show(status.nodes, all, route.node);
    patch(
      tables,
      nodeTable(status),
      groups.length > 0 && groupTable("Group", groups, ({ id }) => keysLink(id, caller)),
    );
  }

  async function load() {
    status = await readStatus(signal);
    show();
  }

  poll(load, { everyMs: 2000, signal, report: notice.report });
  addEventListener("resize", show, { signal });
  return {
    element: h("div", { class: "page stack" }, heading, notice.element, problems, matrices, charts.element, tables),
    show,
  };
}
