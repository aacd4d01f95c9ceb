// Pages of stored messages or KV entries. They load on request only, so that they hold still while somebody reads.

import { get } from "../api.js";
import { badge, failed, h } from "../dom.js";
import { bytes, dateTime } from "../format.js";
import { payloadOf } from "../payload.js";

/**
 * @import {Message, Page} from "../api.js"
 * @import {Child} from "../dom.js"
 */

const DEAD_LETTER = "Weir-Dead-Letter-";

/** @type {(message: Message, name: string) => string | undefined} */
const header = (message, name) => message.headers.find(([found]) => found === name)?.[1];

/**
 * Why a dead letter is one, in a sentence.
 * @param {Message} message
 */
function deadLetterStory(message) {
  const [stream, consumer, bridge, sequence, deliveries, detail] = ["Stream", "Consumer", "Bridge", "Sequence", "Deliveries", "Detail"]
    .map((name) => header(message, DEAD_LETTER + name));
  const parts = [
    stream && sequence && `Message ${sequence} of ${stream}.`,
    bridge ? `Bridge: ${bridge}.` : consumer && `Consumer: ${consumer}.`,
    deliveries && `Deliveries: ${deliveries}.`,
    detail,
  ];
  return parts.filter(Boolean).join(" ");
}

/**
 * @param {Message} message
 * @param {string} name Its subject or key.
 * @param {Child} [action]
 */
function entry(message, name, action = null) {
  const payload = payloadOf(message);
  const reason = header(message, `${DEAD_LETTER}Reason`);
  const operation = header(message, "KV-Operation") ?? header(message, "Nats-Marker-Reason");
  const badges = [reason && badge("bad", reason), operation && badge("warn", operation), payload.isBinary && badge("plain", "binary")];
  const summary = h(
    "summary",
    {},
    h("span", { title: message.sequence }, message.sequence),
    h("span", { class: "mono", title: name }, name),
    h("span", { class: "mono muted" }, ...badges.flatMap((found) => (found ? [found, " "] : [])), payload.preview),
    h("span", { class: "number" }, bytes(message.size)),
    h("span", { class: "number muted", title: message.time }, dateTime(message.time)),
  );
  const element = h("details", { class: "message" }, summary);
  const expand = () => {
    const headers = message.headers.flatMap(([key, value]) => [h("dt", {}, key), h("dd", {}, value)]);
    const isCut = payload.shownBytes < message.size;
    const parts = [
      Boolean(reason) && h("div", {}, deadLetterStory(message)),
      headers.length > 0 && h("dl", { class: "mono" }, ...headers),
      message.hasMoreHeaders && h("div", { class: "muted" }, "Further headers are not shown."),
      message.size > 0 ? h("pre", {}, payload.full()) : h("div", { class: "muted" }, "No payload."),
      isCut && h("div", { class: "muted" }, `Showing the first ${bytes(payload.shownBytes)} of ${bytes(message.size)}.`),
      action && h("div", {}, action),
    ];
    element.append(h("div", { class: "stack" }, ...parts));
  };
  element.addEventListener("toggle", expand, { once: true });
  return element;
}

/**
 * @param {object} options
 * @param {string} options.title
 * @param {[string, string, string]} options.heads Of the sequence, subject and payload columns.
 * @param {HTMLInputElement[]} options.fields Sent under their names, unless they are empty.
 * @param {(parameters: Record<string, string>) => Promise<Page>} options.load
 * @param {(message: Message) => HTMLElement} options.row
 */
function browser({ title, heads, fields, load, row }) {
  const form = h("form", {}, ...fields, h("button", {}, "Load"));
  const list = h("div");
  const [previous, next] = [h("button", { disabled: "" }, "Previous"), h("button", { disabled: "" }, "Next")];
  /** @type {Record<string, string>[]} The parameters of the pages up to the one on display. */
  let trail = [];
  let following = "";

  /** @param {Record<string, string>[]} wanted */
  async function show(wanted) {
    trail = wanted;
    previous.disabled = next.disabled = true;
    list.ariaBusy = "true";
    const page = await load(wanted[wanted.length - 1]).catch(failed);
    if (trail !== wanted) return;
    list.ariaBusy = null;
    previous.disabled = trail.length === 1;
    if (page instanceof HTMLElement) return list.replaceChildren(page);
    following = page.next ?? "";
    next.disabled = !following;
    list.replaceChildren(...(page.rows.length > 0 ? page.rows.map(row) : [h("p", { class: "empty" }, "Nothing found.")]));
  }

  const start = () => {
    const given = fields.map((field) => [field.name, field.value.trim()]).filter(([, value]) => value);
    show([Object.fromEntries(given)]);
  };
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    start();
  });
  previous.addEventListener("click", () => show(trail.slice(0, -1)));
  next.addEventListener("click", () => show([...trail, { ...trail[0], cursor: following }]));
  start();
  const head = h(
    "div",
    { class: "message-head" },
    ...heads.map((text) => h("span", {}, text)),
    ...["Size", "Time"].map((text) => h("span", { class: "number" }, text)),
  );
  const top = h("header", {}, h("h2", {}, title), form);
  return h("section", { class: "card", "aria-label": title }, top, head, list, h("footer", {}, previous, next));
}

/** @type {(name: string, placeholder: string, value?: string) => HTMLInputElement} */
const field = (name, placeholder, value = "") => h("input", { name, placeholder, "aria-label": placeholder, value });

/**
 * @param {string} account
 * @param {string} stream
 * @param {string} title
 * @param {string} [filter]
 */
export const messageBrowser = (account, stream, title, filter) =>
  browser({
    title,
    heads: ["Sequence", "Subject", "Payload"],
    fields: [field("filter", "Subject, with * or >", filter), field("cursor", "Up to sequence")],
    load: (parameters) => get("messages", { ...parameters, account, stream }),
    row: (message) => entry(message, header(message, `${DEAD_LETTER}Subject`) ?? message.subject),
  });

/**
 * @param {string} account
 * @param {string} stream
 * @param {(key: string, subject: string) => void} showHistory
 */
export const keyBrowser = (account, stream, showHistory) =>
  browser({
    title: "Keys",
    heads: ["Revision", "Key", "Value"],
    fields: [field("filter", "Key, with * or >")],
    load: (parameters) => get("keys", { ...parameters, account, stream }),
    row(message) {
      const key = message.subject.split(".").slice(2).join(".");
      const button = h("button", {}, "History");
      button.addEventListener("click", () => showHistory(key, message.subject));
      return entry(message, key, button);
    },
  });
