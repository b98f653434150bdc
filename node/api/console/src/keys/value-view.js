// A value as text, formatted JSON or hex.

/** @import { Entry } from "../api/store.js" */
/** @import { Space } from "../lib/space.js" */
import { bytesOf } from "../api/store.js";
import { toBinary, toHex } from "../lib/bytes.js";
import { size } from "../lib/format.js";
import { formatJson, isJsonDocument } from "../lib/json.js";
import { hasSecret, isSecretKey, MASK, mask } from "../lib/secrets.js";
import { fileNameOf } from "../lib/space.js";
import { sleep } from "../lib/tasks.js";
import { adjust } from "../route.js";
import { button, h, patch } from "../ui/dom.js";
import { download } from "../ui/download.js";
import { muted } from "../ui/layout.js";
import { onReveal, textBlocks, visibleText } from "../ui/text.js";
import { VirtualList } from "../ui/virtual-list.js";

const VIEWS = { text: "Text", json: "JSON", hex: "Hex" };
const COLOURED_TOKENS_MAX = 10_000;
const COLOURED_LENGTH_MAX = 100_000;
const HEX_WIDTH_FOR_16 = 600;
const HEX_ROW_HEIGHT = 20;

export class ValueView {
  #tabs = Object.entries(VIEWS).map(([view, name]) => button(name, () => adjust({ view }), { value: view }));
  #size = h("span", { class: "muted grow clipped" });
  #reveal = button("Reveal", () => this.#toggleMask());
  #copy = button("Copy", () => this.#copyText());
  #text = h("div", { class: "text", role: "region", "aria-label": "Value", tabindex: 0 });
  #hex = new VirtualList({ class: "hex", role: "region", "aria-label": "Value" }, HEX_ROW_HEIGHT, (row) =>
    this.#hexRow(row),
  );
  #bytesPerRow = 16;
  #bytes = new Uint8Array();
  /** @type {Entry | undefined} */
  #entry;
  /** @type {string | undefined} */
  #chosen;
  #hasSecret = false;
  #isRevealed = false;
  #onToggle;

  /** @param {Space} space @param {() => void} onToggle Called when the user has revealed or masked the secrets. */
  constructor(space, onToggle) {
    this.#onToggle = onToggle;
    onReveal(this.#text, () => this.#toggleMask());
    const tabs = h("div", { class: "segments", role: "group", "aria-label": "Format" }, this.#tabs);
    const header = h(
      "header",
      { class: "bar" },
      tabs,
      this.#size,
      this.#reveal,
      this.#copy,
      button("Download", () => download(fileNameOf(space, this.#entry?.key ?? ""), this.#bytes)),
    );
    this.element = h("div", { class: "card column value" }, header, this.#text, this.#hex.element);
    this.element.addEventListener("animationend", () => this.element.classList.remove("changed"));
    new ResizeObserver(() => requestAnimationFrame(() => this.#fitHex())).observe(this.element);
  }

  /** @param {Entry} entry */
  setEntry(entry) {
    if (entry.update_index === this.#entry?.update_index) return;
    this.element.classList.toggle("changed", Boolean(this.#entry));
    this.#entry = entry;
    this.#bytes = bytesOf(entry);
    this.#hasSecret = this.#bytes.length > 0 && hasSecret(entry.key, this.#bytes);
    this.#render();
  }

  /** @param {string | undefined} view */
  setView(view) {
    if (view === this.#chosen) return;
    this.#chosen = view;
    this.#render();
  }

  get isMasked() {
    return this.#hasSecret && !this.#isRevealed;
  }

  #toggleMask() {
    this.#isRevealed = !this.#isRevealed;
    this.#render();
    this.#reveal.focus();
    this.#onToggle();
  }

  #render() {
    const text = this.#entry?.value ?? "";
    const views = viewsOf(this.#entry?.value);
    const view = views.find((view) => view === this.#chosen) ?? views[0];
    for (const tab of this.#tabs) {
      tab.disabled = !views.includes(tab.value);
      tab.ariaPressed = String(tab.value === view);
    }
    patch(this.#size, size(this.#bytes.length));
    // Insecure origins have no clipboard.
    this.#copy.hidden = !text || !isSecureContext;
    this.#reveal.hidden = !this.#hasSecret;
    patch(this.#reveal, this.isMasked ? "Reveal" : "Mask");
    const showsHex = view === "hex" && !this.isMasked;
    this.#text.hidden = showsHex;
    this.#hex.element.hidden = !showsHex;
    if (showsHex) this.#fitHex();
    else patch(this.#text, this.#shownText(view, text));
  }

  /** @param {string | undefined} view @param {string} text */
  #shownText(view, text) {
    if (this.#bytes.length === 0) return muted("This value is empty.");
    if (this.isMasked && (view === "hex" || isSecretKey(this.#entry?.key ?? ""))) return visibleText(MASK);
    return (view === "json" ? formatted : textBlocks)(this.isMasked ? mask(text) : text);
  }

  #fitHex() {
    this.#bytesPerRow = this.element.clientWidth < HEX_WIDTH_FOR_16 ? 8 : 16;
    this.#hex.setCount(this.isMasked ? 0 : Math.ceil(this.#bytes.length / this.#bytesPerRow));
  }

  /** @param {number} row */
  #hexRow(row) {
    const start = row * this.#bytesPerRow;
    const bytes = this.#bytes.subarray(start, start + this.#bytesPerRow);
    return h(
      "div",
      {},
      h("span", { class: "muted" }, start.toString(16).padStart(5, "0")),
      `  ${toHex(bytes).padEnd(3 * this.#bytesPerRow)} `,
      h("span", { class: "muted" }, toBinary(bytes).replace(/[^ -~]/g, "·")),
    );
  }

  async #copyText() {
    const copying = navigator.clipboard.writeText(this.#entry?.value ?? "");
    patch(
      this.#copy,
      await copying.then(
        () => "Copied",
        () => "Not allowed",
      ),
    );
    await sleep(1500);
    patch(this.#copy, "Copy");
  }
}

/** The views that fit a value, the best first. @param {string} [text] Nothing for a binary value. */
function viewsOf(text) {
  if (text === undefined) return ["hex"];
  return isJsonDocument(text) ? ["json", "text", "hex"] : ["text", "hex"];
}

/** @param {string} json */
function formatted(json) {
  const tokens = formatJson(json);
  if (tokens.length > COLOURED_TOKENS_MAX || json.length > COLOURED_LENGTH_MAX) {
    return textBlocks(tokens.map(({ text }) => text).join(""));
  }
  return tokens.map(({ text, kind }) => (kind ? h("span", { class: `json-${kind}` }, visibleText(text)) : text));
}
