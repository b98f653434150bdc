// Chooses one of up to thousands of groups.

/** @import { Caller, Group } from "../api/types.js" */
/** @import { Route } from "../route.js" */
import { readStatus } from "../api/cluster.js";
import { number, plural } from "../lib/format.js";
import { readableGroups } from "../lib/rights.js";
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
export function groupChooser({ page, group }, caller, signal) {
  const label = [group ? `Group ${group}` : "All groups", icon("open")];
  return button(label, () => choose(page, caller, signal), { "aria-haspopup": "dialog" });
}

/** @param {string} page @param {Caller} caller @param {AbortSignal} signal */
function choose(page, caller, signal) {
  const dialog = createDialog("Choose a group", signal);
  const input = textInput({ inputmode: "numeric" });
  const list = linkList("Groups", input);
  const notice = new Notice();
  /** @type {Group[] | undefined} */
  let groups;

  const render = () => patch(list, groups ? choices(page, groups, input.value.replace(/\D/g, "")) : empty("Loading…"));
  async function load() {
    groups = readableGroups(caller.rights, (await readStatus(dialog.signal)).groups);
    render();
  }

  input.addEventListener("input", render);
  list.addEventListener("click", dialog.close);
  render();
  dialog.open(
    form(() => list.querySelector("a")?.click(), field("Group number", input), notice.element, list, dialog.buttons()),
  );
  poll(load, { everyMs: 5000, signal: dialog.signal, report: notice.report });
}

/** @param {string} page @param {Group[]} groups @param {string} digits */
function choices(page, groups, digits) {
  const matches = groups.filter(({ id }) => String(id).startsWith(digits));
  const link = (/** @type {Group} */ { id, keys }) =>
    h("a", { href: href({ page, group: id }) }, `Group ${id} `, keys !== undefined && muted(plural(keys, "key")));
  return [
    ...matches.slice(0, SHOWN_MAX).map(link),
    matches.length === 0 && empty("No group matches."),
    matches.length > SHOWN_MAX && empty(`Type a number to find the other ${number(matches.length - SHOWN_MAX)}.`),
  ];
}
