// The dialog that copies or moves a value or a directory within its keyspace or group.

/** @import { Query, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { checkKey, covers, parseKey, showKey } from "../lib/key.js";
import { isSecretKey } from "../lib/secrets.js";
import { go } from "../route.js";
import { choice, field, h, textInput } from "../ui/dom.js";
import { askToApply } from "./plan.js";

const EXISTING = {
  refuse: "Change nothing",
  merge: "Merge: overwrite the keys that both have",
  replace: "Replace: also remove its other keys",
};

/** @param {Store} store @param {"copy" | "move"} call @param {Key} key @param {AbortSignal} signal */
export function askToCopy(store, call, key, signal) {
  const target = textInput({ value: showKey(key) });
  const existing = choice(EXISTING);

  function read() {
    const to = parseKey(target.value.trim());
    if (!to || to === key || to.endsWith(".")) return undefined;
    checkKey(to);
    if (store.may("read", to) && store.may("write", to)) return { to, existing: existing.value };
    throw new Error(`You may not both read and write ${showKey(to)}.`);
  }

  /** The names of a changed key in the source and in the target. @param {Key} changed @param {Query} query */
  function bothNames(changed, { to }) {
    const ends = [key, String(to)];
    const rest = changed.slice(ends.find((end) => covers(end, changed))?.length);
    return ends.map((end) => end + rest);
  }
  /** A value stays masked if either of its names is a secret one. @param {Key} changed @param {Query} query */
  const secretName = (changed, query) => bothNames(changed, query).find(isSecretKey) ?? changed;
  /** @param {Key} changed @param {Query} query */
  const inSource = (changed, query) => bothNames(changed, query)[0] ?? changed;

  const fields = h("div", { class: "options" }, field("New key", target), field("If it exists", existing));
  /** @type {[string, string, string]} */
  const verbs = call === "move" ? ["Move", "Moving", "Moved"] : ["Copy", "Copying", "Copied"];
  const onDone = (/** @type {Query} */ { to }) => go({ page: "keys", space: store.space, key: String(to) });
  askToApply(store, { call, key, verbs, fields, read, secretName, inSource, onDone }, signal);
  target.setSelectionRange(target.value.lastIndexOf(".") + 1, target.value.length);
}
