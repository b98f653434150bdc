// Waiting, polling and cancelling. Each view has an AbortSignal that stops all its work.

const PAUSE_MS_MIN = 150;
const PAUSE_MS_MAX = 10_000;

/** @param {number} ms @returns {Promise<void>} */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Waits for an event, or until the signal aborts.
 * @param {EventTarget} target
 * @param {string} type
 * @param {AbortSignal} signal
 */
export async function nextEvent(target, type, signal) {
  if (signal.aborted) return;
  const listeners = new AbortController();
  await new Promise((resolve) => {
    target.addEventListener(type, resolve, { signal: listeners.signal });
    signal.addEventListener("abort", resolve, { signal: listeners.signal });
  });
  listeners.abort();
}

/** Returns false if the signal has aborted. @param {AbortSignal} signal */
export async function untilVisible(signal) {
  if (document.hidden) await nextEvent(document, "visibilitychange", signal);
  return !signal.aborted;
}

/** Returns a source of signals in which each new one aborts the one before. @param {AbortSignal} [parent] */
export function latestOnly(parent) {
  let current = new AbortController();
  return () => {
    current.abort();
    current = new AbortController();
    return parent ? AbortSignal.any([parent, current.signal]) : current.signal;
  };
}

/**
 * Repeats a task while the tab is visible. `report` gets the error of each run, or nothing after a success.
 * @param {() => Promise<void>} task
 * @param {{ everyMs: number, signal: AbortSignal, report: (error?: unknown) => void }} options
 * @returns {() => void} Brings the next run forward.
 */
export function poll(task, { everyMs, signal, report }) {
  let wake = () => {};
  async function repeat() {
    while (await untilVisible(signal)) {
      const woken = new Promise((resolve) => {
        wake = () => resolve(undefined);
      });
      const began = performance.now();
      const error = await task().catch((error) => error);
      if (signal.aborted) return;
      report(error);
      // Back off after slow answers, so that an open console adds little load to a busy node.
      const stretchedMs = error ? 0 : Math.min(5 * (performance.now() - began), PAUSE_MS_MAX);
      await sleep(error ? everyMs / 2 : PAUSE_MS_MIN);
      await Promise.race([woken, sleep(Math.max(everyMs, stretchedMs))]);
    }
  }
  repeat();
  return () => wake();
}
