// All KV buckets, and the keys of one.

import { get } from "../api.js";
import { button, card, h, href, inline, label, patch, section, tile } from "../dom.js";
import { ago, bytes, count } from "../format.js";
import { field, pager } from "../pager.js";
import { table } from "../table.js";
import { entry, heads } from "./message.js";
import { findingNotices, worstBadge } from "./findings.js";
import { REPLICA_COLUMNS } from "./replicas.js";
import { loadStreams } from "./streams.js";

/**
 * @import {Message, Stream} from "../api.js"
 * @import {Place, View} from "../dom.js"
 * @import {Column} from "../table.js"
 */

/** Of the name of a bucket's stream. */
const PREFIX = "KV_";

/** @param {Stream} row */
const bucketName = (row) => row.name.slice(PREFIX.length);

/** @param {Message} message */
export const keyOf = (message) => message.subject.split(".").slice(2).join(".");

/**
 * @param {Place} place
 * @returns {View}
 */
export function buckets({ account }) {
  /** @type {Column<Stream>[]} */
  const columns = [
    { title: "Bucket", text: bucketName, cell: (row) => inline(label(bucketName(row), href("buckets", account, bucketName(row))), worstBadge(row)) },
    { title: "Keys", number: (row) => row.subjectCount, cell: (row) => count(row.subjectCount) },
    { title: "Revisions", number: (row) => row.messages, cell: (row) => count(row.messages) },
    { title: "Size", number: (row) => row.bytes, cell: (row) => bytes(row.bytes) },
    { title: "Last write", number: (row) => Date.parse(row.lastTime), cell: (row) => ago(row.lastTime) },
    ...REPLICA_COLUMNS,
  ];
  const list = table({ title: "Buckets", columns, empty: "This account has no KV buckets." });
  const part = section([list.element], async () => {
    const found = await loadStreams(account);
    list.update(found.rows.filter((row) => row.name.startsWith(PREFIX)));
    return found.warnings;
  });
  return { title: "KV buckets", lead: "A deleted key counts until its marker is removed.", parts: [part] };
}

/**
 * @param {Place} place
 * @returns {View}
 */
export function bucket({ account, name, left }) {
  const stream = PREFIX + name;
  const tiles = h("div", { class: "tiles" });
  const notices = h("div", { class: "stack notices" });
  const summary = section([notices, tiles], async () => {
    const { stream: row } = await get("stream", { account, stream });
    patch(notices, findingNotices(row));
    patch(tiles, [
      tile("Keys", count(row.subjectCount), `last write: ${ago(row.lastTime)}`),
      tile("Revisions", count(row.messages), row.history > 0 && `up to ${row.history} for each key`),
      tile("Size", bytes(row.bytes), label(stream, href("streams", account, stream))),
    ]);
    return [];
  });
  const history = h("div");
  /** @type {(key: string, filter: string) => void} */
  const showHistory = (key, filter) => {
    const revisions = pager({
      head: heads("Revision", "Key", "Value"),
      load: (parameters, signal) => get("messages", { ...parameters, account, stream, filter }, signal),
      row: (message) => entry(message, key),
      empty: "This key has no revisions.",
      left,
    });
    history.replaceChildren(card(`History of ${key}`, revisions));
    history.scrollIntoView();
  };
  const keys = pager({
    head: heads("Revision", "Key", "Value"),
    fields: [field("filter", "Key", { placeholder: "With * or >" })],
    load: (parameters, signal) => get("keys", { ...parameters, account, stream }, signal),
    row(message) {
      const key = keyOf(message);
      return entry(message, key, button("History", () => showHistory(key, message.subject)));
    },
    empty: "No keys found.",
    left,
  });
  return { title: name, parts: [summary, { element: card("Keys", keys) }, { element: history }] };
}
