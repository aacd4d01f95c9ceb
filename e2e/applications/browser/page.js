// What a page does with brokers. Every step is told to the server of the page, and whether it worked.

import { headers, wsconnect } from "@nats-io/nats-core";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";

const servers = await (await fetch("/servers")).json();

// The client does not say what was agreed with the server; its socket does.
let socket;
globalThis.WebSocket = class extends WebSocket {
  constructor(...options) {
    super(...options);
    socket = this;
  }
};

const connect = (url, options = {}) => wsconnect({ servers: url, reconnect: false, timeout: 5000, ...options });

const equal = (found, expected) => {
  if (found !== expected) throw new Error(`expected ${expected}, found ${found}`);
};

const refused = async (url) => {
  const connection = await connect(url).catch(() => undefined);
  await connection?.close();
  equal(connection, undefined);
};

/** The next message of a subscription, or of whatever else gives messages. */
const next = async (messages) => {
  for await (const message of messages) return message;
  throw new Error("no message came");
};

const steps = {
  "connects without compression": async () => {
    const connection = await connect(servers.plain);
    equal(socket.extensions, "");
    await connection.flush();
    await connection.close();
  },
  "connects with compression": async () => {
    const connection = await connect(servers.compressed);
    equal(socket.extensions.split(";")[0], "permessage-deflate");
    await connection.flush();
    await connection.close();
  },
};

const withConnection = (url, use) => async () => {
  const connection = await connect(url);
  await use(connection);
  await connection.drain();
};

// Long enough to be compressed, and for several frames.
const long = "weir ".repeat(20_000);

for (const [name, url] of [["plain", servers.plain], ["compressed", servers.compressed]]) {
  steps[`publishes and subscribes (${name})`] = withConnection(url, async (connection) => {
    for (const text of ["short", long]) {
      const subscription = connection.subscribe("greetings.*", { max: 1 });
      connection.publish("greetings.page", text);
      const message = await next(subscription);
      equal(message.subject, "greetings.page");
      equal(message.string(), text);
    }
  });
  steps[`requests and answers (${name})`] = withConnection(url, async (connection) => {
    connection.subscribe("echo", { callback: (_, message) => message.respond(message.data) });
    equal((await connection.request("echo", long)).string(), long);
    const answer = connection.request("nobody").then(() => "answered", (error) => error.isNoResponders());
    equal(await answer, true);
  });
  steps[`sends headers (${name})`] = withConnection(url, async (connection) => {
    const subscription = connection.subscribe("with.headers", { max: 1 });
    const sent = headers();
    sent.append("Colour", "green");
    sent.append("Colour", "blue");
    connection.publish("with.headers", "x", { headers: sent });
    equal((await next(subscription)).headers.values("Colour").join(), "green,blue");
  });
  steps[`uses streams and consumers (${name})`] = withConnection(url, async (connection) => {
    const manager = await jetstreamManager(connection);
    await manager.streams.add({ name: "ORDERS", subjects: ["orders.>"] });
    await manager.consumers.add("ORDERS", { durable_name: "shipping", ack_policy: AckPolicy.Explicit });
    const stream = jetstream(connection);
    equal((await stream.publish("orders.1", long)).seq, 1);
    equal((await stream.publish("orders.2", "second", { msgID: "2" })).seq, 2);
    equal((await stream.publish("orders.2", "second", { msgID: "2" })).duplicate, true);
    const consumer = await stream.consumers.get("ORDERS", "shipping");
    for (const text of [long, "second"]) {
      const message = await consumer.next({ expires: 5000 });
      equal(message.string(), text);
      equal(await message.ackAck(), true);
    }
    equal((await consumer.info()).num_ack_pending, 0);
    equal(await manager.streams.delete("ORDERS"), true);
  });
  steps[`uses a key-value bucket (${name})`] = withConnection(url, async (connection) => {
    const bucket = await new Kvm(connection).create("settings", { history: 3 });
    const watch = await bucket.watch({ key: "theme" });
    await bucket.put("theme", "dark");
    equal((await next(watch)).string(), "dark");
    const revision = (await bucket.get("theme")).revision;
    equal(await bucket.update("theme", long, revision), revision + 1);
    equal((await bucket.get("theme")).string(), long);
    equal(await bucket.update("theme", "late", revision).then(() => "stored", () => "refused"), "refused");
    await bucket.delete("theme");
    equal((await bucket.get("theme")).operation, "DEL");
    equal(await bucket.destroy(), true);
  });
}

steps["logs in with cookies"] = async () => {
  await refused(servers.cookies);
  document.cookie = "who=page; SameSite=Strict";
  document.cookie = "secret=s3cret; SameSite=Strict";
  const connection = await connect(servers.cookies);
  await connection.flush();
  await connection.close();
};
steps["connects from an allowed origin, and from no other"] = async () => {
  await (await connect(servers.allowed)).close();
  await refused(servers.elsewhere);
};
steps["connects to its own origin, and to no other"] = async () => {
  await (await connect(`ws://${location.host}`)).close();
  await refused(servers.same);
};

const tell = (what) => fetch("/told", { method: "POST", body: JSON.stringify(what) });

for (const [step, show] of Object.entries(steps)) {
  const error = await show().then(() => undefined, (error) => `${error.stack ?? error}`);
  await tell({ step, error });
}
await tell({ done: true });
