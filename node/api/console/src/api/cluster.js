// Calls about the cluster as a whole.

/** @import { Caller, History, Status } from "./types.js" */
import { request } from "./http.js";

let clockOffsetMs = 0;

/** The time on the node. Ages would be wrong if they used the clock of the browser. */
export const clusterTime = () => Date.now() + clockOffsetMs;

/** @param {AbortSignal} signal */
export async function readStatus(signal) {
  const status = /** @type {Status} */ (await request("status", { signal }));
  clockOffsetMs = status.time_ms - Date.now();
  return status;
}

/** @param {string | undefined} node @param {AbortSignal} signal */
export async function readHistory(node, signal) {
  const path = node ? `history?node=${encodeURIComponent(node)}` : "history";
  return /** @type {History} */ (await request(path, { signal }));
}

/** @param {AbortSignal} signal */
export async function readCaller(signal) {
  return /** @type {Caller} */ (await request("whoami", { signal }));
}
