// An account's MQTT sessions, and the devices that are connected.

import { get } from "../api.js";
import { badge, h, inline, label, patch, section, tile } from "../dom.js";
import { age, bytes, count, roughly } from "../format.js";
import { table } from "../table.js";
import { connectionTable } from "./connections.js";

/**
 * @import {MqttSession} from "../api.js"
 * @import {Place, View} from "../dom.js"
 * @import {Column} from "../table.js"
 */

/** @param {MqttSession} row */
function filters({ subscriptions, num_subscriptions: total }) {
  const listed = subscriptions.map(({ filter, qos }) => `${filter} (QoS ${qos})`);
  return [...listed, ...(total > listed.length ? [`${count(total - listed.length)} more`] : [])].join(", ");
}

/** @param {MqttSession} row */
function expiry({ connected, expires }) {
  if (connected) return "–";
  return expires ? `in ${roughly((Date.parse(expires) - Date.now()) / 1000)}` : "never";
}

/** @type {Column<MqttSession>[]} */
const COLUMNS = [
  { title: "Client id", text: (row) => row.client_id, cell: (row) => inline(h("strong", {}, label(row.client_id)), row.has_will && badge("plain", "will")) },
  {
    title: "State",
    isLeft: true,
    number: (row) => (row.disconnected ? Date.now() - Date.parse(row.disconnected) : -1),
    cell: (row) => (row.disconnected ? inline(badge("warn", "offline"), `for ${age(row.disconnected)}`) : badge("good", "connected")),
  },
  { title: "Subscriptions", cell: (row) => h("span", { class: "mono muted prose" }, filters(row) || "–") },
  { title: "Queued", number: (row) => row.queued, cell: (row) => count(row.queued) },
  { title: "In flight", number: (row) => row.in_flight, cell: (row) => count(row.in_flight) },
  { title: "Size", number: (row) => row.bytes, cell: (row) => bytes(row.bytes) },
  { title: "Expires", cell: expiry },
];

/**
 * @param {Place} place
 * @returns {View}
 */
export function mqtt({ account }) {
  const tiles = h("div", { class: "tiles" });
  const sessions = table({ title: "Sessions", columns: COLUMNS, sortBy: "Queued", empty: "No sessions.", isFilteredByServer: true });
  const sessionPart = section([tiles, sessions.element], async () => {
    const found = await get("mqtt-sessions", { account, text: sessions.filter() });
    sessions.update(found?.sessions ?? []);
    sessions.element.hidden = !found;
    if (!found) {
      patch(tiles, [h("p", { class: "muted" }, "This account has no Weir session store: no device has connected yet, or the servers are nats-server.")]);
      return [];
    }
    const { state, total, sessions: rows } = found;
    patch(tiles, [
      tile("Sessions", count(state.sessions), `${count(state.connected)} connected`),
      tile("Subscriptions", count(state.subscriptions), null),
      tile("Queued", count(state.queued), state.dropped > 0 ? badge("warn", `${count(state.dropped)} dropped`) : "with those in flight"),
      tile("Retained", count(state.retained), "messages"),
      tile("Memory", bytes(state.bytes), null),
    ]);
    return rows.length < total ? [`Showing the ${count(rows.length)} of ${count(total)} sessions with the longest queues. The filter searches all client ids.`] : [];
  });
  const devices = connectionTable(account, "Connected devices", "No device is connected.");
  const devicePart = section([devices.element], async () => {
    const { rows, at, warnings } = await get("connections", { account });
    devices.update(at, rows.filter((row) => row.protocol.startsWith("mqtt")));
    return warnings;
  });
  return { title: "MQTT sessions", lead: "A persistent session queues messages while its device is offline.", parts: [sessionPart, devicePart] };
}
