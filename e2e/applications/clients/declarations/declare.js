// Declares streams, consumers, buckets and object stores with the JavaScript client. declarations_rig.py describes the input and output.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { AckPolicy, jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect, credsAuthenticator } from "@nats-io/transport-node";

const MINUTE_MS = 60_000;

const nc = await connect({ servers: process.env.NATS_URL, authenticator: credsAuthenticator(readFileSync(process.env.NATS_CREDS)) });
const js = jetstream(nc, { timeout: MINUTE_MS });
const { streams, consumers } = await js.jetstreamManager();

const stream = (metadata) => ({ name: "EVENTS", subjects: ["events.>"], metadata });
const consumer = (metadata) => ({ durable_name: "worker", ack_policy: AckPolicy.Explicit, metadata });
const edited = ({ config }, metadata) => ({ ...config, metadata: { ...config.metadata, ...metadata } });

// This client has no update of buckets and object stores, so applications update their streams.
const calls = {
  "stream create": (metadata) => streams.add(stream(metadata)),
  "stream update": (metadata) => streams.update("EVENTS", stream(metadata)),
  "stream get-then-update": async (metadata) => streams.update("EVENTS", edited(await streams.info("EVENTS"), metadata)),
  "consumer create": (metadata) => consumers.add("JOBS", consumer(metadata)),
  "consumer update": (metadata) => consumers.update("JOBS", "worker", { metadata }),
  "consumer create-or-update": (metadata) => consumers.addOrUpdate("JOBS", consumer(metadata)),
  "consumer get-then-update": async (metadata) => consumers.update("JOBS", "worker", edited(await consumers.info("JOBS", "worker"), metadata)),
  "bucket create": (metadata) => new Kvm(js).create("flags", { metadata }),
  "bucket update": (metadata) => streams.update("KV_flags", { metadata }),
  "locks create": (metadata) => new Kvm(js).create("locks", { markerTTL: MINUTE_MS, metadata }),
  "locks update": (metadata) => streams.update("KV_locks", { metadata }),
  "store create": (metadata) => new Objm(js).create("files", { metadata }),
  "store update": (metadata) => streams.update("OBJ_files", { metadata }),
};

console.log(JSON.stringify(Object.keys(calls)));
for await (const line of createInterface({ input: process.stdin })) {
  const { call, metadata } = JSON.parse(line);
  const error = await calls[call](metadata ?? undefined).then(() => "", String);
  console.log(JSON.stringify(error));
}
await nc.close();
