// Runs the jobs of test_grants.py with the JavaScript client. grants_rig.py describes the input and output.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import * as nats from "@nats-io/transport-node";

const NEW_VALUE = "new";

const text = (message) => message.string().trim();

async function run(nc, job, ...args) {
  const js = jetstream(nc);
  switch (job) {
    case "subscribe":
      nc.subscribe(args[0], { callback: () => {} });
      return [];
    case "send":
      nc.publish(args[0], args[2], { reply: args[1] });
      return [];
    case "request":
      return request(nc, ...args);
    // Every publish of this client is asynchronous.
    case "publish":
    case "publish-async":
      return [(await js.publish(args[0], NEW_VALUE)).stream];
    case "pull":
      return pull(await js.consumers.get(args[0], args[1]), args[2]);
    case "push":
      return consume(await js.consumers.getPushConsumer(args[0], args[1]));
    case "kv":
      return useBucket(await new Kvm(nc).open(args[0]), ...args.slice(1));
  }
  throw new Error(`unknown job ${job}`);
}

async function request(nc, subject, payload, header, value) {
  const options = { timeout: 5000 };
  if (header) {
    options.headers = nats.headers();
    options.headers.set(header, value);
  }
  const reply = await nc.request(subject, payload, options);
  if (reply.headers?.hasError) {
    throw new Error(reply.headers.status);
  }
  return [text(reply)];
}

async function pull(consumer, action) {
  const seen = [];
  switch (action) {
    case "info":
      return [(await consumer.info()).name];
    case "fetch":
      for await (const message of await consumer.fetch({ max_messages: 2 })) {
        seen.push(text(message));
        await message.ackAck();
      }
      return seen;
    case "consume":
      return consume(consumer);
    case "nak":
      for (const settle of ["nak", "term"]) {
        const message = await consumer.next();
        seen.push(text(message));
        message.working();
        message[settle]();
      }
      return seen;
  }
  throw new Error(`unknown action ${action}`);
}

async function consume(consumer) {
  const seen = [];
  for await (const message of await consumer.consume()) {
    seen.push(text(message));
    message.ack();
    if (text(message) === "last") break;
  }
  return seen;
}

async function useBucket(bucket, action, key, revision) {
  switch (action) {
    case "open":
      return [(await bucket.status()).bucket];
    case "get":
      return [text(await bucket.get(key))];
    case "put":
    case "create":
      await bucket[action](key, NEW_VALUE);
      return [];
    case "update":
      await bucket.update(key, NEW_VALUE, Number(revision));
      return [];
    case "delete":
    case "purge":
      await bucket[action](key);
      return [];
    case "watch":
      return watch(bucket, key);
    case "history":
      return Array.fromAsync(await bucket.history({ key }), text);
    case "keys":
      return Array.fromAsync(await bucket.keys(key));
  }
  throw new Error(`unknown action ${action}`);
}

async function watch(bucket, key) {
  const seen = [];
  for await (const entry of await bucket.watch({ key })) {
    if (entry.operation !== "PUT") continue;
    seen.push(text(entry));
    if (seen.length === 1) console.log("watching");
    if (text(entry) === "last") break;
  }
  return seen;
}

async function firstViolation(nc) {
  for await (const status of nc.status()) {
    if (status.error instanceof nats.PermissionViolationError) return status.error.message;
  }
  return "";
}

async function attempt({ url, creds, prefix, job }) {
  const nc = await nats.connect({
    servers: url,
    authenticator: nats.credsAuthenticator(readFileSync(creds)),
    ...(prefix && { inboxPrefix: prefix }),
  });
  const violation = firstViolation(nc);
  const finished = run(nc, ...job).then(
    (result) => ({ result }),
    (error) => ({ error: String(error) }),
  );
  const report = await Promise.race([finished, violation.then(() => ({}))]);
  await nc.flush();
  await nc.close();
  return { result: [], error: "", ...report, violation: await violation };
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await attempt(JSON.parse(line))));
}
