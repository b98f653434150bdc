// The dialog that creates a value or a directory.

/** @import { Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { Space } from "../lib/space.js" */
import { hasCode } from "../api/http.js";
import { slashHint } from "../keys/slashes.js";
import { fromHex, fromText } from "../lib/bytes.js";
import { keyFault, keyOfText, parseKey, showKey } from "../lib/key.js";
import { partitionRule } from "../lib/space.js";
import { syntaxCheck } from "../lib/syntax.js";
import { go } from "../route.js";
import { ask, createDialog } from "../ui/dialog.js";
import { choice, field, form, h, patch, textArea, textInput } from "../ui/dom.js";
import { banner, mayHaveHappened, Notice, writeFailure } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { askBeforeUnload } from "../ui/unload.js";
import { reasonField } from "./reason.js";

const KINDS = { text: "Text value", hex: "Binary value, as hex", empty: "Empty value", dir: "Directory" };

/** @type {Map<ReturnType<typeof createFields>, Space>} The fields of dialogs that have closed with their page. */
const interrupted = new Map();
askBeforeUnload(() => interrupted.size > 0);

/** @param {Store} store @param {Key} directory @param {AbortSignal} signal */
export function askToCreate(store, directory, signal) {
  const { space } = store;
  const [earlier] = [...interrupted].find(([, other]) => other === space) ?? [];
  const inputs = earlier ?? createFields(store.may("write", directory) ? directory : store.writable[0]);
  interrupted.delete(inputs);
  const { fields, name, advice, kind, value, ttl } = inputs;
  const hasText = () => [name, value, ttl].some((input) => input.value !== input.defaultValue);
  const dialog = createDialog("New key", signal, { space, hasText, mayBeStored: () => inputs.mayBeStored });
  const [notice, reason] = [new Notice(), reasonField(store)];
  const confirm = h("button", { class: "primary" }, "Create");
  let isWriting = false;

  function check() {
    const key = parseKey(name.value.trim());
    const fault = key && faultOf(store, key.replace(/\.$/, ""));
    const isAbovePartitions = store.isAbovePartitions(key);
    confirm.disabled = Boolean(fault) || isAbovePartitions || !key || key.endsWith(".");
    const rule = `${partitionRule(store.depth)} A key needs at least that many.`;
    patch(
      advice,
      fault ? banner("warning", fault) : slashHint(key) || (isAbovePartitions && h("p", { class: "tip" }, rule)),
    );
  }

  /** @param {Key} key @returns {Promise<boolean> | boolean} */
  function isValueMeant(key) {
    const fault = kind.value === "text" && syntaxCheck(key, "")(value.value);
    if (!fault) return true;
    const [content, yes] = [banner("error", fault.text), `Save invalid ${fault.format}`];
    return ask({ title: "Create this value?", space, content, yes, no: "Keep editing", isRisky: true }, signal);
  }

  /** @param {Key} key */
  function write(key) {
    const query = { ...reason.query(), parents: true, ttl: keyOfText(ttl.value.trim()) };
    if (kind.value === "dir") return store.makeDirectory(key, query);
    return store.put(key, typedValue(kind.value, value.value), 0, query);
  }

  async function create() {
    const key = parseKey(name.value.trim());
    if (!(await isValueMeant(key))) return;
    isWriting = true;
    try {
      await dialog.waitFor(
        track({ space, key, doing: "Creating", done: "Created", explain }, write(key), dialog.signal),
      );
      if (!dialog.signal.aborted) go({ page: "keys", space, key });
      dialog.close();
    } catch (error) {
      inputs.mayBeStored ||= mayHaveHappened(error);
      if (dialog.signal.aborted) interrupted.set(inputs, space);
      notice.fail(explain(error));
    }
    isWriting = false;
  }

  // Keep the fields of a dialog that closes with its page, unless they are being written and so are not unsaved.
  const keepText = () => signal.aborted && hasText() && !isWriting && interrupted.set(inputs, space);
  name.addEventListener("input", check, { signal: dialog.signal });
  dialog.signal.addEventListener("abort", keepText);
  check();
  dialog.open(form(create, fields, reason.element, notice.element, dialog.buttons(confirm)));
  name.setSelectionRange(name.value.length, name.value.length);
}

/** @param {unknown} error */
const explain = (error) => writeFailure(hasCode(error, "CAS_MISMATCH") ? "This key already exists." : error);

/** @param {string} kind @param {string} text */
function typedValue(kind, text) {
  if (kind === "empty") return fromText("");
  const bytes = kind === "hex" ? fromHex(text) : fromText(text);
  if (bytes.length === 0) throw new Error(`Type a value, or choose the kind "${KINDS.empty}".`);
  return bytes;
}

/** @param {Store} store @param {Key} key */
const faultOf = (store, key) => store.denial(key) ?? keyFault(key);

function createFields(directory = "") {
  const name = textInput({ required: true, value: directory && `${showKey(directory)}.` });
  const advice = h("div", { role: "status" });
  const kind = choice(KINDS);
  const value = textArea({ required: true, rows: 5 });
  const ttl = textInput({ placeholder: "None" });
  const valueField = field("Value", value);
  kind.addEventListener("change", () => {
    value.disabled = kind.value === "dir" || kind.value === "empty";
    valueField.hidden = value.disabled;
  });
  const fields = [
    field("Key", name, "Dots separate directories. Missing directories are created."),
    advice,
    field("Kind", kind),
    valueField,
    field("TTL", ttl, "A duration like 30s, 5m or 1h makes the key temporary."),
  ];
  return { fields, name, advice, kind, value, ttl, mayBeStored: false };
}
