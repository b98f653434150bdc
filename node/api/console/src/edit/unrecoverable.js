// The consent to a removal that the history cannot hold, which the keyspace refuses without it.

import { h } from "../ui/dom.js";
import { banner } from "../ui/notice.js";

/** A check box that keeps its form from being submitted until it is ticked. */
export function consentToLoss() {
  const box = h("input", { type: "checkbox", name: "unrecoverable", required: true });
  const label = h("label", {}, box, " Remove these keys for good: no rollback can bring them back");
  return banner("warning", label);
}

/** For a dialog without a form: false, with the browser's hint, while its box is not ticked. @param {Element} parent */
export function hasConsent(parent) {
  const box = [...parent.querySelectorAll("input")].find(({ name }) => name === "unrecoverable");
  return box?.reportValidity() ?? true;
}
