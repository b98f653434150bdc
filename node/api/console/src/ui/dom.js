// Builds elements. A string always becomes text, never markup.

/**
 * @typedef {Node | string | number | false | null | undefined} Child
 * @typedef {Child | Child[]} Content
 * @typedef {Record<string, string | number | boolean | undefined>} Attributes
 */

/** @param {Content[]} content */
function toNodes(content) {
  return content
    .flat()
    .filter((child) => child || child === 0)
    .map((child) => (child instanceof Node ? child : new Text(String(child))));
}

/** @template {Element} E @param {E} element @param {Attributes} attributes @param {Content[]} content */
function build(element, attributes, content) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const node of toNodes(content)) element.append(node);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} [attributes]
 * @param {Content[]} content
 */
export const h = (tag, attributes = {}, ...content) => build(document.createElement(tag), attributes, content);

/** @param {string} tag @param {Attributes} attributes @param {Content[]} content */
export const svg = (tag, attributes, ...content) =>
  build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, content);

/**
 * Replaces the content of an element.
 * @param {Element} parent
 * @param {Content[]} content
 */
export const fill = (parent, ...content) => parent.replaceChildren(...toNodes(content));

/**
 * Like `fill`, but changes only what differs, so that focus, selected text and a click in progress survive a refresh.
 * It does not move listeners, so the content must have none.
 * @param {Element} parent
 * @param {Content[]} content
 */
export function patch(parent, ...content) {
  const [present, wanted] = [[...parent.childNodes], toNodes(content)];
  for (const surplus of present.slice(wanted.length)) surplus.remove();
  for (const [at, node] of wanted.entries()) {
    const old = present[at];
    if (!old) parent.append(node);
    else if (!old.isEqualNode(node)) patchNode(old, node);
  }
}

/** @param {ChildNode} old @param {Node} node */
function patchNode(old, node) {
  if (!(old instanceof Element && node instanceof Element && old.tagName === node.tagName)) {
    return old.replaceWith(node);
  }
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of node.attributes) old.setAttribute(name, value);
  patch(old, [...node.childNodes]);
}

/** @param {Content} label @param {() => unknown} onClick @param {Attributes} [attributes] */
export function button(label, onClick, attributes) {
  const element = h("button", { type: "button", ...attributes }, label);
  element.addEventListener("click", () => onClick());
  return element;
}

/**
 * A form that ignores further submissions while one is running.
 * @param {() => unknown} onSubmit
 * @param {Content[]} content
 */
export function form(onSubmit, ...content) {
  const element = h("form", { class: "stack" }, ...content);
  element.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    try {
      await onSubmit();
    } finally {
      element.ariaBusy = null;
    }
  });
  return element;
}

/** Keeps browsers from correcting, remembering or uploading what is typed. */
const VERBATIM = { autocomplete: "off", autocapitalize: "off", autocorrect: "off", spellcheck: "false" };

/** @param {Attributes} attributes */
export const textInput = (attributes) => h("input", { ...VERBATIM, ...attributes });

/** @param {Attributes} attributes */
export const textArea = (attributes) => h("textarea", { ...VERBATIM, ...attributes });

/** @param {Record<string, string>} labels By value. */
export const choice = (labels) =>
  h(
    "select",
    {},
    Object.entries(labels).map(([value, label]) => h("option", { value }, label)),
  );

/** @param {string} label @param {HTMLElement} control @param {string} [hint] */
export const field = (label, control, hint) =>
  h("div", { class: "field" }, h("label", {}, label, control), hint && h("small", {}, hint));

/** Shows the parts between backticks as code. @param {string} text */
export const prose = (text) => text.split("`").map((part, at) => (at % 2 ? h("code", {}, part) : part));
