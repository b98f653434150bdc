// State watches. They use fetch, because EventSource cannot send an Authorization header.

import { nextEvent, sleep, untilVisible } from "../lib/tasks.js";
import { send } from "./http.js";

const RECONNECT_MS = 2000;

/**
 * Calls `onChange` for each state. A watch begins with the current state, so a reconnection misses nothing.
 * @param {string} path
 * @param {() => void} onChange
 * @param {AbortSignal} signal
 */
export async function watch(path, onChange, signal) {
  while (await untilVisible(signal)) {
    const stream = new AbortController();
    const open = AbortSignal.any([signal, stream.signal]);
    // All tabs share six HTTP/1.1 connections, so a hidden tab closes its stream. Failures need no report here, because
    // the caller also polls.
    await Promise.race([
      readEvents(path, onChange, open).catch(() => {}),
      nextEvent(document, "visibilitychange", open),
    ]);
    stream.abort();
    await sleep(RECONNECT_MS);
  }
}

/** @param {string} path @param {() => void} onEvent @param {AbortSignal} signal */
async function readEvents(path, onEvent, signal) {
  const response = await send(path, { headers: { Accept: "text/event-stream" }, signal });
  if (!response.ok || !response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (unfinished + chunk.value).split("\n");
    unfinished = lines.pop() ?? "";
    if (lines.some((line) => line.startsWith("data:"))) onEvent();
  }
}
