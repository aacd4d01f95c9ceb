/** @import { JetStreamClient } from "@nats-io/jetstream" */
import { setTimeout as sleep } from "node:timers/promises";
import { JetStreamApiError } from "@nats-io/jetstream";

/** @param {JetStreamClient} js @param {string} id @param {string} order */
export async function publish(js, id, order) {
  const deadline = performance.now() + 60_000; // within the stream's duplicate window
  for (let pause = 100; ; pause = Math.min(2 * pause, 2000)) {
    try {
      return await js.publish("orders.placed", order, { msgID: id, timeout: 2000 });
    } catch (error) {
      const final = error instanceof JetStreamApiError && ![429, 503].includes(error.status);
      if (final || performance.now() > deadline) throw error;
      console.warn(`retrying ${id}: ${error}`);
    }
    await sleep(pause);
  }
}
