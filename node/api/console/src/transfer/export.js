// The dialog that saves a directory as a file.

/** @import { Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
/** @import { ExportResult } from "../api/types.js" */
import { plural } from "../lib/format.js";
import { keyOfText, showKey } from "../lib/key.js";
import { fileNameOf } from "../lib/space.js";
import { createDialog } from "../ui/dialog.js";
import { choice, field, form, h, patch, textInput } from "../ui/dom.js";
import { download } from "../ui/download.js";
import { banner, Notice, sentence } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { EXPORTED } from "./formats.js";

/** @param {Store} store @param {Key} key @param {AbortSignal} signal */
export function askToExport(store, key, signal) {
  const { space } = store;
  const dialog = createDialog(`Export ${showKey(key) || "all keys"}`, signal, { space, cancelLabel: "Close" });
  const notice = new Notice();
  const format = choice(EXPORTED);
  const separator = textInput({ placeholder: "None" });
  const lists = h("input", { type: "checkbox" });
  const result = h("div", { role: "status", class: "stack" });

  async function save() {
    notice.clear();
    patch(result, "Exporting…");
    const query = {
      file_format: format.value,
      separator: keyOfText(separator.value),
      lists: lists.checked && !lists.disabled,
    };
    const file = `${fileNameOf(space, key)}.${format.value.replace("consul", "consul.json")}`;
    try {
      const task = { space, key, doing: "Exporting", done: "Exported", ifCut: "No file was saved.", explain: sentence };
      const { content, keys, omitted, notes } = await track(
        task,
        store.exportFile(key, query),
        dialog.signal,
        describe,
      );
      download(file, content);
      patch(
        result,
        h("p", {}, `Exported ${plural(keys, "key")}. Secrets in the file are not masked.`),
        omitted > 0 && banner("error", lack(omitted)),
        notes.map((note) => banner("warning", sentence(note))),
      );
    } catch (error) {
      patch(result);
      notice.fail(error);
    }
  }

  const fields = [
    field("Format", format, "JSON Lines holds every key and value exactly."),
    field("Separator", separator, "With a slash, the file has paths like db/url."),
    h("label", {}, lists, "Make lists of directories with the children 0, 1, 2…"),
  ];
  // Only nested files have lists.
  for (const input of [format, separator]) {
    input.addEventListener("input", () => {
      lists.disabled = !["json", "yaml"].includes(format.value) || separator.value !== "";
    });
  }
  dialog.open(
    form(save, fields, result, notice.element, dialog.buttons(h("button", { class: "primary" }, "Download"))),
  );
}

/** @param {number} omitted */
const lack = (omitted) => `The file lacks ${plural(omitted, "key")}. Choose JSON Lines to get all.`;

/** @param {ExportResult} result */
function describe({ omitted, notes }) {
  const remarks = [...(omitted > 0 ? [lack(omitted)] : []), ...notes.map(sentence)];
  return { text: remarks.join(" "), isWarning: remarks.length > 0 };
}
