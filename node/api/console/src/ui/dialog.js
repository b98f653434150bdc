// Modal dialogs. The browser traps the focus, closes them on Escape, and restores the focus.

/** @import { Content } from "./dom.js" */
/** @import { ReasonField } from "../edit/reason.js" */
/** @import { Space } from "../lib/space.js" */
import { titleOf } from "../lib/space.js";
import { button, h } from "./dom.js";
import { askBeforeUnload } from "./unload.js";

/**
 * @typedef {object} Options
 * @property {Space} [space] The space that the dialog acts on.
 * @property {string} [cancelLabel]
 * @property {() => boolean} [hasText] Whether there is unsaved text, in which case cancelling asks first.
 * @property {() => boolean} [mayBeStored] Whether a write of that text has had an unknown outcome.
 */

/**
 * @param {string} title
 * @param {AbortSignal} view The dialog closes with the view that opened it.
 * @param {Options} options
 */
export function createDialog(title, view, { space, cancelLabel = "Cancel", hasText, mayBeStored } = {}) {
  const element = h("dialog", { "aria-label": title });
  const lifetime = new AbortController();
  const close = () => element.close();
  const cancel = button(cancelLabel, async () => {
    if (!hasText?.() || (await askToDiscard(lifetime.signal, mayBeStored?.()))) close();
  });
  /** @param {Event} event */
  function onCancel(event) {
    event.preventDefault();
    cancel.click();
  }
  // A file input fires a "cancel" event too, which must not close the dialog.
  element.addEventListener("cancel", (event) => event.target === element && onCancel(event));
  // A page can prevent only the first of two cancel events in a row.
  element.addEventListener("keydown", (event) => event.key === "Escape" && onCancel(event));
  askBeforeUnload(() => hasText?.(), lifetime.signal);
  view.addEventListener("abort", close, { signal: lifetime.signal });
  element.addEventListener("close", () => {
    lifetime.abort();
    element.remove();
  });
  /** @param {boolean} isLocked */
  function lock(isLocked) {
    cancel.disabled = isLocked;
    for (const input of element.querySelectorAll("input, textarea")) input.toggleAttribute("readonly", isLocked);
  }
  return {
    close,
    cancel,
    signal: AbortSignal.any([view, lifetime.signal]),
    /** @param {HTMLElement} [confirm] */
    buttons: (confirm) => h("div", { class: "bar end" }, cancel, confirm),
    /**
     * A write that has been sent cannot be cancelled or corrected, so the dialog waits for it.
     * @template T
     * @param {Promise<T>} write
     */
    waitFor(write) {
      lock(true);
      return write.finally(() => lock(false));
    },
    /** @param {Content} content */
    open(content) {
      const place = space && h("span", { class: "root clipped" }, titleOf(space));
      element.append(h("div", { class: "stack" }, h("div", { class: "bar" }, h("h2", {}, title), place), content));
      document.body.append(element);
      element.showModal();
    },
  };
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Space} [space]
 * @property {Content} content
 * @property {ReasonField} [reason]
 * @property {string} yes
 * @property {string} [no]
 * @property {boolean} [isRisky] If set, Enter declines.
 */

/**
 * Returns whether the user agrees.
 * @param {Question} question
 * @param {AbortSignal} view
 * @returns {Promise<boolean>}
 */
export function ask({ title, space, content, reason, yes, no, isRisky }, view) {
  const dialog = createDialog(title, view, { space, cancelLabel: no });
  return new Promise((resolve) => {
    function agree() {
      dialog.close();
      resolve(true);
    }
    const confirm = button(yes, agree, { class: isRisky ? "danger" : "primary" });
    // Ignore the auto-repeat of a key that is still down from opening the dialog.
    confirm.addEventListener("keydown", (event) => event.repeat && event.preventDefault());
    /** @param {KeyboardEvent} event */
    function onReasonKey(event) {
      if (event.key !== "Enter" || event.isComposing) return;
      event.preventDefault();
      if (!event.repeat && !isRisky) agree();
    }
    reason?.input.addEventListener("keydown", onReasonKey, { signal: dialog.signal });
    const first = reason && !reason.element.hidden ? reason.input : confirm;
    (isRisky ? dialog.cancel : first).autofocus = true;
    dialog.signal.addEventListener("abort", () => resolve(false));
    dialog.open([content, reason?.element, dialog.buttons(confirm)].flat());
  });
}

/** @param {AbortSignal} view */
export function askToDiscard(view, mayBeStored = false) {
  const doubt = "An earlier try may have stored your text, or may still store it. Discarding does not undo that.";
  const content = h("p", {}, mayBeStored ? doubt : "What you have typed is not saved.");
  return ask({ title: "Discard your text?", content, yes: "Discard", no: "Keep editing", isRisky: true }, view);
}
