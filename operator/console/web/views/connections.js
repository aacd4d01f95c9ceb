// An account's connections, open and recently closed, and one connection.

import { get } from "../api.js";
import { badge, card, facts, h, href, inline, label, notice, patch, section, tile } from "../dom.js";
import { age, ago, bytes, compact, count, counted, dateTime, rate, sum } from "../format.js";
import { Rates } from "../history.js";
import { plot } from "../plot.js";
import { table } from "../table.js";

/**
 * @import {Connection, Subscription} from "../api.js"
 * @import {Place, View} from "../dom.js"
 * @import {Column} from "../table.js"
 */

/** @param {Connection} row */
const key = (row) => `${row.server} ${row.id}`;

/** @param {Connection} row */
const title = (row) => row.mqttClient || row.name || `#${row.id}`;

/** @param {Connection} row */
const address = ({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`;

/**
 * The columns that say who is connected, and where.
 * @param {string} account
 * @returns {Column<Connection>[]}
 */
const identityColumns = (account) => [
  {
    title: "Connection",
    text: (row) => `${title(row)} ${row.protocol}`,
    cell: (row) => inline(label(title(row), href("connections", account, row.server, String(row.id))), row.protocol !== "nats" && badge("plain", row.protocol)),
  },
  { title: "User", text: (row) => row.user, cell: (row) => h("span", { class: "short" }, label(row.user || "–")) },
  { title: "Address", text: address, cell: (row) => h("span", { class: "mono muted" }, address(row)) },
  { title: "Server", text: (row) => row.server, cell: (row) => h("span", { class: "short" }, label(row.server)) },
];

/**
 * A table of open connections, with their rates.
 * @param {string} account
 * @param {string} heading
 * @param {string} empty
 */
export function connectionTable(account, heading, empty) {
  const [published, received] = [new Rates(), new Rates()];
  /** @type {Column<Connection>[]} */
  const columns = [
    ...identityColumns(account),
    { title: "Subscriptions", number: (row) => row.subscriptions, cell: (row) => count(row.subscriptions) },
    { title: "Publishes", number: (row) => published.latest(key(row)) ?? 0, cell: (row) => rate(published.latest(key(row))) },
    { title: "Receives", number: (row) => received.latest(key(row)) ?? 0, cell: (row) => rate(received.latest(key(row))) },
    { title: "Pending", number: (row) => row.pending, cell: (row) => bytes(row.pending) },
    { title: "Uptime", number: (row) => -Date.parse(row.started), cell: (row) => age(row.started) },
  ];
  const { element, update } = table({ title: heading, columns, empty });
  return {
    element,
    published,
    received,
    /** @type {(at: number, rows: Connection[]) => void} */
    update(at, rows) {
      published.sample(at, rows.map((row) => [key(row), row.published.msgs]));
      received.sample(at, rows.map((row) => [key(row), row.received.msgs]));
      update(rows);
    },
  };
}

/**
 * @param {Place} place
 * @returns {View}
 */
export function connections({ account }) {
  const tiles = h("div", { class: "tiles" });
  const open = connectionTable(account, "Open", "No connections.");
  const openPart = section([tiles, open.element], async () => {
    const { rows, at, total, servers, warnings } = await get("connections", { account });
    open.update(at, rows);
    patch(tiles, [
      tile("Connections", count(total), `${counted(servers, "server")} answered`),
      tile("Subscriptions", count(sum(rows, (row) => row.subscriptions)), null),
      tile("Publishes", rate(open.published.total.at(-1)?.value), `receives ${rate(open.received.total.at(-1)?.value)}`),
      tile("Pending", bytes(sum(rows, (row) => row.pending)), "not yet written to clients"),
    ]);
    return warnings;
  });
  /** @type {Column<Connection>[]} */
  const columns = [
    ...identityColumns(account),
    { title: "Reason", text: (row) => row.reason ?? "", cell: (row) => label(row.reason ?? "–") },
    { title: "Closed", number: (row) => Date.parse(row.stopped ?? row.started), cell: (row) => ago(row.stopped) },
  ];
  const closed = table({ title: "Recently closed", columns, sortBy: "Closed", empty: "No connection has closed recently." });
  const closedPart = section([closed.element], async () => {
    const { rows, warnings } = await get("closed-connections", { account });
    closed.update(rows);
    return warnings;
  });
  return { title: "Connections", lead: "Clients and leafnodes of this account.", parts: [openPart, closedPart] };
}

/** @type {Column<Subscription>[]} */
const SUBSCRIPTION_COLUMNS = [
  { title: "Subject", text: (row) => row.subject, cell: (row) => h("span", { class: "mono prose" }, row.subject) },
  { title: "Queue group", text: (row) => row.queue, cell: (row) => label(row.queue || "–") },
  { title: "Messages", number: (row) => row.messages, cell: (row) => count(row.messages) },
];

/**
 * @param {Place} place
 * @returns {View}
 */
export function connection({ account, name: server, item: id }) {
  const [published, received] = [new Rates(), new Rates()];
  const [notices, tiles, details] = [h("div", { class: "stack notices" }), h("div", { class: "tiles" }), h("div")];
  const rates = plot("Messages per second", compact);
  const subscriptions = table({ title: "Subscriptions", columns: SUBSCRIPTION_COLUMNS, empty: "No subscriptions." });
  const content = [notices, tiles, h("div", { class: "columns" }, card("Client", details), rates.element), subscriptions.element];
  const part = section(content, async () => {
    const found = await get("connection", { account, server, id });
    const row = found.connection;
    published.sample(Date.now(), [[id, row.published.msgs]]);
    received.sample(Date.now(), [[id, row.received.msgs]]);
    patch(notices, row.stopped ? [notice("warn", "Closed", `${dateTime(row.stopped)}: ${row.reason}`)] : []);
    patch(tiles, [
      tile("Published", count(row.published.msgs), bytes(row.published.bytes)),
      tile("Received", count(row.received.msgs), bytes(row.received.bytes)),
      tile("Pending", bytes(row.pending), "not yet written to it"),
      tile("Subscriptions", count(row.subscriptions), null),
    ]);
    const shown = facts({
      Name: row.name,
      "Client id": row.mqttClient,
      User: row.user,
      Address: address(row),
      Protocol: `${row.protocol}, ${row.tls ? `TLS ${row.tls}` : "no TLS"}`,
      Library: row.library,
      "Round trip": row.rtt,
      Connected: dateTime(row.started),
      "Last active": ago(row.lastActive),
    });
    patch(details, [shown]);
    rates.update({ Published: published.total, Received: received.total });
    subscriptions.update(found.subscriptions);
    const listed = found.subscriptions.length;
    return listed < row.subscriptions ? [`Showing ${count(listed)} of ${count(row.subscriptions)} subscriptions.`] : [];
  });
  return { title: `Connection ${id}`, lead: `On server ${server}.`, parts: [part] };
}
