// Saves a file.

import { sleep } from "../lib/tasks.js";
import { h } from "./dom.js";

/** @param {string} name @param {BlobPart} content */
export async function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  await sleep(10_000);
  URL.revokeObjectURL(href);
}
