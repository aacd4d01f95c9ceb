// `weir console` on one broker: awkward names and payloads, restricted users and many streams.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { connect, headers } from "@nats-io/transport-node";
import { DEADLINE_MS, Rig, click, freePort, screenshot, shows, until } from "./rig.js";

const STREAMS = 2000;
const CREATORS = 32;
/** A stream name has no dots, slashes, spaces or closing brackets. */
const NAME = `<img&"'#?%=ü`;
const MARKUP = '<img src=x onerror="alert(1)"><script>alert(1)</script>';

let rig, page, client, port;

/** @type {(call: string, body: object) => Promise<void>} */
async function api(call, body) {
  const reply = await client.request(`$JS.API.${call}`, JSON.stringify(body), { timeout: DEADLINE_MS });
  assert.equal(reply.json().error, undefined);
}

/** @param {string} user */
async function open(user) {
  const address = await rig.start(process.env.WEIR, ["console", "-s", `nats://${user}:secret@127.0.0.1:${port}`]).address();
  await page.goto(address);
  return address;
}

before(async () => {
  rig = await Rig.create();
  port = await freePort();
  const users = [
    "{user: app, password: secret}",
    '{user: lister, password: secret, permissions: {publish: ["$JS.API.STREAM.LIST", "$JS.API.STREAM.INFO.*"]}}',
  ];
  const config = `listen: "127.0.0.1:${port}"
    jetstream { store_dir: "${rig.dir}/store", max_mem: 1GB }
    accounts { APP: { jetstream: enabled, users: [${users}] } }`;
  await writeFile(join(rig.dir, "broker.conf"), config);
  rig.start(process.env.WEIR_SERVER, ["-c", join(rig.dir, "broker.conf")]);
  client = await until("a login", () => connect({ servers: `127.0.0.1:${port}`, user: "app", pass: "secret" }));
  rig.defer(() => client.close());
  await until("JetStream", () => api("INFO", {}).then(() => true));
  await api(`STREAM.CREATE.${NAME}`, { name: NAME, subjects: ["odd.>"], storage: "memory", description: MARKUP });
  await api(`CONSUMER.CREATE.${NAME}.${NAME}`, { stream_name: NAME, config: { durable_name: NAME, ack_policy: "explicit" } });
  page = await rig.page();
});

after(() => rig.close());

test("names, headers and payloads are text", async () => {
  const head = headers();
  head.set("Note", MARKUP);
  const options = { timeout: DEADLINE_MS };
  await client.request("odd.<b>bold</b>", MARKUP, { ...options, headers: head });
  await client.request("odd.binary", Uint8Array.of(0, 0xff, 0xfe, 0x41), options);
  await client.request("odd.huge", `x${"ü".repeat(500_000)}`, options);
  await client.request("odd.json", '{"id":12345678901234567890,"list":[],"text":"a, \\"b\\": {"}', options);
  await client.request("odd.bidi", "invoice\u202efdp.exe", options);
  await client.request("odd.empty", "", options);
  await open("app");
  await click(page, "nav a", "Streams");
  await click(page, "td a", NAME);
  for (const subject of ["<b>", "binary", "huge", "json", "empty"]) await click(page, "summary", `odd.${subject}`);
  await click(page, "summary", "Configuration");
  await shows(page, "odd.<b>bold</b>", MARKUP, /000000 {2}00 ff fe 41 +\.\.\.A/, "xüü", "first 48.0 KiB of 977 KiB", "No payload.");
  await shows(page, '{\n  "id": 12345678901234567890,\n  "list": [],\n  "text": "a, \\"b\\": {"\n}', "invoice\\u202efdp.exe");
  assert.equal(await page.$eval("h1", (title) => title.textContent), NAME);
  assert.deepEqual(await page.$$("main :is(img, script, b)"), []);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), true);
  await screenshot(page, "payloads");
});

test("messages are filtered, and a bad filter is explained", async () => {
  await page.type("[name=filter]", "*.json\n");
  await until("one message", async () => (await page.$$(".message")).length === 1);
  await page.type("[name=filter]", "..\n");
  await shows(page, "invalid filter");
});

test("a denied view says so, and the rest works", async () => {
  await open("lister");
  await shows(page, NAME, "Consumers are not shown");
  await click(page, "nav a", "Servers");
  await shows(page, "Not permitted", "$SYS.REQ.SERVER.PING.STATSZ");
  await click(page, "nav a", "Streams");
  await click(page, "td a", NAME);
  await shows(page, "Not permitted", `may not publish to $JS.API.STREAM.MSG.GET.${NAME}`, "memory storage");
  await screenshot(page, "denied");
});

test("without the token there is no data", async () => {
  await page.evaluate(() => localStorage.clear());
  await page.reload();
  assert.doesNotMatch(await shows(page, "Token required"), /img/);
});

test(`${STREAMS} streams are paged, filtered and sorted`, async () => {
  let created = 1;
  const creator = async () => {
    while (created < STREAMS) {
      const name = `S${created}`;
      await api(`STREAM.CREATE.${name}`, { name, subjects: [`s.${created++}`], storage: "memory" });
      await api(`CONSUMER.CREATE.${name}.worker`, { stream_name: name, config: { durable_name: "worker", ack_policy: "explicit" } });
    }
  };
  await Promise.all(Array.from({ length: CREATORS }, creator));
  for (let count = 0; count < 10; count++) await client.request("s.1777", "work", { timeout: DEADLINE_MS });
  await open("app");
  await click(page, "nav a", "Streams");
  await shows(page, "1–50 of 2,000");
  assert.equal((await page.$$("tbody tr")).length, 50);
  await click(page, "button", "Next");
  await shows(page, "51–100 of 2,000", "S99");
  await click(page, "th button", "Messages");
  await shows(page, /Replicas\s+S1777/);
  await screenshot(page, "streams");
  await page.type("[type=search]", "s.1999");
  await until("one row", async () => (await page.$$("tbody tr")).length === 1);
  await client.request("s.1999", "work", { timeout: DEADLINE_MS });
  await shows(page, /s\.1999\s+1\s/);
  assert.equal(await page.evaluate(() => document.activeElement.value), "s.1999", "a refresh keeps the filter and its focus");
  await click(page, "nav a", "Consumers");
  await shows(page, "1–50 of 2,000", /Replicas\s+worker\s+S1777/);
  assert.deepEqual(rig.problems, []);
});
