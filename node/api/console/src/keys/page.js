// The page "Keys": the tree or a search on one side, the chosen key on the other.

/** @import { Caller } from "../api/types.js" */
/** @import { Page, Route } from "../route.js" */
import { readStatus, refreshStatus } from "../api/cluster.js";
import { Store } from "../api/store.js";
import { askToCreate } from "../edit/create.js";
import { focusFirstRestore } from "../history/view.js";
import { parentOf } from "../lib/key.js";
import { readableSpaces } from "../lib/rights.js";
import { preselectedSpace } from "../lib/space.js";
import { latestOnly, poll } from "../lib/tasks.js";
import { href } from "../route.js";
import { button, h, patch } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { spaceChooser } from "../ui/space-chooser.js";
import { staleBanner } from "../ui/stale.js";
import { Detail } from "./detail.js";
import { SearchView } from "./search-view.js";
import { Tree } from "./tree.js";

/** @param {Route} route @param {Caller} caller @param {AbortSignal} signal @returns {Page} */
export function keysPage(route, caller, signal) {
  if (!route.space) return openDefaultSpace(caller, signal);
  // Poll the status for the clock, the usage, and the cluster's name, which changes if a tunnel is redirected.
  poll(async () => refreshStatus(), { everyMs: 15_000, signal, report() {} });
  return new KeysPage(new Store(route.space, caller), spaceChooser(route, caller, signal), signal);
}

/** @param {Caller} caller @param {AbortSignal} signal @returns {Page} */
function openDefaultSpace(caller, signal) {
  const notice = new Notice();
  const message = empty("Loading…");
  async function load() {
    const space = preselectedSpace(readableSpaces(caller.rights, await readStatus(signal)));
    if (space) location.replace(href({ page: "keys", space }));
    else patch(message, "There is no keyspace or group with keys that you may read.");
  }
  poll(load, { everyMs: 3000, signal, report: notice.report });
  return { element: h("div", { class: "page" }, notice.element, message), show() {} };
}

class KeysPage {
  #pane = h("section", { class: "pane", "aria-label": "Chosen key" });
  /** @type {Detail | undefined} */
  #detail;
  /** The directory in which searches begin and new keys are created. */
  #directory = "";
  #store;
  #tree;
  #search;
  #nextDetail;

  /** @param {Store} store @param {HTMLElement} chooser @param {AbortSignal} signal */
  constructor(store, chooser, signal) {
    this.#store = store;
    this.#tree = new Tree(store, signal);
    this.#search = new SearchView(store, signal);
    this.#nextDetail = latestOnly(signal);
    const create = button("New key", () => askToCreate(store, this.#directory, signal), {
      hidden: store.writable.length === 0,
    });
    const stale = h("div", { role: "alert" });
    store.onRead = () => {
      patch(stale, staleBanner([store]));
      create.disabled = Boolean(store.staleness) && !store.isSharded;
    };
    const tools = h("div", { class: "tools" }, h("div", { class: "bar spread" }, chooser, create), this.#search.form);
    const side = h("div", { class: "side" }, tools, this.#tree.element, this.#search.element);
    const skip = button("Skip to the changes (R)", () => focusFirstRestore(this.#pane), { class: "skip" });
    this.element = h("div", { class: "column keys-page" }, skip, stale, h("div", { class: "keys" }, side, this.#pane));
  }

  /** @param {Route} route */
  show(route) {
    const key = route.key ?? "";
    if (this.#detail?.key !== key) this.#choose(key);
    this.#detail?.setView(route.view, route.show);
    this.#search.show(route);
    this.#tree.element.hidden = Boolean(route.search);
    if (!route.search) this.#tree.select(key);
  }

  /** @param {string} key */
  #choose(key) {
    this.#setDirectory(parentOf(key));
    this.#detail = new Detail(this.#store, key, this.#nextDetail(), (entry) => {
      const parent = parentOf(entry?.kind === "lock_entry" ? parentOf(key) : key);
      this.#setDirectory(entry?.kind === "dir" ? key : parent);
    });
    const hadFocus = this.#pane.matches(":focus-within");
    this.#pane.replaceChildren(this.#detail.element);
    if (hadFocus) this.#detail.element.focus();
  }

  /** @param {string} key */
  #setDirectory(key) {
    this.#directory = this.#store.may("read", key) ? key : "";
    this.#search.setDirectory(this.#directory);
  }
}
