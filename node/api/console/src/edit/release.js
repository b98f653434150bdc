// Takes a lock from a holder that is stuck.

/** @import { Entry, Store } from "../api/store.js" */
import { parentOf, showKey } from "../lib/key.js";
import { ownerName } from "../locks/owners.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { track } from "../ui/outcomes.js";

/** Returns whether the lock was released. @param {Store} store @param {Entry} holder @param {AbortSignal} signal */
export async function askToRelease(store, holder, signal) {
  const [space, key] = [store.space, parentOf(holder.key)];
  const content = h(
    "p",
    {},
    ["This takes ", h("code", {}, showKey(key)), " from ", h("strong", {}, ownerName(holder))],
    ", and grants it to the next client. The holder may still be working: the store refuses only its guarded writes.",
  );
  if (!(await ask({ title: "Release this lock?", space, content, yes: "Release", isRisky: true }, signal)))
    return false;
  await track({ space, key, doing: "Releasing", done: "Released" }, store.release(holder), signal);
  return true;
}
