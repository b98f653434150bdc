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
 * @property {string} [within] "values" if the search is in values.
 * @property {Key} [with] The other directory of a comparison, as SPACE/KEY.
 * @property {string} [show] "history" or "removed", instead of the present of the key.
 * @property {string} [view] The format of the value.
 * @property {string} [groups] The range in the placement matrix of groups, like "201-400".
 * @property {string} [shards] The range in the matrix of shards, by the group ids of the first and the last one.
 * @property {string} [node] The node in the charts.
 * @property {{ part: string, text: Key }} [fault] The invalid part of the address. Guessing could open the wrong keys.
 *
 * @typedef {{ element: HTMLElement, show: (route: Route) => void }} Page
 */

const PAGES = ["cluster", "keys", "compare", "locks", "sign-in"];
const OPTIONS = /** @type {const} */ ([
  "search",
  "below",
  "within",
  "with",
  "show",
  "view",
  "groups",
  "shards",
  "node",
]);

/** The inverse of `uniqueName`. @param {string} name @returns {Space | undefined} */
export function parseSpace(name) {
  if (/^@[a-z0-9][a-z0-9.-]*$/.test(name)) return name.slice(1);
  return (/^\d+$/.test(name) && Number(name)) || undefined;
}

/** @param {string} hash */
export function parseRoute(hash) {
  const [, page, name = "", key, query = ""] = /^#\/([^/?]*)\/?([^/?]*)\/?([^?]*)\??(.*)$/.exec(hash) ?? [];
  /** @type {Route} */
  const route = { page: page || "cluster" };
  const space = parseSpace(decodeKey(name));
  if (space) route.space = space;
  if (key) route.key = decodeKey(key);
  if (!PAGES.includes(route.page)) route.fault = { part: "page", text: decodeKey(route.page) };
  else if (!space && (name || key)) route.fault = { part: "keyspace or group", text: decodeKey(name) };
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
  return `#/${path}${query && `?${query.replace(/%40|%2F/g, decodeURIComponent)}`}`;
}

export const currentRoute = () => parseRoute(location.hash);

/** @param {Route} route */
export const go = (route) => location.assign(href(route));

/** Changes a part of the current view. @param {Partial<Route>} changes */
export const adjust = (changes) => go({ ...currentRoute(), ...changes });
