// A page holds drafts, old values and pending writes, so it belongs to one identity. Reloading is the one way to drop
// them all, wherever they are kept.

/** @import { Caller } from "./api/types.js" */
import { currentRoute, href } from "./route.js";
import { forgetTasks } from "./ui/outcomes.js";
import { stopAsking } from "./ui/unload.js";

/** @type {string | undefined} The first identity that could use keys on this page. */
let owner;

/** Whether the page belongs to another identity. The first caller becomes its owner. @param {Caller} caller */
export function isStranger({ identity, mode, rights }) {
  // A node without rules ignores tokens, so it cannot tell who calls.
  if (mode === "off" || (identity === "anyone" && rights.length === 0)) return false;
  owner ??= identity;
  return identity !== owner;
}

/** Reloads the page without the text of its search. The browser asks first if there is unsaved text. */
export function reload() {
  const { page, space, key } = currentRoute();
  history.replaceState(null, "", href({ page, space, key }));
  location.reload();
}

/** Reloads without asking, because a stranger must not be able to keep the page. */
export function startOver() {
  stopAsking();
  forgetTasks();
  document.body.replaceChildren();
  reload();
}
