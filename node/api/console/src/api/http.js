// Requests to the node that served this page, and their failures.

/** @import { KeyName } from "./types.js" */
import { toHex } from "../lib/bytes.js";
import { sleep } from "../lib/tasks.js";
import { storedToken } from "./token.js";

/**
 * @typedef {{ method?: string, headers?: Record<string, string>, body?: BodyInit, signal?: AbortSignal }} Options
 * @typedef {"did_not_happen" | "unknown" | "partial"} Outcome
 * @typedef {{ status: number, code: string, detail: string, outcome: Outcome, missing?: KeyName[] }} Failure
 */

/** A node that works answers within its own timeout of 5 s. The rest is for slow networks. */
const TIMEOUT_MS = 15_000;
/** Long enough for several elections. */
const RETRY_FOR_MS = 30_000;
const RETRY_PAUSE_MS = 500;
const CLUSTER_ID = "Dtkv-Cluster-Id";

/** @type {Failure} */
const UNREACHABLE = { status: 0, code: "UNREACHABLE", detail: "The node did not respond.", outcome: "unknown" };

/** @type {Failure} */
const OTHER_CLUSTER = {
  status: 421,
  code: "OTHER_CLUSTER",
  detail: "This address now leads to another cluster than the page shows.",
  outcome: "did_not_happen",
};

/** @type {Failure} */
const SIGNED_OUT = {
  status: 401,
  code: "SIGNED_OUT",
  detail: "Your session has ended. Sign in again in another tab to keep your edits, or reload this page.",
  outcome: "did_not_happen",
};

/** @type {string | null} The page is pinned to the first cluster that answers. A tunnel may lead to another later. */
let clusterId = null;
let isOtherCluster = false;

export class ApiError extends Error {
  /** @param {Failure} failure */
  constructor({ status, code, detail, outcome, missing = [] }) {
    super(detail);
    this.code = code;
    this.status = status;
    /** The keys that a restore must leave out, because the history lacks their values. */
    this.missing = missing;
    this.isUnreachable = status === 0;
    this.isTransient = status === 0 || status === 429 || (status >= 500 && code !== "QUOTA_EXCEEDED");
    this.lacksQuorum = ["GROUP_NOT_READY", "NOT_LEADER", "TIMEOUT"].includes(code);
    /** The key is not as the request has expected. */
    this.isConflict = status === 409 || status === 412 || code === "NOT_FOUND";
    this.mayHaveHappened = outcome !== "did_not_happen";
  }
}

/** @param {unknown} error @param {string} code */
export const hasCode = (error, code) => error instanceof ApiError && error.code === code;

/**
 * Starts a request to a path below /v1. Nodes of other clusters refuse it. Only a write has a `method`.
 * @param {string} path
 * @param {Options} options
 */
export async function send(path, options) {
  // Refuse writes here, because a cluster that was restored from ours would accept them.
  if (isOtherCluster && options.method) throw new ApiError(OTHER_CLUSTER);
  const token = storedToken();
  const headers = {
    Accept: "application/json",
    ...(token && { Authorization: `Bearer ${token}` }),
    ...(clusterId && { [CLUSTER_ID]: clusterId }),
    ...options.headers,
  };
  const response = await fetch(`../v1/${path}`, { ...options, headers, cache: "no-store", redirect: "error" });
  const answering = response.headers.get(CLUSTER_ID);
  if (!answering) return response;
  clusterId ??= answering;
  isOtherCluster = answering !== clusterId;
  // A node checks the credentials before the cluster.
  const hasNoEffect = !options.method || [401, 403, 421].includes(response.status);
  if (isOtherCluster && hasNoEffect) throw new ApiError(OTHER_CLUSTER);
  return response;
}

/**
 * Returns the JSON of the response, or nothing for "304 Not Modified".
 * @param {string} path
 * @param {Options} options
 * @returns {Promise<unknown>}
 */
export async function request(path, options, timeoutMs = TIMEOUT_MS) {
  const timeout = AbortSignal.timeout(timeoutMs);
  const signal = options.signal ? AbortSignal.any([options.signal, timeout]) : timeout;
  try {
    const response = await send(path, { ...options, signal });
    if (response.status === 304) return undefined;
    if (!response.ok) throw new ApiError(await failureOf(response));
    return await response.json();
  } catch (error) {
    throw error instanceof ApiError ? error : new ApiError(UNREACHABLE);
  } finally {
    // A view that has been closed must not act on a late answer.
    options.signal?.throwIfAborted();
  }
}

/** @param {Response} response @returns {Promise<Failure>} */
async function failureOf(response) {
  if (response.headers.get("Content-Type")?.startsWith("application/problem+json")) return response.json();
  // A proxy in front of the node has answered.
  if (response.status === 401) return SIGNED_OUT;
  return { ...UNREACHABLE, status: response.status, detail: `The server returned HTTP status ${response.status}.` };
}

/**
 * Retries a write until its outcome is definite, or the time is up. An idempotency key makes it apply at most once.
 * @param {string} path
 * @param {Options} options
 * @param {number} [timeoutMs] For each attempt.
 */
export async function write(path, options, timeoutMs) {
  // crypto.randomUUID is missing on insecure origins.
  const headers = { ...options.headers, "Idempotency-Key": toHex(crypto.getRandomValues(new Uint8Array(16)), "") };
  const deadline = performance.now() + RETRY_FOR_MS;
  let mayHaveHappened = false;
  for (;;) {
    try {
      return await request(path, { ...options, headers }, timeoutMs);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The failure of a later attempt says nothing about an earlier one.
      mayHaveHappened ||= error.mayHaveHappened;
      error.mayHaveHappened = mayHaveHappened;
      if (!error.isTransient || performance.now() > deadline) throw error;
    }
    await sleep(RETRY_PAUSE_MS);
  }
}
