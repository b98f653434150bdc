// The pages for a caller that the node refuses.

/** @import { ApiError } from "./api/http.js" */
/** @import { Page } from "./route.js" */
import { request } from "./api/http.js";
import { forgetToken, isSafeForTokens, isToken, storedToken, storeToken } from "./api/token.js";
import { currentRoute, go } from "./route.js";
import { field, form, h, prose, textInput } from "./ui/dom.js";
import { Notice } from "./ui/notice.js";

const NOT_ENCRYPTED =
  "This connection is not encrypted, so the console will not send a token. Use https, or run `dtkv console`.";

/** @param {() => void} onSignedIn @param {ApiError} [refusal] @returns {Page} */
export function signInPage(onSignedIn, refusal) {
  const input = textInput({ type: "password", required: true });
  const notice = new Notice();
  // A proxy may have sent a token. Without any, the node answers FORBIDDEN with status 401.
  if (refusal && (storedToken() || refusal.code === "UNAUTHENTICATED" || refusal.status === 403)) {
    notice.fail(refusal);
    forgetToken();
  }

  async function signIn() {
    const token = input.value.trim();
    if (!isToken(token)) throw new Error("A token has only ASCII characters and no spaces.");
    await request("whoami", { headers: { Authorization: `Bearer ${token}` } });
    storeToken(token);
    onSignedIn();
    if (currentRoute().page === "sign-in") go({ page: "cluster" });
  }

  const tokenForm = form(
    () => signIn().catch((error) => notice.fail(error)),
    h("p", {}, prose("Paste a token from `dtkv token`, an ID token, or that of a ServiceAccount.")),
    field("Token", input, "Only this tab keeps it, until you sign out or close the tab."),
    notice.element,
    h("button", { class: "primary" }, "Sign in"),
  );
  const content = isSafeForTokens(location) ? tokenForm : h("p", {}, prose(NOT_ENCRYPTED));
  return {
    element: h("div", { class: "card stack sign-in" }, h("h1", {}, "Sign in"), content),
    show: () => input.focus(),
  };
}

/** @param {Error} refusal @returns {Page} */
export function foreignOriginPage(refusal) {
  const notice = new Notice();
  notice.fail(refusal);
  const title = h("h1", {}, "The node refuses this address");
  const address = h("p", {}, "You opened the console at ", h("code", {}, location.origin), ".");
  return { element: h("div", { class: "card stack sign-in" }, title, address, notice.element), show() {} };
}
