// The search box, the progress of a search, and its matches.

/** @import { Entry, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Route } from "../route.js" */
/** @import { Space } from "../lib/space.js" */
import { number, plural, size } from "../lib/format.js";
import { indexOfPart, keyOfText, parseKey, relativeTo, showKey, textOfKey } from "../lib/key.js";
import { kindOf } from "../lib/space.js";
import { latestOnly } from "../lib/tasks.js";
import { adjust, currentRoute, href } from "../route.js";
import { button, choice, form, h, patch, textInput } from "../ui/dom.js";
import { icon } from "../ui/icons.js";
import { linkList } from "../ui/link-list.js";
import { Notice } from "../ui/notice.js";
import { Search } from "./search.js";
import { slashHint } from "./slashes.js";
import { ValueSearch } from "./value-search.js";

/** A search pauses by itself after this many further matches. */
const MATCHES_PER_RUN = 200;

export class SearchView {
  #input = textInput({ type: "search", "aria-label": "Search", "aria-keyshortcuts": "/" });
  #within = choice({ "": "Keys", values: "Values" });
  #status = h("p", { role: "status" });
  #progress = h("progress", { "aria-label": "Progress of the search" });
  #stopOrContinue = button("Stop", () => (this.#isRunning ? this.#stop() : this.#run()));
  #widen;
  #matches = linkList("Matches", this.#input);
  #notice = new Notice();
  /** @type {Search | undefined} */
  #search;
  #isRunning = false;
  #directory = "";
  #store;
  #nextRun;
  form = form(() => this.#submit(), h("div", { class: "search" }, this.#within, this.#input));

  /** @param {Store} store @param {AbortSignal} signal */
  constructor(store, signal) {
    this.#store = store;
    this.#widen = button(`Search whole ${kindOf(store.space)}`, () => adjust({ below: undefined }));
    this.#nextRun = latestOnly(signal);
    const buttons = h(
      "div",
      { class: "bar" },
      this.#stopOrContinue,
      this.#widen,
      button("Close", () => this.#close()),
    );
    const summary = h("div", { class: "tools summary" }, this.#status, this.#progress, buttons);
    this.element = h("div", { class: "column" }, summary, this.#notice.element, this.#matches);
    this.#within.ariaLabel = "Search in";
    this.#within.addEventListener("change", () => this.#search && this.#submit());
    this.#input.addEventListener("input", () => this.#input.value || this.#close());
    addEventListener("keydown", (event) => this.#onKey(event), { signal });
  }

  /** Sets where the next search begins. @param {Key} key */
  setDirectory(key) {
    this.#directory = key;
    this.#input.placeholder = key ? `Search below ${showKey(key)}` : `Search this ${kindOf(this.#store.space)}`;
  }

  /** @param {Route} route */
  show({ search, below = "", within }) {
    const [shown, inValues] = [this.#search, within === "values"];
    const isShown =
      search === shown?.text && below === (shown?.below ?? "") && inValues === shown instanceof ValueSearch;
    this.element.hidden = !search;
    if (!isShown) this.#begin(search, below, inValues);
    for (const link of this.#matches.querySelectorAll("a")) link.ariaCurrent = String(link.hash === location.hash);
  }

  /** @param {Key | undefined} text @param {Key} below @param {boolean} inValues */
  #begin(text, below, inValues) {
    this.#search = text ? new (inValues ? ValueSearch : Search)(this.#store, below, text) : undefined;
    this.#input.value = (inValues ? textOfKey : showKey)(text ?? "");
    if (text) this.#within.value = inValues ? "values" : "";
    this.#matches.replaceChildren();
    this.#run();
  }

  #submit() {
    const within = this.#within.value;
    // Values have no escapes, and their blanks count.
    const search = within ? keyOfText(this.#input.value) : parseKey(this.#input.value.trim());
    const below = this.#search?.below ?? this.#directory;
    this.#begin(search, below, Boolean(within));
    adjust({ search, below: search && below, within: search && within });
  }

  #close() {
    adjust({ search: undefined, below: undefined, within: undefined });
    this.#input.focus();
  }

  async #run() {
    const [search, signal] = [this.#search, this.#nextRun()];
    if (!search) return;
    const enough = search.found + MATCHES_PER_RUN;
    const budget = search instanceof ValueSearch ? search.budget : undefined;
    budget?.renew();
    this.#isRunning = true;
    this.#notice.clear();
    try {
      while (!search.isDone && search.found < enough && !budget?.isSpent) {
        this.#showProgress(search);
        const matches = await search.next(enough - search.found, signal);
        this.#matches.append(...matches.map((entry) => matchLink(this.#store.space, search, entry)));
      }
    } catch (error) {
      if (signal.aborted) return;
      this.#notice.fail(error);
    }
    this.#stop();
  }

  #stop() {
    this.#nextRun();
    this.#isRunning = false;
    if (this.#search) this.#showProgress(this.#search);
  }

  /** @param {Search} search */
  #showProgress(search) {
    const { isDone, found, scanned, known, below, text } = search;
    const inValues = search instanceof ValueSearch;
    const state = !isDone && (this.#isRunning ? "Searching: " : "Stopped: ");
    // Directories above the partitions do not know how many children they have.
    const showsShare = !isDone && !this.#store.isAbovePartitions(below);
    const keys = !showsShare ? plural(scanned, "key") : `${number(scanned)} of ${number(known)}+ keys`;
    patch(
      this.#status,
      state,
      `${plural(found, "match", "matches")} in ${inValues ? `the values (${size(search.budget.bytes)}) of ` : ""}${keys}`,
      !this.#store.may("read", below) && " that you may read",
      below && [" below ", h("code", {}, showKey(below))],
      isDone && found === 0 && !inValues && slashHint(text, (search) => ({ ...currentRoute(), search })),
    );
    patch(this.#stopOrContinue, this.#isRunning ? "Stop" : "Continue");
    this.#progress.value = scanned / (known || 1);
    this.#progress.hidden = !showsShare;
    this.#stopOrContinue.hidden = isDone;
    this.#widen.hidden = !below;
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (!(event.target instanceof Element)) return;
    if (event.key === "Escape" && event.target.closest(".side") && this.#search) this.#close();
    if (event.key === "/" && !event.target.closest("input, textarea, dialog")) {
      event.preventDefault();
      this.#input.focus();
    }
  }
}

/** @param {Space} space @param {Search} search @param {Entry} entry */
function matchLink(space, search, entry) {
  const [{ text, below }, { key, kind }] = [search, entry];
  const route = { page: "keys", space, key, search: text, below };
  if (search instanceof ValueSearch) {
    const label = h("div", {}, h("code", {}, showKey(relativeTo(below, key) || key)), search.context(entry));
    return h("a", { href: href({ ...route, within: "values" }) }, icon(kind), label);
  }
  const name = indexOfPart(relativeTo(below, key), text) >= 0 ? relativeTo(below, key) : key;
  const start = Math.max(0, indexOfPart(name, text));
  const end = start + text.length;
  const label = [
    showKey(name.slice(0, start)),
    h("mark", {}, showKey(name.slice(start, end))),
    showKey(name.slice(end)),
  ];
  return h("a", { href: href(route) }, icon(kind), h("code", {}, label));
}
