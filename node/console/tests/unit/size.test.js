import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { test } from "node:test";
import { sum } from "../../src/lib/numbers.js";

test("the console is smaller than 200 kB, uncompressed", () => {
  const source = new URL("../../src/", import.meta.url);
  const files = readdirSync(source, { recursive: true }).map((name) => statSync(new URL(String(name), source)));
  const bytes = sum(files, (file) => (file.isFile() ? file.size : 0));
  assert.ok(bytes < 200_000, `it has ${bytes} bytes`);
});
