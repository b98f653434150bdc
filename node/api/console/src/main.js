// Starts the console, and shows the page that fits the address and the caller.

/** @import { Caller } from "./api/types.js" */
/** @import { Page, Route } from "./route.js" */
import { readCaller, refreshStatus } from "./api/cluster.js";
import { ApiError, hasCode } from "./api/http.js";
import { takeTokenFromAddress } from "./api/token.js";
import { badLinkPage } from "./bad-link.js";
import { clusterPage } from "./cluster/page.js";
import { comparePage } from "./compare/page.js";
import { createHeader } from "./header.js";
import { keysPage } from "./keys/page.js";
import { rememberSpace } from "./lib/space.js";
import { latestOnly, poll } from "./lib/tasks.js";
import { locksPage } from "./locks/page.js";
import { currentRoute } from "./route.js";
import { isStranger, startOver } from "./session.js";
import { foreignOriginPage, signInPage } from "./sign-in.js";
import { h } from "./ui/dom.js";
import { Notice } from "./ui/notice.js";
import { outcomes } from "./ui/outcomes.js";

const OTHER_CLUSTER =
  "now leads to another cluster. This page still shows the earlier one, and changes nothing until that is back. " +
  "Reload to open the other cluster.";

const header = createHeader();
const connection = new Notice();
const main = h("main", { tabindex: -1 });
const nextPage = latestOnly();
const nextCaller = latestOnly();

/** @type {Caller | ApiError | undefined} The caller, or the reason why the node refuses it. */
let caller;
/** @type {{ id: string, page: Page } | undefined} */
let shown;

/** @param {Route} route @param {Caller | ApiError} caller @param {AbortSignal} signal @returns {Page} */
function createPage(route, caller, signal) {
  if (caller instanceof ApiError) {
    return caller.code === "FOREIGN_ORIGIN" ? foreignOriginPage(caller) : signInPage(followCaller, caller);
  }
  if (route.fault) return badLinkPage();
  // Without credentials, a caller on the node's own machine may see the cluster but no key.
  const needsToken = route.page !== "cluster" && caller.identity === "anyone" && caller.rights.length === 0;
  if (route.page === "sign-in" || needsToken || isStranger(caller)) return signInPage(followCaller);
  if (route.page === "keys") return keysPage(route, caller, signal);
  if (route.page === "compare") return comparePage(caller, signal);
  if (route.page === "locks") return locksPage(route, caller, signal);
  return clusterPage(caller, signal);
}

function render() {
  const route = currentRoute();
  const accepted = caller instanceof ApiError ? undefined : caller;
  rememberSpace(route.space);
  header.show(route, accepted);
  if (!caller) return;
  // A page lives as long as these stay the same, so that it keeps its scroll position and focus.
  const id = JSON.stringify([route.page, route.space, route.fault, accepted ?? hasCode(caller, "FOREIGN_ORIGIN")]);
  if (shown?.id !== id) {
    shown = { id, page: createPage(route, caller, nextPage()) };
    main.replaceChildren(shown.page.element);
    main.scrollTop = 0;
    if (document.activeElement === document.body) main.focus();
  }
  shown.page.show(route);
}

/** @param {AbortSignal} signal */
async function refreshCaller(signal) {
  const before = JSON.stringify(caller);
  const next = await readCaller(signal).catch((error) => {
    if (error instanceof ApiError && ["UNAUTHENTICATED", "FORBIDDEN", "FOREIGN_ORIGIN"].includes(error.code))
      return error;
    throw error;
  });
  // An expired token may leave the owner anonymous. The page then waits for a sign-in, so that no draft is lost.
  if (!(next instanceof ApiError) && isStranger(next) && next.identity !== "anyone") {
    // A further poll would restart a slow reload.
    nextCaller();
    return startOver();
  }
  caller = next;
  if (JSON.stringify(caller) !== before) render();
}

/** @param {unknown} [error] */
function reportConnection(error) {
  const isUnreachable = error instanceof ApiError && error.isUnreachable;
  const isOtherCluster = hasCode(error, "OTHER_CLUSTER");
  main.classList.toggle("outdated", isUnreachable || isOtherCluster);
  if (isUnreachable) connection.warn(`Cannot reach ${location.host}. This page may be out of date. Trying again…`);
  else if (isOtherCluster) connection.fail(`${location.host} ${OTHER_CLUSTER}`);
  else connection.report(error);
}

/** Notices changed rules, an expired token and an unreachable node on every page. */
function followCaller() {
  const signal = nextCaller();
  poll(() => refreshCaller(signal), { everyMs: 3000, signal, report: reportConnection });
}

addEventListener("hashchange", () => {
  if (takeTokenFromAddress()) followCaller();
  render();
});
takeTokenFromAddress();
document.body.append(header.element, connection.element, outcomes, main);
render();
followCaller();
// Every page needs the status, and requesting it now saves a round trip.
refreshStatus();
