// Ports from the Python test kit, which must be on PYTHONPATH. They stay reserved until this process ends.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

const kit = spawn("python3", ["-m", "weirkit"], { stdio: ["pipe", "pipe", "inherit"] });
const answers = createInterface({ input: kit.stdout })[Symbol.asyncIterator]();
// The kit keeps this process alive only while an answer is due.
for (const handle of [kit, kit.stdin, kit.stdout]) handle.unref();
let pending = 0;

/** @param {"port" | "up"} kind */
async function reserve(kind) {
  pending += 1;
  kit.stdout.ref();
  kit.stdin.write(`${kind}\n`);
  const { value, done } = await answers.next();
  if (done) throw new Error("python3 -m weirkit has exited");
  pending -= 1;
  if (pending === 0) kit.stdout.unref();
  return Number(value);
}

/** A loopback port that nothing listens on and that no other test gets. */
export const freePort = () => reserve("port");

/** A value for `weir up --port`, such that the ports which it derives are reserved too. */
export const freeUpPort = () => reserve("up");
