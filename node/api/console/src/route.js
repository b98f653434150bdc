// The address of each view: #/PAGE/GROUP/KEY?OPTION=VALUE.

/** @import { Key } from "./lib/key.js" */
import { decodeKey, encodeKey } from "./lib/key.js";

/**
 * @typedef {object} Route
 * @property {string} page
 * @property {number} [group]
 * @property {Key} [key]
 * @property {Key} [search] A part of a key or, among locks, of an owner.
 * @property {Key} [below] The directory of the search.
 * @property {string} [view] The format of the value.
 * @property {string} [groups] The range in the picture of the cluster, like "201-400".
 * @property {string} [node] The node in the charts.
 *
 * @typedef {{ element: HTMLElement, show: (route: Route) => void }} Page
 */

const OPTIONS = /** @type {const} */ (["search", "below", "view", "groups", "node"]);

/** @param {string} hash */
export function parseRoute(hash) {
  const [, page = "cluster", group, key, query = ""] =
    /^#\/([\w-]+)(?:\/(\d+))?(?:\/([^?]*))?(?:\?(.*))?$/.exec(hash) ?? [];
  /** @type {Route} */
  const route = { page };
  if (group) route.group = Number(group);
  if (key) route.key = decodeKey(key);
  for (const name of OPTIONS) {
    const pair = query.split("&").find((pair) => pair.startsWith(`${name}=`));
    if (pair) route[name] = decodeKey(pair.slice(name.length + 1));
  }
  return route;
}

/** @param {Route} route */
export function href(route) {
  const path = [route.page, route.group, encodeKey(route.key ?? "")].filter(Boolean).join("/");
  const query = OPTIONS.flatMap((name) => (route[name] ? `${name}=${encodeKey(route[name])}` : [])).join("&");
  return `#/${path}${query && `?${query}`}`;
}

export const currentRoute = () => parseRoute(location.hash);

/** @param {Route} route */
export const go = (route) => location.assign(href(route));

/** Changes a part of the current view. @param {Partial<Route>} changes */
export const adjust = (changes) => go({ ...currentRoute(), ...changes });
