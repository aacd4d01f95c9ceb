// Pages of rows that the servers are asked for. They load on request only, so that they hold still while somebody reads.

import { button, failed, h } from "./dom.js";
import { counted } from "./format.js";

/** @import {Page} from "./api.js" */

const PAGE_ROWS = 25;
/** A search that has not filled its page pauses after either of these. */
const SEARCH_MESSAGES_MAX = 50_000;
const SEARCH_MS_MAX = 30_000;

/**
 * An input with its label.
 * @param {string} name Of the parameter.
 * @param {string} title
 * @param {Record<string, string>} [attributes]
 */
export const field = (name, title, attributes = {}) =>
  h("label", {}, title, h("input", { name, autocomplete: "off", spellcheck: "false", ...attributes }));

/**
 * A form that hands its values over when it is submitted, and once at the start. Empty ones are left out.
 * @param {HTMLElement[]} fields
 * @param {string} action
 * @param {(parameters: Record<string, string>) => void} submit
 */
export function form(fields, action, submit) {
  const element = h("form", { class: "fields" }, ...fields, h("button", {}, action));
  const send = () => {
    const given = [...element.querySelectorAll("input")].filter((input) => input.value.trim());
    /** @param {HTMLInputElement} input */
    const valueOf = ({ type, value }) => (type === "datetime-local" ? new Date(value).toISOString() : value.trim());
    submit(Object.fromEntries(given.map((input) => [input.name, valueOf(input)])));
  };
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    send();
  });
  send();
  return element;
}

/**
 * @template Row
 * @param {object} options
 * @param {HTMLElement} options.head
 * @param {HTMLElement[]} [options.fields]
 * @param {(parameters: Record<string, string>, signal: AbortSignal) => Promise<Page<Row>>} options.load
 * @param {(row: Row) => HTMLElement} options.row
 * @param {string} options.empty
 * @param {AbortSignal} options.left
 */
export function pager({ head, fields = [], load, row, empty, left }) {
  const [list, note, status] = [h("div"), h("p", { class: "note", hidden: "" }), h("span", { class: "status", role: "status" })];
  /** @type {Record<string, string>[]} The parameters of the pages up to the one on display. */
  let trail = [];
  let following = "";
  let running = new AbortController();
  const cancel = button("Cancel", () => running.abort());
  const previous = button("Previous", () => show(trail.slice(0, -1)));
  const next = button("Next", () => show([...trail, { ...trail[0], cursor: following }]));

  /**
   * Loads one page. A search takes as many steps as that needs, and shows its matches as they come.
   * @param {Record<string, string>} parameters
   * @param {AbortSignal} signal
   * @returns {Promise<string>} What became of a search.
   */
  async function fill(parameters, signal) {
    const deadline = Date.now() + SEARCH_MS_MAX;
    let [rows, read] = [0, 0];
    const progress = () => `${counted(read, "message")} read${following && `, down to sequence ${BigInt(following) + 1n}`}.`;
    try {
      for (let isFirst = true; ; isFirst = false) {
        const page = await load({ ...parameters, ...(following && { cursor: following }), limit: String(PAGE_ROWS - rows) }, signal);
        signal.throwIfAborted();
        if (isFirst) list.replaceChildren();
        list.append(...page.rows.map(row));
        [note.hidden, note.textContent] = [!page.note, page.note ?? ""];
        [rows, read, following] = [rows + page.rows.length, read + (page.read ?? 0), page.next ?? ""];
        if (!following && rows === 0) list.append(h("p", { class: "empty" }, empty));
        if (page.read === undefined || !following || rows >= PAGE_ROWS) return read > rows ? progress() : "";
        if (read >= SEARCH_MESSAGES_MAX || Date.now() >= deadline) return `Paused. ${progress()} Next continues.`;
        status.textContent = `Searching… ${progress()}`;
      }
    } catch (error) {
      if (!signal.aborted) throw error;
      return read > 0 ? `Cancelled. ${progress()} Next continues.` : "Cancelled.";
    }
  }

  /** @param {Record<string, string>[]} wanted */
  async function show(wanted) {
    running.abort();
    running = new AbortController();
    [trail, following, status.textContent] = [wanted, "", "Loading…"];
    [previous.disabled, next.disabled, cancel.hidden] = [true, true, false];
    const stale = [...list.children];
    for (const element of stale) element.classList.add("stale");
    const outcome = await fill(wanted[wanted.length - 1], AbortSignal.any([left, running.signal])).catch(failed);
    if (trail !== wanted) return;
    for (const element of stale) element.remove();
    if (outcome instanceof HTMLElement) list.append(outcome);
    status.textContent = outcome instanceof HTMLElement ? "" : outcome;
    [previous.disabled, next.disabled, cancel.hidden] = [trail.length === 1, !following, true];
  }

  const search = form(fields, fields.length > 0 ? "Search" : "Reload", (parameters) => show([parameters]));
  const [above, below] = fields.length > 0 ? [search, null] : [null, search];
  const progress = h("div", { class: "progress" }, status, cancel);
  return h("div", {}, above, note, head, list, h("footer", {}, progress, below, previous, next));
}
