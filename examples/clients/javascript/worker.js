/** @import { JetStreamClient, JsMsg } from "@nats-io/jetstream" */

/** @param {JetStreamClient} js @param {(id: number) => Promise<void>} pack @param {Promise<unknown>} stop */
export async function work(js, pack, stop) {
  const consumer = await js.consumers.get("ORDERS", "packing");
  const messages = await consumer.consume({ max_messages: 10 });
  stop.then(() => messages.close());
  for await (const message of messages) {
    const id = orderId(message);
    if (!Number.isInteger(id)) {
      message.term("not an order");
      continue;
    }
    try {
      await pack(id);
      message.ack();
    } catch (error) {
      console.warn(`postponing ${id}: ${error}`);
      message.nak(2000);
    }
  }
}

/** @param {JsMsg} message @returns {number} */
function orderId(message) {
  try {
    return JSON.parse(message.string()).id;
  } catch {
    return NaN;
  }
}
