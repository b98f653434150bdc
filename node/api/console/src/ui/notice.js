// A place for one message, which screen readers announce.

/** @import { Content } from "./dom.js" */
import { ApiError, hasCode } from "../api/http.js";
import { h, patch, prose } from "./dom.js";
import { icon } from "./icons.js";

/** @typedef {"ok" | "busy" | "warning" | "error"} Severity */

export const UNKNOWN_OUTCOME = "The outcome is unknown: the change may have happened, or may still arrive.";
/** The codes of a write that has lost a race. The node's messages for them are meant for programs. */
const RACE_CODES = ["CAS_MISMATCH", "FENCED", "NOT_FOUND", "PARENT_DIR_NOT_EXISTS"];
/** The node's advice to retry, which is removed because a poll retries by itself. */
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
    this.#show("error", writeFailure(error));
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

/** @param {Severity} severity @param {Content[]} content */
export const banner = (severity, ...content) =>
  h("div", { class: `notice ${severity}` }, icon(severity), h("p", {}, ...content));

/** Turns a node's message, which is in lower case and has no period, into a sentence. @param {unknown} error */
export function sentence(error) {
  const text = error instanceof Error ? error.message : String(error);
  return text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/\.?$/, ".");
}

/** @param {unknown} error */
export const mayHaveHappened = (error) => error instanceof ApiError && error.mayHaveHappened;

/** Why a write has failed, and whether it has happened. @param {unknown} error */
export function writeFailure(error) {
  if (RACE_CODES.some((code) => hasCode(error, code))) {
    return "Another client has changed or removed this key meanwhile. Nothing was changed.";
  }
  return `${sentence(error)} ${mayHaveHappened(error) ? UNKNOWN_OUTCOME : "Nothing was changed."}`;
}
