// check-search.mjs SITE: runs the built site's own search worker, and checks the first result of each query.

import { readdirSync, readFileSync } from "node:fs";
import process from "node:process";
import { runInThisContext } from "node:vm";

const FIRST_RESULTS = {
  "disk full": "on-call/troubleshooting/#weirdiskfull",
  "slow consumer": "on-call/troubleshooting/#weirslowconsumers",
  "no responders": "on-call/symptoms/#no-responders",
  "poison message": "on-call/troubleshooting/#weirpoisonmessage",
  "jetstream errors": "on-call/symptoms/#jetstream-errors",
  rollback: "operate/upgrades/#rolling-back",
  // A plain topic still leads to its guide.
  backup: "operate/backup-restore/",
  "dead letters": "develop/dead-letters/",
  mqtt: "develop/mqtt/",
};
// The types of the worker's messages.
const SETUP = 0;
const QUERY = 2;

/** Returns a function that sends the worker a message, and resolves to its reply. */
function startWorker(directory) {
  const script = readdirSync(directory).find((name) => /^search\..*\.js$/.test(name));
  let receive;
  globalThis.self = globalThis;
  globalThis.addEventListener = (_, listener) => (receive = listener);
  runInThisContext(readFileSync(`${directory}/${script}`, "utf8"));
  return (type, data) =>
    new Promise((resolve) => {
      globalThis.postMessage = (reply) => resolve(reply.data);
      receive({ data: { type, data } });
    });
}

const site = process.argv[2];
const index = JSON.parse(readFileSync(`${site}/search/search_index.json`, "utf8"));
const rules = readFileSync(new URL("../charts/weir/files/alerts.yaml", import.meta.url), "utf8");
const alerts = [...rules.matchAll(/- alert: (\w+)/g)].map(([, name]) => [name, `on-call/troubleshooting/#${name.toLowerCase()}`]);
const send = startWorker(`${site}/assets/javascripts/workers`);
await send(SETUP, { ...index, options: {} });

for (const [query, expected] of [...Object.entries(FIRST_RESULTS), ...alerts]) {
  const { items } = await send(QUERY, query);
  const found = items.slice(0, 3).map(([best]) => best.location);
  if (found[0] !== expected) {
    console.error(`site: a search for "${query}" should lead with ${expected}, but finds: ${found.join(", ")}`);
    process.exitCode = 1;
  }
}
