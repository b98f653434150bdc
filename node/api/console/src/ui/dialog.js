// Modal dialogs. The browser traps the focus, closes them on Escape, and restores the focus.

/** @import { Content } from "./dom.js" */
import { button, h } from "./dom.js";

/** @param {string} title @param {AbortSignal} view The dialog closes with the view that opened it. */
export function createDialog(title, view) {
  const element = h("dialog", { "aria-label": title });
  const lifetime = new AbortController();
  const close = () => element.close();
  const cancel = button("Cancel", close);
  element.addEventListener("cancel", (event) => cancel.disabled && event.preventDefault());
  view.addEventListener("abort", close, { signal: lifetime.signal });
  element.addEventListener("close", () => {
    lifetime.abort();
    element.remove();
  });
  return {
    close,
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
