// A client-side search in values: the nodes send all values, page by page, and the browser matches the text.

/** @import { Entry } from "../api/store.js" */
import { bytesOf } from "../api/store.js";
import { Budget } from "../lib/budget.js";
import { toLossyText } from "../lib/bytes.js";
import { textOfKey } from "../lib/key.js";
import { sum } from "../lib/numbers.js";
import { isSecretKey, MASK, mask } from "../lib/secrets.js";
import { h } from "../ui/dom.js";
import { excerpt, marked } from "../ui/text.js";
import { Search } from "./search.js";

export class ValueSearch extends Search {
  budget = new Budget();
  #pattern = new RegExp(textOfKey(this.text).replace(/[$()*+.?[\\\]^{|}]/g, "\\$&"), "iu");

  /** @param {number} _limit @param {AbortSignal} signal */
  async next(_limit, signal) {
    const { page, isFirst } = await this.read({}, signal);
    if (!page) return [];
    // A readable prefix may be a value itself.
    const entries = isFirst && page.kind === "value" ? [page] : page.children;
    const matches = entries.filter(
      (entry) => entry.kind === "value" && this.#pattern.test(entry.value ?? toLossyText(bytesOf(entry))),
    );
    this.budget.spend(entries);
    this.scanned += entries.length;
    this.known += sum(isFirst ? [page, ...page.children] : entries, (entry) => entry.child_count);
    this.found += matches.length;
    return matches;
  }

  /** The first match with its surroundings, which never show a secret. @param {Entry} entry */
  context({ key, value }) {
    if (value === undefined) return h("small", {}, "in a binary value");
    // Inside a link, a mask cannot be a button.
    const text = isSecretKey(key) ? "" : mask(value).replaceAll(MASK, MASK.slice(1));
    const match = this.#pattern.exec(text);
    if (!match) return h("small", {}, "in a secret");
    const end = match.index + match[0].length;
    return h("small", {}, h("code", {}, marked(excerpt([text.slice(0, match.index), match[0], text.slice(end)]))));
  }
}
