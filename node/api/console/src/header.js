// The bar at the top, and the title of the tab.

/** @import { Caller } from "./api/types.js" */
/** @import { Route } from "./route.js" */
import { statusListeners } from "./api/cluster.js";
import { forgetToken, storedToken } from "./api/token.js";
import { clusterName } from "./cluster/name.js";
import { showKey } from "./lib/key.js";
import { titleOf } from "./lib/space.js";
import { currentRoute, href } from "./route.js";
import { reload } from "./session.js";
import { button, fill, h, patch } from "./ui/dom.js";

const PAGES = new Map([
  ["cluster", "Cluster"],
  ["keys", "Keys"],
  ["compare", "Compare"],
  ["locks", "Locks"],
]);

export function createHeader() {
  const links = h("nav", { "aria-label": "Pages" });
  const account = h("div", { class: "account" });
  const brand = h("span", { class: "brand" }, h("img", { src: "logo.svg", alt: "" }), h("span", {}, "DtKV"));
  const cluster = h("strong", { class: "clipped" });
  const badge = h("div", { class: "cluster-name", hidden: true }, h("span", { class: "muted" }, "Cluster "), cluster);
  /** @param {Route} route */
  function setTitle({ key = "", space, page }) {
    const place = space ? [showKey(key), titleOf(space)] : [];
    document.title = [...place, PAGES.get(page), cluster.textContent, "DtKV"].filter(Boolean).join(" · ");
  }
  statusListeners.add((status) => {
    patch(cluster, clusterName(status));
    badge.title = status.cluster_id ?? "";
    badge.hidden = !cluster.textContent;
    setTitle(currentRoute());
  });
  return {
    element: h("header", { class: "top" }, brand, links, badge, account),
    /** @param {Route} route @param {Caller} [caller] */
    show(route, caller) {
      setTitle(route);
      patch(
        links,
        [...PAGES].map(([page, name]) =>
          h("a", { href: href({ page }), "aria-current": page === route.page && "page" }, name),
        ),
      );
      fill(account, caller && accountOf(caller));
    },
  };
}

/** @param {Caller} caller */
function accountOf({ identity, mode }) {
  const name = identity !== "anyone" && h("span", { class: "muted clipped", title: identity }, identity);
  if (storedToken()) return [name, button("Sign out", signOut)];
  // A proxy or the relay has signed a user in.
  if (identity.startsWith("user:")) return [name];
  return mode === "off" ? [name] : [name, h("a", { class: "button", href: href({ page: "sign-in" }) }, "Sign in")];
}

/** Reloads, so that nothing that the token could read stays in memory. */
function signOut() {
  forgetToken();
  reload();
}
