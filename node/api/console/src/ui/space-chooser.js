// Chooses one of up to thousands of keyspaces and groups.

/** @import { Caller } from "../api/types.js" */
/** @import { SpaceStatus } from "../lib/space.js" */
/** @import { Route } from "../route.js" */
import { readStatus } from "../api/cluster.js";
import { number, plural } from "../lib/format.js";
import { readableSpaces } from "../lib/rights.js";
import { findSpaces, spacesOf, titleOf } from "../lib/space.js";
import { poll } from "../lib/tasks.js";
import { href } from "../route.js";
import { createDialog } from "./dialog.js";
import { button, field, form, h, patch, textInput } from "./dom.js";
import { icon } from "./icons.js";
import { empty, muted } from "./layout.js";
import { linkList } from "./link-list.js";
import { Notice } from "./notice.js";

const SHOWN_MAX = 50;

/** @param {Route} route @param {Caller} caller @param {AbortSignal} signal */
export function spaceChooser({ page, space }, caller, signal) {
  const label = [h("span", { class: "clipped" }, space ? titleOf(space) : "All keyspaces and groups"), icon("open")];
  return button(label, () => choose(page, caller, signal), { class: "chooser", "aria-haspopup": "dialog" });
}

/** @param {string} page @param {Caller} caller @param {AbortSignal} signal */
function choose(page, caller, signal) {
  const dialog = createDialog("Choose a keyspace or group", signal);
  const input = textInput({});
  const list = linkList("Keyspaces and groups", input);
  const notice = new Notice();
  const denied = h("div");
  /** @type {SpaceStatus[] | undefined} */
  let spaces;

  const render = () => patch(list, spaces ? choices(page, findSpaces(spaces, input.value)) : empty("Loading…"));
  async function load() {
    const status = await readStatus(dialog.signal);
    spaces = readableSpaces(caller.rights, status);
    const hidden = spacesOf(status).length - spaces.length;
    patch(denied, hidden > 0 && muted(`You may not read ${number(hidden)} more.`));
    render();
  }

  input.addEventListener("input", render);
  list.addEventListener("click", dialog.close);
  render();
  dialog.open(
    form(
      () => list.querySelector("a")?.click(),
      field("Name or number", input),
      notice.element,
      list,
      denied,
      dialog.buttons(),
    ),
  );
  poll(load, { everyMs: 5000, signal: dialog.signal, report: notice.report });
}

/** @param {string} page @param {SpaceStatus[]} matches */
function choices(page, matches) {
  const link = (/** @type {SpaceStatus} */ { id, keys }) =>
    h("a", { href: href({ page, space: id }) }, `${titleOf(id)} `, keys !== undefined && muted(plural(keys, "key")));
  return [
    ...matches.slice(0, SHOWN_MAX).map(link),
    matches.length === 0 && empty("Nothing matches."),
    matches.length > SHOWN_MAX &&
      empty(`Type a name or number to find the other ${number(matches.length - SHOWN_MAX)}.`),
  ];
}
