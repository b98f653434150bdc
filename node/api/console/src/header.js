// The bar at the top, and the title of the tab.

/** @import { Caller } from "./api/types.js" */
/** @import { Route } from "./route.js" */
import { forgetToken, storedToken } from "./api/token.js";
import { showKey } from "./lib/key.js";
import { href } from "./route.js";
import { button, h, patch } from "./ui/dom.js";

const PAGES = new Map([
  ["cluster", "Cluster"],
  ["keys", "Keys"],
  ["locks", "Locks"],
]);

export function createHeader() {
  const links = h("nav", { "aria-label": "Pages" });
  const account = h("div", { class: "account" });
  const brand = h("span", { class: "brand" }, h("img", { src: "logo.svg", alt: "" }), h("span", {}, "DtKV"));
  return {
    element: h("header", { class: "top" }, brand, links, account),
    /** @param {Route} route @param {Caller} [caller] */
    show(route, caller) {
      document.title = [showKey(route.key ?? ""), PAGES.get(route.page), "DtKV"].filter(Boolean).join(" · ");
      patch(
        links,
        [...PAGES].map(([page, name]) =>
          h("a", { href: href({ page }), "aria-current": page === route.page && "page" }, name),
        ),
      );
      account.replaceChildren(...(caller ? accountOf(caller) : []));
    },
  };
}

/** @param {Caller} caller */
function accountOf({ identity, mode }) {
  const name = h("span", { class: "muted clipped", title: identity }, identity !== "anyone" && identity);
  if (storedToken()) return [name, button("Sign out", signOut)];
  return mode === "off" ? [name] : [name, h("a", { class: "button", href: href({ page: "sign-in" }) }, "Sign in")];
}

/** Reloads, so that nothing that the token could read stays in memory. */
function signOut() {
  forgetToken();
  location.reload();
}
