// Workers that fail at random, on nats.js. README.md describes the arguments and the journal.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

const BATCH = 3;
const TIMEOUT_MS = 1000;
const DELAY_MS = 200;

const [urls, count, seed, reactionList] = process.argv.slice(2);
const reactions = reactionList.split(",");

function record(...words) {
  writeSync(1, `${words.join(" ")}\n`);
}

/** Draws reactions with a Lehmer generator, because Math.random takes no seed. */
function chooser(worker) {
  const modulus = 2 ** 31 - 1;
  let state = 1 + ((Number(seed) + worker * 1_000_003) % (modulus - 1));
  return () => {
    state = (state * 48271) % modulus;
    return reactions[state % reactions.length];
  };
}

/** Works on one connection, until the worker decides to disconnect. */
async function session(worker, choose) {
  const connection = await connect({ servers: urls.split(","), maxReconnectAttempts: -1, reconnectTimeWait: DELAY_MS });
  try {
    const consumer = await jetstream(connection, { timeout: TIMEOUT_MS }).consumers.get("ORDERS", "workers");
    for (;;) {
      record("pull", worker);
      for await (const message of await consumer.fetch({ max_messages: BATCH, expires: TIMEOUT_MS })) {
        const reaction = choose();
        record(reaction, worker, message.string());
        if (reaction === "ack") message.ack();
        if (reaction === "nak") message.nak();
        if (reaction === "delay") message.nak(DELAY_MS);
        if (reaction === "disconnect") return;
      }
    }
  } finally {
    await connection.close();
  }
}

async function work(worker) {
  const choose = chooser(worker);
  for (;;) {
    try {
      await session(worker, choose);
    } catch (error) {
      record("error", worker, error);
      await sleep(DELAY_MS);
    }
  }
}

await Promise.all(Array.from({ length: Number(count) }, (_, worker) => work(worker)));
