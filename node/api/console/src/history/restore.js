// The dialog that restores a key or a directory to its state before one of its changes.

/** @import { Store } from "../api/store.js" */
/** @import { KeyChange } from "../api/types.js" */
/** @import { Key } from "../lib/key.js" */
import { askToApply } from "../edit/plan.js";
import { dateTime } from "../lib/format.js";
import { showKey } from "../lib/key.js";
import { h } from "../ui/dom.js";

/**
 * @param {Store} store
 * @param {Key} key Within one partition, because an index has no meaning beyond it.
 * @param {KeyChange} change
 * @param {AbortSignal} signal
 * @param {() => void} onDone
 */
export function askToRestore(store, key, { index, time_ms }, signal, onDone) {
  const fields = h(
    "p",
    {},
    ["This makes ", key ? h("code", {}, showKey(key)) : "all keys", ` what ${key ? "it was" : "they were"} `],
    [h("strong", {}, `before the change of ${dateTime(time_ms)}`), ", so it also takes back all later changes. "],
    "The history records this as a new change.",
  );
  const read = () => ({ to: String(index - 1) });
  askToApply(
    store,
    { call: "rollback", key, verbs: ["Restore", "Restoring", "Restored"], fields, read, onDone },
    signal,
  );
}
