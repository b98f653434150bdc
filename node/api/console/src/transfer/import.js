// The dialog that imports a file into a directory. It applies only the changes that its preview has counted.

/** @import { Query, Store } from "../api/store.js" */
/** @import { Key } from "../lib/key.js" */
import { readStatus } from "../api/cluster.js";
import { ApiError } from "../api/http.js";
import { ChangePreview } from "../edit/change-preview.js";
import { LeftOut } from "../edit/left-out.js";
import { reasonField } from "../edit/reason.js";
import { consentToLoss, hasConsent } from "../edit/unrecoverable.js";
import { plural, size } from "../lib/format.js";
import { keyOfText, showKey } from "../lib/key.js";
import { sleep } from "../lib/tasks.js";
import { createDialog } from "../ui/dialog.js";
import { button, choice, field, fill, h, patch, prose, textInput } from "../ui/dom.js";
import { banner, mayHaveHappened, Notice, sentence } from "../ui/notice.js";
import { track } from "../ui/outcomes.js";
import { IMPORTED } from "./formats.js";
import { quotaWarning, rank, summary, toRow } from "./preview.js";

/** The default of limits.request_bytes_max. */
const FILE_BYTES_MAX = 5 << 20;
const TYPING_PAUSE_MS = 250;
const PARTIAL = "A part may have been imported; a new preview shows what is left.";
const SEVERAL_STEPS = "This import does not fit into one step, so it can stop halfway. ";
const ALL_OR_NOTHING = "All of it may have been imported, or nothing; a new preview shows which.";

/** @param {Store} store @param {Key} key @param {AbortSignal} signal */
export function askToImport(store, key, signal) {
  const { space } = store;
  const dialog = createDialog(`Import into ${showKey(key) || "the root"}`, signal, { space });
  const { fields, atomic, read } = createFields();
  const [notice, reason] = [new Notice(), reasonField(store)];
  const status = h("div", { role: "status" });
  const notes = h("div", { class: "stack" });
  const leftOut = new LeftOut("Import", key, onEdit);
  const changes = new ChangePreview(["Before", "After"], leftOut);
  const confirm = button("Import", apply, { class: "primary", disabled: true });
  /** @type {{ body: ArrayBuffer, query: Query } | undefined} */
  let shown;
  let isPartial = false;
  /** Until the user chooses, an import is atomic if it can be. */
  let isAtomicChosen = false;
  let comparing = new AbortController();

  function onEdit() {
    notice.clear();
    refresh();
  }

  /** Drops the preview and makes a new one. Check boxes stay until then, so that the user can go on with them. */
  function refresh() {
    comparing.abort();
    comparing = new AbortController();
    confirm.disabled = true;
    if (!isAtomicChosen) atomic.checked = true;
    const { file, query } = read();
    patch(status, file && "Comparing…");
    if (!file) return;
    const current = AbortSignal.any([comparing.signal, dialog.signal]);
    compare(file, { ...query, except: leftOut.keys }, current).catch((error) => {
      if (current.aborted) return;
      patch(status, banner("error", `${file.name}: `, prose(sentence(error))));
    });
  }

  /**
   * Previews the import. If it cannot be atomic, this previews it in several steps, and returns the obstacle too.
   * @param {ArrayBuffer} body
   * @param {Query} query
   * @param {AbortSignal} current
   */
  async function dryRun(body, query, current) {
    const run = (/** @type {Query} */ query) =>
      store.importFile(key, body, { ...query, dry_run: true, whole_values: true }, current);
    try {
      return { result: await run(query) };
    } catch (error) {
      if (isAtomicChosen || !(error instanceof ApiError) || error.isTransient) throw error;
      return { result: await run({ ...query, atomic: false }), obstacle: error };
    }
  }

  /** @param {File} file @param {Query} query @param {AbortSignal} current */
  async function compare(file, query, current) {
    if (file.size > FILE_BYTES_MAX) throw new Error(`The limit is ${size(FILE_BYTES_MAX)}; use \`dtkv import\`.`);
    await sleep(TYPING_PAUSE_MS);
    const body = await file.arrayBuffer().catch(() => Promise.reject("It has changed or moved; choose it again."));
    const { result, obstacle } = await dryRun(body, query, current);
    // Refresh the keyspace's usage. If that fails, the last known usage has to do.
    if (store.keyspace) await readStatus().catch(() => {});
    current.throwIfAborted();
    const warning = quotaWarning(store.keyspace, result);
    const written = isPartial ? "This is what is left after the last try." : "Nothing is written yet.";
    if (obstacle) atomic.checked = false;
    const { plan, unrecoverable } = result;
    shown = { body, query: { ...query, atomic: atomic.checked, plan, unrecoverable } };
    patch(status, `Read as ${IMPORTED[result.file_format]}: ${summary(result)}. ${written}`);
    fill(
      notes,
      obstacle && banner("warning", SEVERAL_STEPS, prose(sentence(obstacle))),
      warning,
      unrecoverable && consentToLoss(),
      result.notes.map((note) => banner("warning", sentence(note))),
    );
    const rows = result.changes.map((change) => toRow(key, change));
    changes.show(rows, rank);
    patch(
      confirm,
      "Import",
      warning && " anyway",
      result.removed > 0 && ` and remove ${plural(result.removed, "key")}`,
    );
    confirm.className = result.removed || warning ? "danger" : "primary";
    confirm.disabled = result.changes.length === 0;
  }

  async function apply() {
    if (!shown || !hasConsent(notes)) return;
    notice.clear();
    patch(status, "Importing…");
    confirm.disabled = true;
    fields.disabled = true;
    changes.lock();
    const ifCut = shown.query.atomic ? ALL_OR_NOTHING : PARTIAL;
    /** @param {unknown} error */
    const explain = (error) => `${sentence(error)} ${mayHaveHappened(error) ? ifCut : "Nothing was changed."}`;
    const task = { space, key, doing: "Importing into", done: "Imported into", ifCut, explain };
    const importing = store.importFile(key, shown.body, { ...shown.query, ...reason.query() });
    try {
      const result = await dialog.waitFor(
        track(task, importing, dialog.signal, (result) => ({ text: `${summary(result)}.` })),
      );
      patch(status, `Imported: ${summary(result)}.`);
      patch(dialog.cancel, "Close");
      confirm.hidden = true;
      reason.element.hidden = true;
    } catch (error) {
      if (dialog.signal.aborted) return;
      isPartial ||= mayHaveHappened(error);
      if (isPartial) patch(dialog.cancel, "Close");
      notice.fail(explain(error));
      fields.disabled = false;
      refresh();
    }
    dialog.cancel.focus();
  }

  fields.addEventListener("input", ({ target }) => {
    isAtomicChosen ||= target === atomic;
    fill(notes);
    changes.show([]);
    onEdit();
  });
  dialog.open([fields, notice.element, status, notes, changes.element, reason.element, dialog.buttons(confirm)]);
}

/** A file input. Browsers report no change if the same file is chosen again, so it keeps a copy without a path. */
function fileField() {
  const chooser = h("input", { type: "file" });
  chooser.addEventListener("input", () => {
    const copies = new DataTransfer();
    for (const file of chooser.files ?? []) copies.items.add(new File([file], file.name));
    chooser.files = copies.files;
  });
  return chooser;
}

function createFields() {
  const chooser = fileField();
  const format = choice({ "": "Automatic", ...IMPORTED });
  const [separator, prefix] = [textInput({ placeholder: "Automatic" }), textInput({ placeholder: "None" })];
  const part = h("input", { type: "number", min: 1, placeholder: "All" });
  const profile = textInput({ placeholder: "As in the file" });
  const checkbox = () => h("input", { type: "checkbox" });
  const [ifAbsent, prune, atomic] = [checkbox(), checkbox(), checkbox()];
  atomic.checked = true;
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
      field("Spring profiles", profile),
      field("Document", part),
    ),
    h(
      "div",
      { class: "options" },
      h("label", {}, ifAbsent, "Keep existing values"),
      h("label", {}, prune, "Prune: remove keys that the file lacks"),
      h("label", {}, atomic, "In one step: all or nothing"),
    ),
  );
  function read() {
    const file = chooser.files?.[0];
    const query = {
      file_name: keyOfText(file?.name ?? ""),
      file_format: format.value,
      separator: keyOfText(separator.value),
      strip_prefix: keyOfText(prefix.value),
      profile: keyOfText(profile.value.replace(/\s/g, "")),
      document: part.value,
      if_absent: ifAbsent.checked,
      prune: prune.checked,
      atomic: atomic.checked,
    };
    return { file, query };
  }
  return { fields, atomic, read };
}
