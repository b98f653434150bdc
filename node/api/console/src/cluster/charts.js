// The charts of the last 15 minutes, with one cursor for all.

/** @import { ClusterNode, History, Metric, Sample } from "../api/types.js" */
/** @import { Chart, Line } from "./chart.js" */
/** @import { Shard } from "./columns.js" */
import { readHistory } from "../api/cluster.js";
import { dateTime, latency, number, size } from "../lib/format.js";
import { clamp } from "../lib/numbers.js";
import { latestOnly, poll } from "../lib/tasks.js";
import { adjust } from "../route.js";
import { h, patch } from "../ui/dom.js";
import { card, muted } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { drawChart } from "./chart.js";
import { shardName } from "./columns.js";
import { busiestGroups, rateOfGroup, SPAN_MS, sampleAt } from "./series.js";

/** The style sheet has this many colours for series. */
const GROUPS_SHOWN = 5;

/** @type {History} */
const NO_HISTORY = { interval_ms: 0, time_ms: 0, samples: [] };

/** @param {number} value */
const rate = (value) => `${number(value)}/s`;

/** @param {Metric | "failures_per_second"} metric @param {string} [name] @returns {Line} */
const line = (metric, name) => ({ read: (sample) => sample[metric], name, style: name });

/** @param {number} group @param {number} at @param {Shard[]} shards @returns {Line} */
function groupLine(group, at, shards) {
  const shard = shards.find(({ id }) => id === group);
  return {
    read: (sample) => rateOfGroup(sample, group),
    name: shard ? shardName(shard) : `g${group}`,
    style: `series-${at}`,
  };
}

/** @param {Sample} [sample] */
function mainReason(sample) {
  const [first, second] = sample?.failures ?? [];
  return first && `${second ? "mostly " : ""}${first.reason.replaceAll("_", " ")}`;
}

/** @param {boolean} isOneNode @param {Line[]} busiest @param {Sample} [sample] @returns {Chart[]} */
const charts = (isOneNode, busiest, sample) => [
  { title: "Writes", format: rate, lines: [line("writes_per_second")] },
  { title: "Write latency", format: latency, lines: [line("write_p50_ms", "p50"), line("write_p99_ms", "p99")] },
  { title: isOneNode ? "Free disk" : "Free disk, lowest node", format: size, lines: [line("disk_free_bytes")] },
  { title: "Reads", format: rate, lines: [line("reads_per_second")] },
  { title: "Read latency", format: latency, lines: [line("read_p50_ms", "p50"), line("read_p99_ms", "p99")] },
  { title: isOneNode ? "Memory" : "Memory, highest node", format: size, lines: [line("memory_bytes")] },
  {
    title: "Failures",
    format: rate,
    lines: [line("failures_per_second")],
    note: mainReason(sample),
    style: "failures",
  },
  {
    title: "Busiest groups",
    format: rate,
    lines: busiest,
    style: "busiest",
  },
];

export class Charts {
  #select = h("select", { "aria-label": "Node in the charts" });
  #time = muted("");
  #notice = new Notice();
  #grid = h("div", {
    class: "charts",
    tabindex: 0,
    role: "group",
    "aria-label": "Charts. Left and right arrows move through time.",
  });
  #history = NO_HISTORY;
  /** @type {number | undefined} The time that the user points at. */
  #cursor;
  /** @type {string | undefined} Empty for the whole cluster. */
  #node;
  /** @type {Shard[]} */
  #shards = [];
  #nextPoll;
  element = card("Last 15 minutes", [this.#time, this.#select], this.#notice.element, this.#grid);

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.#nextPoll = latestOnly(signal);
    this.element.hidden = true;
    this.#select.addEventListener("change", () => adjust({ node: this.#select.value }));
    this.#grid.addEventListener("pointermove", (event) => this.#onPointer(event));
    this.#grid.addEventListener("keydown", (event) => this.#onKey(event));
    for (const type of ["pointerleave", "blur"]) this.#grid.addEventListener(type, () => this.#draw(undefined));
  }

  /** @param {ClusterNode[]} nodes @param {Shard[]} shards */
  show(nodes, shards, node = "") {
    this.#shards = shards;
    patch(
      this.#select,
      h("option", { value: "" }, "All nodes"),
      nodes.map(({ id }) => h("option", { value: id }, `n${id}`)),
    );
    if (node === this.#node) return;
    this.#node = node;
    this.#select.value = node;
    this.#history = NO_HISTORY;
    this.element.hidden = false;
    this.#draw(undefined);
    const signal = this.#nextPoll();
    poll(() => this.#load(signal), { everyMs: 5000, signal, report: this.#notice.report });
  }

  /** @param {AbortSignal} signal */
  async #load(signal) {
    this.#history = await readHistory(this.#node, signal);
    this.#draw(this.#cursor);
  }

  /** @param {PointerEvent} event */
  #onPointer({ target, clientX }) {
    const plot = target instanceof Element ? target.closest(".plot")?.getBoundingClientRect() : undefined;
    this.#draw(plot && this.#history.time_ms - (SPAN_MS * (plot.right - clientX)) / plot.width);
  }

  /** @param {KeyboardEvent} event */
  #onKey({ key }) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[key];
    const { time_ms: now, interval_ms } = this.#history;
    if (step) this.#draw(clamp((this.#cursor ?? now) + step * interval_ms, now - SPAN_MS, now));
  }

  /** @param {number | undefined} cursor */
  #draw(cursor) {
    this.#cursor = cursor;
    const sample = sampleAt(this.#history, cursor);
    const busiest = busiestGroups(this.#history, GROUPS_SHOWN).map((group, at) => groupLine(group, at, this.#shards));
    patch(this.#time, cursor !== undefined && sample && dateTime(sample.time_ms));
    patch(
      this.#grid,
      charts(Boolean(this.#node), busiest, sample).map((chart) => drawChart(chart, this.#history, sample, cursor)),
    );
  }
}
