/** @import { KV } from "@nats-io/kv" */
import { JetStreamApiCodes, JetStreamApiError } from "@nats-io/jetstream";

/** @param {KV} stock @param {string} book @param {number} copies */
export async function restock(stock, book, copies) {
  /** @type {number[]} */
  const conflicts = [JetStreamApiCodes.StreamWrongLastSequence, JetStreamApiCodes.StreamWrongLastSequenceUnknown];
  for (let attempt = 0; attempt < 20; attempt++) {
    const entry = await stock.get(book);
    try {
      if (entry?.operation !== "PUT") return await stock.create(book, `${copies}`);
      return await stock.update(book, `${Number(entry.string()) + copies}`, entry.revision);
    } catch (error) {
      if (!(error instanceof JetStreamApiError && conflicts.includes(error.code))) throw error;
    }
  }
  throw new Error(`too many concurrent updates of ${book}`);
}

/** @param {KV} stock */
export async function watch(stock) {
  for await (const entry of await stock.watch({ ignoreDeletes: true })) {
    console.log(entry.key, entry.string());
  }
}
