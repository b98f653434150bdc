// Measures how long the console takes to show data over HTTP/1.1, with 100 ms for each round trip and TCP handshake.

/** @import { AddressInfo, Socket } from "node:net" */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { sleep } from "../src/lib/tasks.js";
import { browser } from "./chromium.js";

const ROUND_TRIP_MS = 100;
const RUNS = 5;
/** What each page shows once it has its data. */
const PAGES = { cluster: ".placement", "keys/1": ".facts dd", locks: ".card" };

const node = new URL(`http://${process.argv[2]}`);

/** @param {Socket} from @param {Socket} to @param {Promise<void>} handshake */
function relay(from, to, handshake) {
  const delay = () => handshake.then(() => sleep(ROUND_TRIP_MS / 2));
  from.setNoDelay();
  from.on("data", (bytes) => delay().then(() => to.write(bytes)));
  from.on("close", () => delay().then(() => to.end()));
  from.on("error", () => to.destroy());
}

/** Runs in the page. @param {string} selector */
function markWhenShown(selector) {
  const observer = new MutationObserver(() => document.querySelector(selector) && performance.mark("shown"));
  observer.observe(document, { childList: true, subtree: true });
}

const network = createServer((client) => {
  const [server, handshake] = [connect(Number(node.port), node.hostname), sleep(ROUND_TRIP_MS)];
  relay(client, server, handshake);
  relay(server, client, handshake);
}).listen(0, "127.0.0.1");
await once(network, "listening");
const { port } = /** @type {AddressInfo} */ (network.address());

for (const [route, selector] of Object.entries(PAGES)) {
  /** @type {[number[], number[]]} */
  const [first, again] = [[], []];
  while (first.length < RUNS) {
    const page = await browser.newPage();
    await page.addInitScript(markWhenShown, selector);
    // A new profile keeps the browser busy for a moment, which a visitor does not wait for.
    await sleep(1000);
    for (const times of [first, again]) {
      await (times === first ? page.goto(`http://127.0.0.1:${port}/console/#/${route}`) : page.reload());
      const shown = await page.waitForFunction(() => performance.getEntriesByName("shown")[0]?.startTime, null, {
        polling: 500,
      });
      times.push(Math.round(Number(await shown.jsonValue())));
    }
    await page.close();
  }
  const [firstMs, againMs] = [first, again].map((times) => times.sort((a, b) => a - b)[Math.floor(RUNS / 2)]);
  console.log(`${route}: ${firstMs} ms on the first visit, ${againMs} ms on a reload (medians of ${RUNS})`);
}
await browser.close();
network.close();
