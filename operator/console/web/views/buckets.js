// All KV buckets, and the keys of one.

import { get } from "../api.js";
import { h, href, label, patch, section, tile } from "../dom.js";
import { ago, bytes, count } from "../format.js";
import { table } from "../table.js";
import { keyBrowser, messageBrowser } from "./messages.js";
import { REPLICA_COLUMNS } from "./replicas.js";
import { loadStreams } from "./streams.js";

/**
 * @import {Stream} from "../api.js"
 * @import {Place, View} from "../dom.js"
 * @import {Column} from "../table.js"
 */

/** Of the name of a bucket's stream. */
const PREFIX = "KV_";

/** @param {Stream} row */
const bucketName = (row) => row.name.slice(PREFIX.length);

/**
 * @param {Place} place
 * @returns {View}
 */
export function buckets({ account }) {
  /** @type {Column<Stream>[]} */
  const columns = [
    { title: "Bucket", text: bucketName, cell: (row) => label(bucketName(row), href("buckets", account, bucketName(row))) },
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
export function bucket({ account, name }) {
  const stream = PREFIX + name;
  const tiles = h("div", { class: "tiles" });
  const summary = section([tiles], async () => {
    const { stream: row } = await get("stream", { account, stream });
    patch(tiles, [
      tile("Keys", count(row.subjectCount), `last write: ${ago(row.lastTime)}`),
      tile("Revisions", count(row.messages), row.history > 0 && `up to ${row.history} for each key`),
      tile("Size", bytes(row.bytes), label(stream, href("streams", account, stream))),
    ]);
    return [];
  });
  const history = h("div");
  const keys = keyBrowser(account, stream, (key, subject) => {
    history.replaceChildren(messageBrowser(account, stream, `History of ${key}`, subject));
    history.scrollIntoView();
  });
  return { title: name, parts: [summary, { element: keys }, { element: history }] };
}
