// Marks data that no quorum has confirmed.

/** @import { Staleness } from "../api/store.js" */
import { plural } from "../lib/format.js";
import { timeSince } from "./clocks.js";
import { h } from "./dom.js";
import { banner } from "./notice.js";

/** Nothing if all groups are current. @param {{ group: number, staleness?: Staleness }[]} stores */
export function staleBanner(stores) {
  const stale = stores.filter(({ staleness }) => staleness);
  if (!stale[0]) return undefined;
  const known = stale.flatMap(({ staleness }) => staleness?.since ?? []);
  const since = known.length > 0 && Math.min(...known);
  const groups = stale.length > 1 ? plural(stale.length, "group") : `group ${stale[0].group}`;
  return banner(
    "warning",
    h("strong", {}, `No quorum answers for ${groups}.`),
    " You see the data of one replica, ",
    // Screen readers would announce every second.
    h("strong", { "aria-live": "off" }, since ? ["up to ", timeSince(since), " old"] : "of unknown age"),
    ", and cannot change it.",
    since && known.length < stale.length && ` The age is unknown for ${plural(stale.length - known.length, "group")}.`,
  );
}
