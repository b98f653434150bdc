// The hint for people who know stores in which slashes make levels.

/** @import { Key } from "../lib/key.js" */
/** @import { Route } from "../route.js" */
import { showKey, withDots } from "../lib/key.js";
import { href } from "../route.js";
import { h } from "../ui/dom.js";

/** @param {Key} key @param {(dotted: Key) => Route} [routeTo] Makes the suggestion a link. */
export function slashHint(key, routeTo) {
  const dotted = withDots(key);
  const name = h("code", {}, showKey(dotted));
  const suggestion = routeTo ? h("a", { href: href(routeTo(dotted)) }, name) : name;
  return dotted && h("span", { class: "tip" }, "Dots make levels, slashes do not. Did you mean ", suggestion, "?");
}
