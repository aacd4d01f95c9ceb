// Elements. Strings become text nodes, never markup; the content security policy forbids the APIs that parse HTML.

import { Failure } from "./api.js";
import { visible } from "./format.js";

/**
 * @typedef {Node | string | null | false} Child
 * @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone
 * @typedef {{account: string, name: string, item: string, left: AbortSignal}} Place A view may be about one stream, bucket or
 *   server (`name`), and about one of its consumers or connections (`item`). `left` aborts when another view is opened.
 * @typedef {{title: string, lead?: Child, parts: Section[]}} View
 * @typedef {{element: HTMLElement, refresh?: () => Promise<boolean>}} Section `refresh` tells whether it got data.
 */

/**
 * @template {Element} Built
 * @param {Built} element
 * @param {Record<string, string | number>} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  for (const child of children) if (child) element.append(typeof child === "string" ? visible(child) : child);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number>} [attributes]
 * @param {...Child} children
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/**
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Record<string, string | number>} attributes
 * @param {...Child} children
 */
export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/**
 * Sets the children, but keeps those that are unchanged, so that focus and selection survive a refresh.
 * @param {Element} parent
 * @param {Element[]} children
 */
export function patch(parent, children) {
  children.forEach((child, index) => {
    const old = parent.children[index];
    if (!old) parent.append(child);
    else if (child instanceof HTMLTableRowElement) patch(old, [...child.children]);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (parent.children.length > children.length) parent.lastElementChild?.remove();
}

/**
 * @param {string} view
 * @param {string} account
 * @param {string} [name]
 * @param {string} [item]
 */
export const href = (view, account, name, item) =>
  `#${new URLSearchParams({ view, account, ...(name && { name }), ...(item && { item }) })}`;

/**
 * Text of any length in a table cell; a link if it has a target.
 * @param {string} text
 * @param {string} [target]
 */
export const label = (text, target) =>
  target ? h("a", { class: "name", title: text, href: target }, text) : h("span", { class: "name", title: text }, text);

/**
 * @param {Tone} tone
 * @param {string} text
 */
export const badge = (tone, text) => h("span", { class: `badge ${tone}` }, text);

/** @param {...Child} children */
export const inline = (...children) => h("span", { class: "inline" }, ...children);

/**
 * @param {Tone} tone
 * @param {number} share From 0 to 1.
 */
export function bar(tone, share) {
  const filled = h("span");
  filled.style.width = `${Math.ceil(Math.min(share, 1) * 100)}%`;
  return h("span", { class: `bar ${tone}` }, filled);
}

/**
 * @param {string} title
 * @param {string} value
 * @param {Child} detail
 */
export const tile = (title, value, detail) =>
  h("div", { class: "card tile" }, title, h("strong", {}, value), h("small", {}, detail));

/**
 * @param {Tone} tone
 * @param {string} title
 * @param {...Child} text
 */
export const notice = (tone, title, ...text) => h("p", { class: `notice ${tone}`, role: "alert" }, h("strong", {}, title), ...text);

/**
 * Names and values. Those without a value are left out.
 * @param {Record<string, Child>} values
 */
export const facts = (values) =>
  h("dl", { class: "facts" }, ...Object.entries(values).flatMap(([name, value]) => (value ? [h("dt", {}, name), h("dd", {}, value)] : [])));

/**
 * @param {string} title
 * @param {...Child} content
 */
export const card = (title, ...content) => h("section", { class: "card", "aria-label": title }, h("header", {}, h("h2", {}, title)), ...content);

/**
 * A button that calls a function.
 * @param {string} text
 * @param {() => void} act
 */
export function button(text, act) {
  const element = h("button", { type: "button" }, text);
  element.addEventListener("click", act);
  return element;
}

/**
 * Panels of which one is on display. A panel is made when it is chosen, and its signal aborts when it is left.
 * @param {AbortSignal} left
 * @param {Record<string, (left: AbortSignal) => HTMLElement>} panels By title.
 */
export function tabs(left, panels) {
  const shown = h("div");
  let leave = new AbortController();
  /** @param {string} chosen */
  const choose = (chosen) => {
    leave.abort();
    leave = new AbortController();
    for (const tab of buttons) tab.ariaPressed = String(tab.textContent === chosen);
    shown.replaceChildren(panels[chosen](AbortSignal.any([left, leave.signal])));
  };
  const buttons = Object.keys(panels).map((title) => button(title, () => choose(title)));
  choose(Object.keys(panels)[0]);
  return h("div", { class: "card" }, h("div", { class: "tabs" }, ...buttons), shown);
}

/** @param {unknown} error */
export const failed = (error) =>
  error instanceof Failure ? notice("bad", error.title, error.message) : notice("bad", "Error", String(error));

/**
 * Content that is loaded again and again. If that fails, the reason appears above the last data.
 * @param {HTMLElement[]} content
 * @param {() => Promise<string[]>} load Updates the content and returns warnings.
 * @returns {Section}
 */
export function section(content, load) {
  const notices = h("div", { class: "stack notices" }, h("p", { class: "muted" }, "Loading…"));
  const body = h("div", { class: "stack", hidden: "" }, ...content);
  const refresh = async () => {
    try {
      patch(notices, (await load()).map((warning) => notice("warn", "Incomplete", warning)));
      body.hidden = false;
      return true;
    } catch (error) {
      patch(notices, [failed(error)]);
      return false;
    }
  };
  return { element: h("div", { class: "stack" }, notices, body), refresh };
}
