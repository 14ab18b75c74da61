// Builds and updates the DOM. Strings only ever become text nodes or attribute values, never markup.

/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} Attributes */

const handlers = ["onclick", "oninput", "onchange", "onsubmit", "ontoggle"];

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes functions are event handlers; false and undefined are left out
 * @param {Content[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") Reflect.set(element, name, value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  /** @param {Content} child */
  const append = child => {
    if (Array.isArray(child)) child.forEach(append);
    else if (child || child === 0) element.append(child instanceof Node ? child : String(child));
  };
  append(children);
  return element;
}

/**
 * Creates an HTML element.
 * @param {string} tag with classes, as in "div.card.wide"
 * @param {Attributes} attributes
 * @param {Content[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const [name, ...classes] = tag.split(".").filter(Boolean);
  return fill(document.createElement(name), {class: classes.join(" ") || undefined, ...attributes}, children);
}

/**
 * Creates an SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Content[]} children
 */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** @param {string} id of an element in the page's HTML file */
export const byId = id => /** @type {HTMLElement} */ (document.getElementById(id));

let scrolledTo = "";

/** @param {string} id Scrolls to that element as soon as it exists, but not again with each refresh. */
export function scrollOnce(id) {
  const element = document.getElementById(id);
  if (id !== scrolledTo) element?.scrollIntoView({block: "nearest"});
  scrolledTo = element ? id : "";
}

/**
 * Gives an element new content. Nodes that still fit are kept, so that focus, selection and scroll positions survive a refresh.
 * @param {Element} parent
 * @param {Content} content
 */
export function render(parent, content) {
  patchChildren(parent, h("div", {}, content));
}

/**
 * @param {Node} current
 * @param {Node} wanted
 */
function patchChildren(current, wanted) {
  const children = [...wanted.childNodes];
  children.forEach((child, i) => {
    const old = current.childNodes[i];
    if (!old) current.appendChild(child);
    else if (old.nodeName !== child.nodeName || keyOf(old) !== keyOf(child)) old.replaceWith(child);
    else if (old instanceof Element && child instanceof Element) patch(old, child);
    else if (old.nodeValue !== child.nodeValue) old.nodeValue = child.nodeValue;
  });
  while (current.childNodes.length > children.length) current.lastChild?.remove();
}

/** @param {Node} node An element with a data-key is never reused for another key. */
const keyOf = node => node instanceof Element ? node.getAttribute("data-key") : null;

/**
 * @param {Element} current
 * @param {Element} wanted
 */
function patch(current, wanted) {
  for (const name of current.getAttributeNames()) {
    if (!wanted.hasAttribute(name) && name !== "open") current.removeAttribute(name); // the user opens and closes <details>
  }
  for (const {name, value} of wanted.attributes) {
    if (current.getAttribute(name) !== value && name !== "open") current.setAttribute(name, value);
  }
  for (const name of handlers) Reflect.set(current, name, Reflect.get(wanted, name));
  const value = wanted instanceof HTMLSelectElement ? wanted.value : wanted.getAttribute("value");
  patchChildren(current, wanted);
  const isField = current instanceof HTMLInputElement || current instanceof HTMLSelectElement;
  if (isField && value !== null && current.value !== value) current.value = value;
}
