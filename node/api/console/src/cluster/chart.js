// Draws one chart.

/** @import { History, Sample } from "../api/types.js" */
import { optional, size } from "../lib/format.js";
import { roundUp } from "../lib/numbers.js";
import { h, svg } from "../ui/dom.js";
import { segments, xOf } from "./series.js";

/**
 * Each `style` is a CSS class.
 * @typedef {{ read: (sample: Sample) => number | undefined, name?: string, style?: string }} Line
 * @typedef {{ title: string, format: (value: number) => string, lines: Line[], note?: string, style?: string }} Chart
 */

/**
 * @param {Chart} chart
 * @param {History} history
 * @param {Sample} [sample] The sample whose values are shown.
 * @param {number} [cursor]
 */
export function drawChart({ title, format, lines, note, style }, history, sample, cursor) {
  const peak = Math.max(0, ...lines.flatMap(({ read }) => history.samples.map((sample) => read(sample) ?? 0)));
  // Sizes get headroom, so that the top of the axis does not look like a limit that is almost reached.
  const top = format === size ? 2 ** Math.ceil(Math.log2(1.3 * peak || 1)) : roundUp(peak);
  const readings = lines.map(({ read, name, style = "" }) =>
    h(
      "span",
      {},
      name && h("small", { class: `swatch ${style}` }, `${name} `),
      h("strong", {}, optional(sample && read(sample), format)),
    ),
  );
  const plot = svg(
    "svg",
    {
      class: "plot",
      viewBox: "0 0 100 100",
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `Peak: ${format(peak)}`,
    },
    svg("path", { class: "grid", d: "M0 0H100 M0 50H100 M0 100H100" }),
    lines.flatMap((line) => drawLine(segments(history, line.read, top), line)),
    cursor !== undefined && svg("path", { class: "cursor", d: `M${xOf(history, cursor)} 0V100` }),
  );
  return h(
    "figure",
    { "aria-label": title, class: style },
    h("figcaption", { class: "bar" }, h("h3", {}, title), note && h("small", {}, note), readings),
    axis("y", [peak > 0 ? format(top) : "", "0"]),
    plot,
    axis("x", ["−15m", "−10m", "−5m", "now"]),
  );
}

/** @param {[x: number, y: number][][]} parts @param {Line} line */
function drawLine(parts, { name, style = "" }) {
  // "h0" makes a single sample visible as a dot.
  const line = parts.map((points) => `M${points.join(" ")}h0`).join("");
  const area = parts.map((points) => `M${points.join(" ")}V100H${points[0]?.[0]}z`).join("");
  return [!name && svg("path", { class: "area", d: area }), svg("path", { class: `line ${style}`, d: line })];
}

/** @param {"x" | "y"} direction @param {string[]} labels */
function axis(direction, labels) {
  return h(
    "div",
    { class: `axis ${direction}`, "aria-hidden": "true" },
    labels.map((label) => h("span", {}, label)),
  );
}
