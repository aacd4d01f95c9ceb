// Runs the examples of docs/develop/applications.md.

import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect } from "./connect.js";
import { download, upload } from "./covers.js";
import { serve } from "./prices.js";
import { publish } from "./publish.js";
import { restock, watch } from "./stock.js";
import { work } from "./worker.js";

const USAGE = "usage: publish ID JSON | work DIR | restock BOOK COPIES... | watch | upload NAME FILE | download NAME FILE | serve";

const [command, ...args] = process.argv.slice(2);
const nc = await connect();
const js = jetstream(nc);
const stopped = () => Promise.race([once(process, "SIGINT"), once(process, "SIGTERM")]);
nc.closed().then((error) => {
  if (error) throw error;
});

if (command === "publish" && args.length === 2) {
  const ack = await publish(js, args[0], args[1]);
  console.log(`stored as ${ack.seq}`);
} else if (command === "work" && args.length === 1) {
  await work(js, (id) => writeFile(join(args[0], `${id}`), "packed\n"), stopped());
} else if (command === "restock" && args.length >= 2 && args.slice(1).every((copies) => /^-?\d+$/.test(copies))) {
  const stock = await new Kvm(js).open("stock");
  // Concurrently, as several pods would.
  await Promise.all(args.slice(1).map((copies) => restock(stock, args[0], Number(copies))));
} else if (command === "watch" && args.length === 0) {
  await Promise.race([stopped(), watch(await new Kvm(js).open("stock"))]);
} else if (command === "upload" && args.length === 2) {
  await upload(await new Objm(js).open("covers"), args[0], args[1]);
} else if (command === "download" && args.length === 2) {
  await download(await new Objm(js).open("covers"), args[0], args[1]);
} else if (command === "serve" && args.length === 0) {
  await Promise.all([stopped(), serve(nc, new Map([["dune", "9.90"]]))]);
} else {
  throw new Error(USAGE);
}
await nc.drain();
