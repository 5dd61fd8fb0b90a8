// Creates and updates elements. Strings only ever become text nodes, so no value can inject markup.

/** @typedef {Node | string | number | false | null | undefined | Content[]} Content */

const SVG = "http://www.w3.org/2000/svg";

/** The event handlers that `patch` carries over to an element that it keeps. */
const HANDLERS = ["onclick", "onchange"];

function toNodes(content) {
  return [content]
    .flat(Infinity)
    .filter((item) => item !== undefined && item !== null && item !== false && item !== "")
    .map((item) => (item instanceof Node ? item : document.createTextNode(String(item))));
}

function fill(element, content) {
  const hasAttributes = content[0]?.constructor === Object;
  for (const [name, value] of Object.entries(hasAttributes ? content[0] : {})) {
    if (value === undefined || value === null || value === false) continue;
    if (name.startsWith("on")) element[name] = value;
    // The content security policy forbids style attributes, but not the CSS object model.
    else if (name === "style") Object.assign(element.style, value);
    else element.setAttribute(name === "key" ? "data-key" : name, value === true ? "" : value);
  }
  element.append(...toNodes(hasAttributes ? content.slice(1) : content));
  return element;
}

/**
 * Creates an HTML element.
 * @param {string} selector A tag name with optional classes, such as `button.primary`.
 * @param {...(object | Content)} content Optional attributes, then children. `key` identifies an element to `patch`.
 * @returns {HTMLElement}
 */
export function h(selector, ...content) {
  const [tag, ...classes] = selector.split(".");
  const element = fill(document.createElement(tag), content);
  if (classes.length > 0) element.classList.add(...classes);
  return element;
}

/**
 * Creates an SVG element.
 * @param {string} tag
 * @param {...(object | Content)} content Optional attributes, then children.
 * @returns {SVGElement}
 */
export function svg(tag, ...content) {
  return fill(document.createElementNS(SVG, tag), content);
}

function update(node, fresh) {
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== fresh.data) node.data = fresh.data;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (node.getAttribute(name) === value) continue;
    if (name === "style") node.style.cssText = value;
    else node.setAttribute(name, value);
  }
  for (const name of HANDLERS) node[name] = fresh[name];
  // After a click, the attribute no longer sets the state.
  if (node.type === "checkbox") node.checked = fresh.checked;
  patch(node, [...fresh.childNodes]);
}

/**
 * Makes an element's children equal to new content. It keeps the nodes that it can, and with them the focus, the
 * scroll position and the text selection.
 * @param {Element} parent
 * @param {Content} content
 */
export function patch(parent, content) {
  const keyOf = (node) => node.dataset?.key;
  const nodes = toNodes(content);
  const keys = new Set(nodes.map(keyOf));
  const kept = new Map();
  // Obsolete nodes go first, because moving a node past them would take its focus away.
  for (const child of [...parent.children].filter(keyOf)) {
    if (keys.has(keyOf(child))) kept.set(keyOf(child), child);
    else child.remove();
  }
  let cursor = parent.firstChild;
  for (const fresh of nodes) {
    const candidate = keyOf(fresh) ? kept.get(keyOf(fresh)) : cursor;
    const matches = candidate?.nodeName === fresh.nodeName && keyOf(candidate) === keyOf(fresh);
    if (matches) update(candidate, fresh);
    if (matches && candidate === cursor) cursor = cursor.nextSibling;
    else parent.insertBefore(matches ? candidate : fresh, cursor);
  }
  while (cursor) {
    const obsolete = cursor;
    cursor = cursor.nextSibling;
    obsolete.remove();
  }
}
