// The keys that a change leaves as they are: those that the user has unchecked, and those whose values the history lacks.

/** @import { Key } from "../lib/key.js" */
/** @import { PreviewRow } from "./change-preview.js" */
import { ApiError } from "../api/http.js";
import { keyOf } from "../api/store.js";
import { number, plural } from "../lib/format.js";
import { covers, showKey } from "../lib/key.js";
import { h } from "../ui/dom.js";
import { banner } from "../ui/notice.js";

/** How many keys a request can leave out. */
const KEYS_MAX = 1000;
const ADVICE =
  "Restore the other keys and directories one by one, or leave out a whole directory with `dtkv rollback --except`.";
const TOO_MANY = `The history lacks the earlier values of more than ${number(KEYS_MAX)} keys. ${ADVICE}`;
const TOO_LONG = `The names of the keys to leave out do not fit into one request. ${ADVICE}`;
/** The HTTP statuses for a long URL. The keys are in the URL, and a proxy's limit may be far below a node's. */
const URL_TOO_LONG = [414, 431];

export class LeftOut {
  /** @type {Set<Key>} */
  #unchecked = new Set();
  /** @type {Set<Key>} */
  #missing = new Set();
  /** @type {PreviewRow[]} */
  #shown = [];
  #verb;
  #root;
  #onChange;

  /** @param {string} verb Like "Restore". @param {Key} root The key of the whole change. @param {() => void} onChange */
  constructor(verb, root, onChange) {
    this.#verb = verb;
    this.#root = root;
    this.#onChange = onChange;
  }

  /** The keys to leave out. Each stands for everything below it too. */
  get keys() {
    return [...this.#missing, ...this.#unchecked];
  }

  /** Adds the keys that a refusal names. Returns whether another preview can get further. @param {unknown} error */
  addMissing(error) {
    if (!(error instanceof ApiError)) return false;
    if (URL_TOO_LONG.includes(error.status) && this.keys.length > 0) throw new Error(TOO_LONG);
    const known = this.#missing.size;
    for (const name of error.missing) this.#missing.add(keyOf(name));
    if (this.#missing.size > KEYS_MAX) throw new Error(TOO_MANY);
    return this.#missing.size > known;
  }

  missingNote() {
    const text = `The history lacks the earlier value of ${plural(this.#missing.size, "key")}, so the restore leaves `;
    return this.#missing.size > 0 && banner("warning", text, this.#missing.size > 1 ? "them out." : "it out.");
  }

  /** The rows of the keys without a value. */
  missingRows() {
    const after = "not in the history";
    return [...this.#missing].map((key) => ({
      label: "stays",
      key,
      name: key,
      except: key,
      before: "as it is",
      after,
    }));
  }

  /** A preview omits the keys that are left out, so this adds them from the previous one. @param {PreviewRow[]} changes */
  complete(changes) {
    const unchecked = [...this.#unchecked];
    const kept = this.#shown.filter((row) => unchecked.some((key) => covers(key, row.except)));
    this.#shown = [...changes, ...kept];
    return this.#shown;
  }

  /**
   * A row's check box. The root has none, because it would leave out everything.
   * @param {PreviewRow} row
   * @param {boolean} isLocked
   */
  checkbox(row, isLocked) {
    const key = row.except;
    if (key === this.#root) return false;
    const above = this.keys.filter((other) => covers(other, key));
    const disabled = isLocked || this.#missing.has(key) || above.some((other) => other !== key);
    const name = showKey(row.name);
    const box = h("input", {
      type: "checkbox",
      name,
      "aria-label": `${this.#verb} ${name}`,
      checked: !above.length,
      disabled,
    });
    box.addEventListener("input", () => {
      if (box.checked) this.#unchecked.delete(key);
      else this.#unchecked.add(key);
      this.#onChange();
    });
    return box;
  }
}
