import assert from "node:assert/strict";
import { test } from "node:test";
import { isSafeForTokens } from "../../src/api/token.js";
import { checkKey, keyOfText, parseKey, partBelow, showKey, withDots } from "../../src/lib/key.js";
import { range } from "../../src/lib/numbers.js";
import { mayAccess, readableRoots } from "../../src/lib/rights.js";
import { href, parseRoute } from "../../src/route.js";

test("keys show what would be invisible", () => {
  assert.equal(showKey(keyOfText("größe.日本")), "größe.日本");
  assert.equal(showKey(keyOfText("a\u202eb\u00a0\u0085\ufeff")), String.raw`a\u{202e}b\u{a0}\u{85}\u{feff}`);
  assert.equal(showKey("\xff\xed\xa0\x80\\xff"), String.raw`\xff\xed\xa0\x80\\xff`);
});

test("any key survives being shown and typed", () => {
  for (const pair of range(0, 65_536)) {
    const key = `${String.fromCharCode(pair >> 8, pair & 255)}41`;
    assert.equal(parseKey(showKey(key)), key);
  }
});

test("any key survives a link", () => {
  const key = String.fromCharCode(...range(0x21, 256));
  const route = { page: "keys", space: 7, key, search: "a&below=+%", below: key };
  assert.deepEqual(parseRoute(new URL(href(route), "http://localhost").hash), route);
  assert.deepEqual(parseRoute("#nonsense"), { page: "cluster" });
});

test("a link that names no keyspace is a fault, and never a key of the default one", () => {
  for (const name of ["@Staging", "staging", "@", "0", "7a", ""]) {
    for (const page of ["keys", "locks", "compare"]) {
      const { space, fault } = parseRoute(`#/${page}/${name}/app`);
      assert.deepEqual([space, fault?.text], [undefined, name]);
    }
  }
  assert.equal(parseRoute("#/key/@a").fault?.part, "page");
  assert.deepEqual(parseRoute("#/keys/%40a/b"), { page: "keys", space: "a", key: "b" });
  assert.deepEqual(parseRoute("#/keys/"), { page: "keys" });
});

test("invalid keys never become paths", () => {
  for (const key of [".", "..", "a.", "a..b", "a b"]) assert.throws(() => checkKey(key));
});

test("a right covers whole segments in its groups", () => {
  const rights = [
    { prefix: "shop.cart", read: true, write: true },
    { prefix: "shop", groups: [1], read: true, write: false },
    { prefix: "inbox", read: false, write: true },
  ];
  assert.deepEqual(readableRoots(rights, 1), ["shop"]);
  assert.deepEqual(readableRoots(rights, 2), ["shop.cart"]);
  assert.ok(mayAccess(rights, "write", 1, "shop.cart.1"));
  assert.ok(!mayAccess(rights, "write", 1, "shop.carts"));
});

test("a token needs TLS or loopback", () => {
  const safe = ["https://n1.test", "http://localhost:1", "http://127.0.0.2", "http://[::1]"];
  const unsafe = ["http://n1.test", "http://192.0.2.1", "http://127.0.0.1.test", "http://localhost.test"];
  assert.deepEqual(
    [...safe, ...unsafe].filter((url) => isSafeForTokens(new URL(url))),
    safe,
  );
});

test("a search text may begin above the directory", () => {
  const texts = ["app.prod.a.b", "OD.a", "test.a", "p.pr"];
  assert.deepEqual(
    texts.map((text) => partBelow("app.prod", text)),
    ["a.b", "a", "test.a", ""],
  );
});

test("slashes suggest dots, except in URLs", () => {
  assert.deepEqual(["/a/b/", "a./b", "a.b", "https://a/b"].map(withDots), ["a.b", "a.b", "", ""]);
});
