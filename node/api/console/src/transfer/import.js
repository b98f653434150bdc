// The dialog that imports a file into a directory. It applies only the changes that its preview has counted.

/** @import { Query, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { ApiError } from "../api/http.js";
import { plural, size } from "../lib/format.js";
import { keyOfText, showKey } from "../lib/key.js";
import { kindOf } from "../lib/space.js";
import { sleep } from "../lib/tasks.js";
import { createDialog } from "../ui/dialog.js";
import { button, choice, field, fill, h, patch, prose, textInput } from "../ui/dom.js";
import { banner, Notice, sentence } from "../ui/notice.js";
import { IMPORTED } from "./formats.js";
import { preview, summary } from "./preview.js";

/** The default of limits.request_bytes_max. */
const FILE_BYTES_MAX = 5 << 20;
const TYPING_PAUSE_MS = 250;

/** @param {Store} store @param {Key} key @param {AbortSignal} signal */
export function askToImport(store, key, signal) {
  const dialog = createDialog(`Import into ${showKey(key) || `${kindOf(store.space)} ${store.space}`}`, signal);
  const { fields, read } = createFields();
  const notice = new Notice();
  const status = h("div", { role: "status" });
  const changes = h("div", { class: "stack" });
  const confirm = button("Import", apply, { class: "primary", disabled: true });
  /** @type {{ body: ArrayBuffer, query: Query } | undefined} */
  let shown;
  let comparing = new AbortController();

  /** Drops the preview and makes a new one. */
  function refresh() {
    comparing.abort();
    comparing = new AbortController();
    confirm.disabled = true;
    fill(changes);
    const { file, query } = read();
    patch(status, file && "Comparing…");
    if (!file) return;
    const current = AbortSignal.any([comparing.signal, dialog.signal]);
    compare(file, query, current).catch((error) => {
      if (current.aborted) return;
      patch(status, banner("error", `${file.name}: `, prose(sentence(error))));
    });
  }

  /** @param {File} file @param {Query} query @param {AbortSignal} current */
  async function compare(file, query, current) {
    if (file.size > FILE_BYTES_MAX) throw new Error(`The limit is ${size(FILE_BYTES_MAX)}; use \`dtkv import\`.`);
    await sleep(TYPING_PAUSE_MS);
    const body = await file.arrayBuffer().catch(() => Promise.reject("It has changed or moved; choose it again."));
    const result = await store.importFile(key, body, { ...query, dry_run: true }, current);
    shown = { body, query: { ...query, plan: result.plan } };
    patch(status, `Read as ${IMPORTED[result.file_format]}: ${summary(result)}. Nothing is written yet.`);
    fill(changes, preview(key, result));
    patch(confirm, result.removed ? `Import and remove ${plural(result.removed, "key")}` : "Import");
    confirm.className = result.removed ? "danger" : "primary";
    confirm.disabled = result.changes.length === 0;
  }

  async function apply() {
    if (!shown) return;
    notice.clear();
    patch(status, "Importing…");
    confirm.disabled = true;
    fields.disabled = true;
    const importing = store.importFile(key, shown.body, shown.query);
    try {
      await dialog.waitFor(importing);
      patch(status, `Imported: ${summary(await importing)}.`);
      patch(dialog.cancel, "Close");
      confirm.hidden = true;
    } catch (error) {
      const isPartial = error instanceof ApiError && error.mayHaveHappened;
      if (isPartial) notice.fail(`${sentence(error)} A part may have been imported. The preview shows what is left.`);
      else notice.failWrite(error);
      fields.disabled = false;
      refresh();
    }
    dialog.cancel.focus();
  }

  fields.addEventListener("input", () => {
    notice.clear();
    refresh();
  });
  dialog.open([fields, notice.element, status, changes, dialog.buttons(confirm)]);
}

function createFields() {
  const chooser = h("input", { type: "file" });
  const format = choice({ "": "Automatic", ...IMPORTED });
  const [separator, prefix] = [textInput({ placeholder: "Automatic" }), textInput({ placeholder: "None" })];
  const part = h("input", { type: "number", min: 1, placeholder: "The only one" });
  const [ifAbsent, prune] = [h("input", { type: "checkbox" }), h("input", { type: "checkbox" })];
  const fields = h(
    "fieldset",
    { class: "stack import" },
    field("File", chooser),
    h(
      "div",
      { class: "options" },
      field("Format", format),
      field("Separator", separator),
      field("Strip prefix", prefix),
      field("YAML document", part),
    ),
    h(
      "div",
      { class: "options" },
      h("label", {}, ifAbsent, "Keep existing values"),
      h("label", {}, prune, "Prune: remove keys that the file lacks"),
    ),
  );
  function read() {
    const file = chooser.files?.[0];
    const query = {
      file_name: keyOfText(file?.name ?? ""),
      file_format: format.value,
      separator: keyOfText(separator.value),
      strip_prefix: keyOfText(prefix.value),
      document: part.value,
      if_absent: ifAbsent.checked,
      prune: prune.checked,
    };
    return { file, query };
  }
  return { fields, read };
}
