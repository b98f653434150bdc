// The browser's question before it leaves the page. Ask only through this module, so that `stopAsking` covers it.

let mayAsk = true;

/** @param {() => unknown} isUnfinished Whether leaving would lose work. @param {AbortSignal} [signal] */
export function askBeforeUnload(isUnfinished, signal) {
  addEventListener("beforeunload", (event) => mayAsk && isUnfinished() && event.preventDefault(), { signal });
}

export function stopAsking() {
  mayAsk = false;
}
