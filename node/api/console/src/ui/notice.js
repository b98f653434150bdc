// A place for one message, which screen readers announce.

/** @import { Content } from "./dom.js" */
import { ApiError } from "../api/http.js";
import { h, patch, prose } from "./dom.js";
import { icon } from "./icons.js";

/** A poll follows this advice of the node by itself. */
const RETRY_ADVICE = /[;,:.] (try again|retry)\b[^;]*$/i;

export class Notice {
  element = h("div", { role: "alert" });

  clear() {
    patch(this.element);
  }

  /** @param {string} text */
  warn(text) {
    this.#show("warning", text);
  }

  /** @param {unknown} error */
  fail(error) {
    this.#show("error", sentence(error));
  }

  /** @param {unknown} error */
  failWrite(error) {
    const isUnknown = error instanceof ApiError && error.mayHaveHappened;
    const outcome = isUnknown ? "The outcome is unknown: check the key before you try again." : "Nothing was changed.";
    this.#show("error", `${sentence(error)} ${outcome}`);
  }

  /** Shows the result of a poll. @param {unknown} [error] */
  report = (error) => {
    if (!error) this.clear();
    else if (error instanceof ApiError && error.isTransient)
      this.warn(`${sentence(error).replace(RETRY_ADVICE, ".")} Trying again…`);
    else this.fail(error);
  };

  /** @param {"warning" | "error"} severity @param {string} text */
  #show(severity, text) {
    patch(this.element, banner(severity, prose(text)));
  }
}

/** @param {"warning" | "error"} severity @param {Content[]} content */
export const banner = (severity, ...content) =>
  h("div", { class: `notice ${severity}` }, icon(severity), h("p", {}, ...content));

/** Messages of the node begin in lower case and have no period. @param {unknown} error */
export function sentence(error) {
  const text = error instanceof Error ? error.message : String(error);
  return text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/\.?$/, ".");
}
