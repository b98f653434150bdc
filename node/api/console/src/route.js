// The address of each view: #/PAGE/SPACE/KEY?OPTION=VALUE. A space is like @carts for a keyspace, or 7 for a group.

/** @import { Key } from "./lib/key.js" */
/** @import { Space } from "./lib/space.js" */
import { decodeKey, encodeKey } from "./lib/key.js";
import { uniqueName } from "./lib/space.js";

/**
 * @typedef {object} Route
 * @property {string} page
 * @property {Space} [space]
 * @property {Key} [key]
 * @property {Key} [search] A part of a key or, among locks, of an owner.
 * @property {Key} [below] The directory of the search.
 * @property {string} [view] The format of the value.
 * @property {string} [groups] The range in the picture of the cluster, like "201-400".
 * @property {string} [shards] The same for the picture of shards, by the group ids of the first and the last one.
 * @property {string} [node] The node in the charts.
 *
 * @typedef {{ element: HTMLElement, show: (route: Route) => void }} Page
 */

const OPTIONS = /** @type {const} */ (["search", "below", "view", "groups", "shards", "node"]);

/** @param {string} hash */
export function parseRoute(hash) {
  const [, page = "cluster", space, key, query = ""] =
    /^#\/([\w-]+)(?:\/(\d+|@[a-z0-9][a-z0-9.-]*))?(?:\/([^?]*))?(?:\?(.*))?$/.exec(hash) ?? [];
  /** @type {Route} */
  const route = { page };
  if (space) route.space = space.startsWith("@") ? space.slice(1) : Number(space);
  if (key) route.key = decodeKey(key);
  for (const name of OPTIONS) {
    const pair = query.split("&").find((pair) => pair.startsWith(`${name}=`));
    if (pair) route[name] = decodeKey(pair.slice(name.length + 1));
  }
  return route;
}

/** @param {Route} route */
export function href(route) {
  const path = [route.page, route.space && uniqueName(route.space), encodeKey(route.key ?? "")]
    .filter(Boolean)
    .join("/");
  const query = OPTIONS.flatMap((name) => (route[name] ? `${name}=${encodeKey(route[name])}` : [])).join("&");
  return `#/${path}${query && `?${query}`}`;
}

export const currentRoute = () => parseRoute(location.hash);

/** @param {Route} route */
export const go = (route) => location.assign(href(route));

/** Changes a part of the current view. @param {Partial<Route>} changes */
export const adjust = (changes) => go({ ...currentRoute(), ...changes });
