// The dialog that creates a value or a directory.

/** @import { Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { hasCode } from "../api/http.js";
import { fromHex, fromText } from "../lib/bytes.js";
import { keyOfText, parseKey, showKey } from "../lib/key.js";
import { go } from "../route.js";
import { createDialog } from "../ui/dialog.js";
import { field, form, h, textArea, textInput } from "../ui/dom.js";
import { Notice } from "../ui/notice.js";

const KINDS = { text: "Text value", hex: "Binary value, as hex", dir: "Directory" };

/** @param {Store} store @param {Key} directory @param {AbortSignal} signal */
export function askToCreate(store, directory, signal) {
  const dialog = createDialog("New key", signal);
  const notice = new Notice();
  const { fields, name, kind, value, ttl } = createFields();
  name.value = directory && `${showKey(directory)}.`;

  async function create() {
    const key = parseKey(name.value.trim());
    const query = { parents: true, ttl: keyOfText(ttl.value.trim()) };
    const encode = kind.value === "hex" ? fromHex : fromText;
    try {
      if (kind.value === "dir") await dialog.waitFor(store.makeDirectory(key, query));
      else await dialog.waitFor(store.put(key, encode(value.value), 0, query));
      if (!dialog.signal.aborted) go({ page: "keys", group: store.group, key });
      dialog.close();
    } catch (error) {
      notice.failWrite(hasCode(error, "CAS_MISMATCH") ? "This key already exists." : error);
    }
  }

  dialog.open(form(create, fields, notice.element, dialog.buttons(h("button", { class: "primary" }, "Create"))));
}

function createFields() {
  const name = textInput({ required: true });
  const kind = h(
    "select",
    {},
    Object.entries(KINDS).map(([value, label]) => h("option", { value }, label)),
  );
  const value = textArea({ required: true, rows: 5 });
  const ttl = textInput({ placeholder: "None" });
  const valueField = field("Value", value);
  kind.addEventListener("change", () => {
    value.disabled = kind.value === "dir";
    valueField.hidden = value.disabled;
  });
  const fields = [
    field("Key", name, "Dots separate directories. Missing directories are created."),
    field("Kind", kind),
    valueField,
    field("TTL", ttl, "A duration like 30s, 5m or 1h makes the key temporary."),
  ];
  return { fields, name, kind, value, ttl };
}
