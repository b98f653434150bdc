// The page "Compare": chooses two directories in any keyspaces or groups.

/** @import { Caller } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
/** @import { Page, Route } from "../route.js" */
import { readStatus } from "../api/cluster.js";
import { Store } from "../api/store.js";
import { parseKey, showKey } from "../lib/key.js";
import { readableSpaces } from "../lib/rights.js";
import { preselectedSpace, titleOf, uniqueName } from "../lib/space.js";
import { latestOnly } from "../lib/tasks.js";
import { currentRoute, go, href, parseSpace } from "../route.js";
import { choice, fill, form, h, textInput } from "../ui/dom.js";
import { empty } from "../ui/layout.js";
import { Notice } from "../ui/notice.js";
import { comparisonView } from "./view.js";

/** @param {Caller} caller @param {AbortSignal} signal @returns {Page} */
export function comparePage(caller, signal) {
  const [left, right] = [createSide("Left"), createSide("Right")];
  const notice = new Notice();
  const result = h("div");
  const nextView = latestOnly(signal);

  /** @param {Route} route */
  async function show({ space, key = "", with: other }) {
    const view = nextView();
    const [, name = "", otherKey = ""] = /^([^/]*)\/?(.*)$/s.exec(other ?? "") ?? [];
    const otherSpace = parseSpace(name);
    notice.clear();
    fill(result, empty("Choose two directories. An empty name means all keys. Comparing changes nothing."));
    try {
      const spaces = readableSpaces(caller.rights, await readStatus(view));
      const ids = spaces.map(({ id }) => id);
      const own = space ?? preselectedSpace(spaces);
      left.set(ids, own, key);
      right.set(ids, otherSpace ?? own, other ? otherKey : key);
      if (other && !otherSpace) throw new Error(`"${showKey(name)}" in the link names no keyspace or group.`);
      if (!space || !otherSpace) return;
      const directory = (/** @type {Space} */ space, /** @type {Key} */ key) => ({
        store: new Store(space, caller),
        key,
      });
      fill(result, comparisonView(directory(space, key), directory(otherSpace, otherKey), view));
    } catch (error) {
      if (!view.aborted) notice.fail(error);
    }
  }

  function submit() {
    const { space, key } = right.read();
    // The status could not be read, so there was nothing to choose.
    if (!space) return show(currentRoute());
    const route = { page: "compare", ...left.read(), with: `${uniqueName(space)}/${key}` };
    return href(route) === location.hash ? show(route) : go(route);
  }

  const sides = h("div", { class: "sides" }, left.element, right.element, h("button", { class: "primary" }, "Compare"));
  const title = h("h1", {}, "Compare two directories");
  return { element: h("div", { class: "page stack" }, title, form(submit, sides), notice.element, result), show };
}

/** @param {string} title */
function createSide(title) {
  const space = choice({});
  const key = textInput({ placeholder: "All keys", "aria-label": `${title} directory` });
  space.ariaLabel = `${title} keyspace or group`;
  return {
    element: h("fieldset", {}, h("legend", {}, title), h("div", { class: "search" }, space, key)),
    read: () => ({ space: parseSpace(space.value), key: parseKey(key.value.trim()) }),
    /** @param {Space[]} all @param {Space | undefined} chosen @param {Key} directory */
    set(all, chosen, directory) {
      const option = (/** @type {Space} */ id) =>
        h("option", { value: uniqueName(id), selected: id === chosen }, titleOf(id));
      // A space that does not exist stays selected, so that the page does not silently switch to another.
      fill(space, (chosen && !all.includes(chosen) ? [chosen, ...all] : all).map(option));
      key.value = showKey(directory);
    },
  };
}
