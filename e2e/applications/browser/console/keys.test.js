// A consumer with order by key, from a blocked key to its release by the command that the console shows.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { jetstream } from "@nats-io/jetstream";
import { DEADLINE_MS, Rig, click, lists, screenshot, shows, until } from "./rig.js";

let rig, page, broker;

before(async () => {
  rig = await Rig.create();
  broker = await rig.broker(`jetstream { store_dir: "${rig.dir}/store", max_mem: 1GB, max_file: 1GB }
    accounts { APP: { jetstream: enabled, users: [{user: app, password: secret}] } }`);
  await until("JetStream", () => broker.api("INFO"));
  page = await rig.page();
});

after(() => rig.close());

test("a blocked key is flagged and listed, until its command releases it", async () => {
  const js = jetstream(broker.client, { timeout: DEADLINE_MS });
  const metadata = { "weir.dev/order-by": "2,3", "weir.dev/fair-by": "2" };
  const config = { durable_name: "billing", ack_policy: "explicit", ack_wait: 3600e9, max_deliver: 2, metadata };
  await broker.api("STREAM.CREATE.ORDERS", { name: "ORDERS", subjects: ["orders.>"] });
  await broker.api("CONSUMER.CREATE.ORDERS.billing", { stream_name: "ORDERS", config });
  const worker = await js.consumers.get("ORDERS", "billing");
  await js.publish("orders.eu.42.placed");
  for (let delivery = 0; delivery < config.max_deliver; delivery++) (await worker.next()).nak();
  for (const subject of ["orders.eu.42.paid", "orders.us.7.placed"]) await js.publish(subject);
  assert.equal((await worker.next()).subject, "orders.us.7.placed");

  await page.goto(await broker.serve("app"));
  await shows(page, /ORDERS › billing\s+1 blocked key\s/);
  await click(page, "nav a", "Consumers");
  await shows(page, "A backlog is", /billing\s+1 blocked key\s/);
  await click(page, "td a", "billing");
  await shows(
    page,
    /Active keys\s+1\s[^]*Blocked keys\s+1\s/,
    /eu\.42\s+\d+ \w+\s+1\s+2\s+orders.eu.42.placed/,
    /Order by\s+subject tokens 2, 3\s+At max deliveries\s+block the key\s+Fair by\s+subject token 2/,
  );
  await lists(page, [1, 3]);
  await screenshot(page, "keys");

  const command = await page.$eval("td code", (code) => code.textContent);
  const login = `--server nats://app:secret@127.0.0.1:${broker.port} --no-context`;
  await promisify(execFile)("bash", ["-c", `weir() { "$WEIR" "$1" ${login} "\${@:2}"; }; ${command}`]);
  assert.equal((await worker.next()).subject, "orders.eu.42.paid");
  assert.doesNotMatch(await shows(page, /Active keys\s+2\s[^]*Blocked keys\s+0\s/), /weir release/);
  assert.deepEqual(rig.problems, []);
});
