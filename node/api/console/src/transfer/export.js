// The dialog that saves a directory as a file.

/** @import { Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { plural } from "../lib/format.js";
import { keyOfText, showKey } from "../lib/key.js";
import { kindOf } from "../lib/space.js";
import { createDialog } from "../ui/dialog.js";
import { choice, field, form, h, patch, textInput } from "../ui/dom.js";
import { download } from "../ui/download.js";
import { banner, Notice, sentence } from "../ui/notice.js";
import { EXPORTED } from "./formats.js";

/** @param {Store} store @param {Key} key @param {AbortSignal} signal */
export function askToExport(store, key, signal) {
  const name = showKey(key) || `${kindOf(store.space)} ${store.space}`;
  const dialog = createDialog(`Export ${name}`, signal, { cancelLabel: "Close" });
  const notice = new Notice();
  const format = choice(EXPORTED);
  const separator = textInput({ placeholder: "None" });
  const result = h("div", { role: "status", class: "stack" });

  async function save() {
    notice.clear();
    patch(result, "Exporting…");
    const query = { file_format: format.value, separator: keyOfText(separator.value) };
    const file = `${name.replace(" ", "-")}.${format.value.replace("consul", "consul.json")}`;
    try {
      const { content, keys, omitted, notes } = await store.exportFile(key, query, dialog.signal);
      download(file, content);
      patch(
        result,
        h("p", {}, `Exported ${plural(keys, "key")}. Secrets in the file are not masked.`),
        omitted > 0 && banner("error", `The file lacks ${plural(omitted, "key")}. Choose JSON Lines to get all.`),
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
  ];
  dialog.open(
    form(save, fields, result, notice.element, dialog.buttons(h("button", { class: "primary" }, "Download"))),
  );
}
