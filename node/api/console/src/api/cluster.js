// Calls about the cluster as a whole.

/** @import { Caller, History, Status } from "./types.js" */
import { request } from "./http.js";
import { storedToken } from "./token.js";

/** How long views share one status. This is shorter than the interval of every poll. */
const SHARED_FOR_MS = 1500;

let clockOffsetMs = 0;
/** @type {{ status: Promise<Status>, token: string | null, until: number } | undefined} */
let shared;

/** @type {Set<(status: Status) => void>} Each listener gets every status that any view reads. */
export const statusListeners = new Set();

/** The time on the node. Ages would be wrong if they used the clock of the browser. */
export const clusterTime = () => Date.now() + clockOffsetMs;

/** Views that ask at about the same time share one request. @param {AbortSignal} [signal] */
export function readStatus(signal) {
  if (shared?.token !== storedToken() || performance.now() > shared.until) {
    const own = { status: fetchStatus(), token: storedToken(), until: Infinity };
    own.status = own.status.finally(() => {
      own.until = performance.now() + SHARED_FOR_MS;
    });
    shared = own;
  }
  return shared.status.finally(() => signal?.throwIfAborted());
}

/** Reads the status only for the listeners and the clock, so a failure is ignored. */
export const refreshStatus = () => void readStatus().catch(() => {});

async function fetchStatus() {
  const status = /** @type {Status} */ (await request("status", {}));
  clockOffsetMs = status.time_ms - Date.now();
  for (const listener of statusListeners) listener(status);
  return status;
}

/** @param {string | undefined} node @param {AbortSignal} signal */
export async function readHistory(node, signal) {
  const path = node ? `history?node=${encodeURIComponent(node)}` : "history";
  return /** @type {History} */ (await request(path, { signal }));
}

/** @param {AbortSignal} signal */
export async function readCaller(signal) {
  const caller = /** @type {Caller} */ (await request("whoami", { signal }));
  // Drop the expiry: a proxy may renew the token, and a changed caller would rebuild the page.
  return { ...caller, expires_ms: undefined };
}
