// The page for an address that names no page, keyspace or group.

/** @import { Page, Route } from "./route.js" */
import { showKey } from "./lib/key.js";
import { href, parseSpace } from "./route.js";
import { fill, h, prose } from "./ui/dom.js";

const FORM =
  "A link is like `#/keys/@config/app` for a keyspace, whose name is in lower case, or `#/keys/7/app` for a group.";

/** @returns {Page} */
export function badLinkPage() {
  const element = h("div", { class: "card stack sign-in" });
  return { element, show: (route) => fill(element, h("h1", {}, "This link is not valid"), explanation(route)) };
}

/** @param {Route} route */
function explanation(route) {
  const { part = "", text = "" } = route.fault ?? {};
  const space = part !== "page" && parseSpace(`@${text.replace(/^@/, "").toLowerCase()}`);
  const meant = space && href({ ...route, space });
  return [
    h("p", { role: "alert" }, `"${showKey(text)}" names no ${part}. `, prose(FORM)),
    meant && h("p", { class: "tip" }, "Did you mean ", h("a", { href: meant }, meant), "?"),
  ];
}
