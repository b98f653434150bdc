// Starts Chromium, with the tools that e2e/tools/console.sh has installed.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

/** The browser resolves this name to the test's own machine, and no other name at all. */
export const FOREIGN_HOST = "foreign.test";

const tools = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "dtkv/console/package.json");
// The headless shell takes less than half the CPU time, because its pages have no window.
const programs = process.env.DTKV_CHROMIUM ? [process.env.DTKV_CHROMIUM] : ["chromium-headless-shell", "chromium"];
const directories = (process.env.PATH ?? "").split(":");
const executablePath = programs
  .flatMap((program) => directories.map((directory) => resolve(directory, program)))
  .find(existsSync);
assert.ok(executablePath && existsSync(tools), "Chromium or Playwright is missing; run e2e/tools/console.sh");

export const tool = createRequire(tools);

/** @type {typeof import("playwright-core")} */
const { chromium } = tool("playwright-core");
export const browser = await chromium.launch({
  executablePath,
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--no-proxy-server",
    `--host-resolver-rules=MAP ${FOREIGN_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
  ],
});
