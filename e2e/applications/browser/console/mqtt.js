// The least of an MQTT 3.1.1 client.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { DEADLINE_MS } from "./rig.js";

/** @param {string} value */
const text = (value) => [value.length >> 8, value.length & 255, ...Buffer.from(value)];

/** @type {(type: number, ...body: number[]) => Uint8Array} Of less than 16 KiB. */
const packet = (type, ...body) => Uint8Array.of(type, ...(body.length < 128 ? [body.length] : [(body.length & 127) | 128, body.length >> 7]), ...body);

/**
 * Connects a device with a persistent session and one QoS 1 subscription.
 * @param {number} port
 * @param {{id: string, filter: string, user: string, password: string}} options
 */
export async function device(port, { id, filter, user, password }) {
  const socket = net.connect(port, "127.0.0.1").on("error", () => {});
  /** @param {Uint8Array} request */
  const ask = async (request) => (socket.write(request), (await once(socket, "data", { signal: AbortSignal.timeout(DEADLINE_MS) }))[0]);
  const connack = await ask(packet(0x10, ...text("MQTT"), 4, 0xc0, 0, 0, ...text(id), ...text(user), ...text(password)));
  assert.equal(connack[3], 0);
  await ask(packet(0x82, 0, 1, ...text(filter), 1));
  return socket;
}
