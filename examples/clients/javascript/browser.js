import { wsconnect } from "@nats-io/nats-core";

/** @param {string} url @param {string} user @param {string} pass @param {string} book */
export async function quote(url, user, pass, book) {
  const nc = await wsconnect({ servers: url, user, pass });
  try {
    const reply = await nc.request("prices.quote", book, { timeout: 5000 });
    const refusal = reply.headers?.get("Nats-Service-Error");
    if (refusal) throw new Error(refusal);
    return reply.string();
  } finally {
    await nc.close();
  }
}
