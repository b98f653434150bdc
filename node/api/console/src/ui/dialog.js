// Modal dialogs. The browser traps the focus, closes them on Escape, and restores the focus.

/** @import { Content } from "./dom.js" */
import { button, h } from "./dom.js";

/**
 * @param {string} title
 * @param {AbortSignal} view The dialog closes with the view that opened it.
 * @param {{ cancelLabel?: string, hasText?: () => boolean }} options Cancelling asks first if the dialog `hasText`.
 */
export function createDialog(title, view, { cancelLabel = "Cancel", hasText } = {}) {
  const element = h("dialog", { "aria-label": title });
  const lifetime = new AbortController();
  const close = () => element.close();
  const cancel = button(cancelLabel, async () => (!hasText?.() || (await askToDiscard(lifetime.signal))) && close());
  /** @param {Event} event */
  function onCancel(event) {
    event.preventDefault();
    cancel.click();
  }
  element.addEventListener("cancel", onCancel);
  // A page can prevent only the first of two cancel events in a row.
  element.addEventListener("keydown", (event) => event.key === "Escape" && onCancel(event));
  addEventListener("beforeunload", (event) => hasText?.() && event.preventDefault(), { signal: lifetime.signal });
  view.addEventListener("abort", close, { signal: lifetime.signal });
  element.addEventListener("close", () => {
    lifetime.abort();
    element.remove();
  });
  return {
    close,
    cancel,
    signal: lifetime.signal,
    /** @param {HTMLElement} [confirm] */
    buttons: (confirm) => h("div", { class: "bar end" }, cancel, confirm),
    /** A write that has been sent cannot be cancelled, so the dialog waits for it. @param {Promise<unknown>} write */
    async waitFor(write) {
      cancel.disabled = true;
      try {
        await write;
      } finally {
        cancel.disabled = false;
      }
    },
    /** @param {Content} content */
    open(content) {
      element.append(h("div", { class: "stack" }, h("h2", {}, title), content));
      document.body.append(element);
      element.showModal();
    },
  };
}

/**
 * Returns whether the user agrees. If that `isRisky`, Enter declines.
 * @param {{ title: string, content: Content, yes: string, no?: string, isRisky?: boolean }} question
 * @param {AbortSignal} view
 * @returns {Promise<boolean>}
 */
export function ask({ title, content, yes, no, isRisky }, view) {
  const dialog = createDialog(title, view, { cancelLabel: no });
  return new Promise((resolve) => {
    function agree() {
      dialog.close();
      resolve(true);
    }
    const confirm = button(yes, agree, { class: isRisky ? "danger" : "primary" });
    // A key that is still down from opening the dialog is no answer.
    confirm.addEventListener("keydown", (event) => event.repeat && event.preventDefault());
    (isRisky ? dialog.cancel : confirm).autofocus = true;
    dialog.signal.addEventListener("abort", () => resolve(false));
    dialog.open([content, dialog.buttons(confirm)].flat());
  });
}

/** @param {AbortSignal} view */
export function askToDiscard(view) {
  const content = h("p", {}, "What you have typed is not saved.");
  return ask({ title: "Discard your text?", content, yes: "Discard", no: "Keep editing", isRisky: true }, view);
}
