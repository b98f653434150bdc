// The token of this tab, in sessionStorage. Unlike a cookie, the browser never sends it by itself.

const ITEM = "dtkv-token";

/** @param {{ protocol: string, hostname: string }} address */
export function isSafeForTokens({ protocol, hostname }) {
  return protocol === "https:" || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}

/** @param {string} text */
export const isToken = (text) => /^[!-~]+$/.test(text);

export const storedToken = () => sessionStorage.getItem(ITEM);

export const forgetToken = () => sessionStorage.removeItem(ITEM);

/** @param {string} token */
export function storeToken(token) {
  if (isToken(token) && isSafeForTokens(location)) sessionStorage.setItem(ITEM, token);
}

/** Accepts the `#token=VALUE` of `dtkv console`, and returns whether there was one. */
export function takeTokenFromAddress() {
  if (!location.hash.startsWith("#token=")) return false;
  const parameters = new URLSearchParams(location.hash.slice(1).replaceAll("+", "%2B"));
  history.replaceState(null, "", "#/cluster");
  storeToken(parameters.get("token") ?? "");
  return true;
}
