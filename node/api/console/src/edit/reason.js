// Asks why the user writes, if a history will keep the answer.

/** @import { Store } from "../api/store.js" */
import { keyOfText } from "../lib/key.js";
import { field, textInput } from "../ui/dom.js";

/** The node's limit for a reason, which it counts in bytes. */
const LENGTH_MAX = 512;

/** @typedef {ReturnType<typeof reasonField>} ReasonField */

/** @param {Store} store */
export function reasonField(store) {
  const input = textInput({ maxlength: LENGTH_MAX, placeholder: "Optional" });
  // A key that is still down from opening the dialog must not confirm it.
  input.addEventListener("keydown", (event) => event.key === "Enter" && event.repeat && event.preventDefault());
  const element = field("Reason", input, "The history shows it to everyone who may read these keys.");
  element.hidden = !store.keepsHistory;
  return { element, input, query: () => ({ reason: keyOfText(input.value.trim()) }) };
}
