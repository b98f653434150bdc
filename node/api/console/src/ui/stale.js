// Marks data that no quorum has confirmed.

/** @import { Store } from "../api/store.js" */
import { countSpaces, kindOf } from "../lib/space.js";
import { timeSince } from "./clocks.js";
import { h } from "./dom.js";
import { banner } from "./notice.js";

/** A warning about stale data, or undefined if all stores are current. @param {Store[]} stores */
export function staleBanner(stores) {
  const stale = stores.filter(({ staleness }) => staleness);
  if (!stale[0]) return undefined;
  const known = stale.flatMap(({ staleness }) => staleness?.since ?? []);
  const since = known.length > 0 && Math.min(...known);
  const { space, isSharded } = stale[0];
  const spaces = stale.length > 1 ? countSpaces(stale) : `${isSharded ? "a shard of " : ""}${kindOf(space)} ${space}`;
  const undated = countSpaces(stale.filter(({ staleness }) => staleness?.since === undefined));
  return banner(
    "warning",
    h("strong", {}, `No quorum answers for ${spaces}.`),
    " You see the data of one replica, ",
    // With aria-live on, screen readers would announce the age every second.
    h("strong", { "aria-live": "off" }, since ? ["up to ", timeSince(since), " old"] : "of unknown age"),
    isSharded && stale.length === 1 ? ", and can change only partitions on other shards." : ", and cannot change it.",
    since && undated && ` The age is unknown for ${undated}.`,
  );
}
