// Starts brokers, a server for the page and a browser, and prints what the page tells. Argument: the bundled page.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import http from "node:http";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "./console/ports.js";

const HOST = "127.0.0.1";
const PATIENCE_MS = 50_000;

const work = await mkdtemp(join(tmpdir(), "weir-browser-"));
const children = [];

const start = (name, program, args) => {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
  child.log = "";
  for (const output of [child.stdout, child.stderr]) output.on("data", (text) => (child.log += text));
  child.on("error", (error) => finish(`${name}: ${error.message}`));
  child.on("exit", (code) => finish(`${name} ended with ${code}`));
  children.push({ name, child });
};

const listens = async (port) => {
  for (;;) {
    const socket = net.connect(port, HOST);
    const connected = await once(socket, "connect").then(() => true, () => false);
    socket.destroy();
    if (connected) return;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
};

/** A broker with these lines in its configuration; the port of its WebSocket listener. */
const broker = async (name, websocket, more = "") => {
  const [port, clients] = [await freePort(), await freePort()];
  const file = join(work, `${name}.conf`);
  const listener = `websocket { listen: "${HOST}:${port}", no_tls: true, ${websocket} }`;
  await writeFile(file, `listen: "${HOST}:${clients}"\n${listener}\n${more}\n`);
  start(name, process.env.WEIR_SERVER, ["-c", file]);
  await listens(port);
  return port;
};

let isOver = false;
/** Ends everything; a reason means that something went wrong. */
const finish = async (reason) => {
  if (isOver) return;
  isOver = true;
  if (reason) {
    for (const { name, child } of children) console.error(`--- ${name}\n${child.log.slice(-4000)}`);
    console.error(`browser: ${reason}`);
  }
  const running = children.filter(({ child }) => child.exitCode === null && child.signalCode === null);
  await Promise.all(running.map(({ child }) => (child.kill("SIGKILL"), once(child, "exit"))));
  await rm(work, { recursive: true, force: true, maxRetries: 5 });
  process.exit(reason ? 1 : 0);
};
setTimeout(() => finish(`not done after ${PATIENCE_MS / 1000} seconds`), PATIENCE_MS);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => finish(signal));

const server = http.createServer().listen(0, HOST);
await once(server, "listening");
const origin = `http://${HOST}:${server.address().port}`;

const store = (name) => `jetstream { store_dir: "${join(work, name)}", max_mem: 64MB, max_file: 64MB }`;
const users = "authorization { users: [{ user: page, password: s3cret }] }";
const ports = {
  plain: await broker("plain", "compression: false", store("plain")),
  compressed: await broker("compressed", "compression: true", store("compressed")),
  cookies: await broker("cookies", "user_cookie: who, pass_cookie: secret", users),
  allowed: await broker("allowed", `allowed_origins: ["${origin}"]`),
  elsewhere: await broker("elsewhere", 'allowed_origins: ["https://elsewhere.example"]'),
  same: await broker("same", "same_origin: true"),
};
const urls = Object.entries(ports).map(([name, port]) => [name, `ws://${HOST}:${port}`]);

const pages = {
  "/": ["text/html", '<!doctype html><title>Weir</title><script type="module" src="/page.js"></script>'],
  "/page.js": ["text/javascript", await readFile(process.argv[2])],
  "/servers": ["application/json", JSON.stringify(Object.fromEntries(urls))],
};

const failed = [];
const told = ({ step, error, done }) => {
  if (done) return finish(failed.length > 0 ? `${failed.length} steps failed: ${failed.join("; ")}` : undefined);
  console.log(`${error ? "FAILED" : "ok    "} ${step}`);
  if (error) {
    console.log(error);
    failed.push(step);
  }
};

server.on("request", async (request, response) => {
  if (request.url === "/told") {
    told(JSON.parse(Buffer.concat(await request.toArray())));
    return response.end();
  }
  const [kind, body] = pages[request.url] ?? [];
  response.writeHead(kind ? 200 : 404, { "content-type": kind ?? "text/plain" }).end(body);
});

// As an ingress does: page and broker behind one address.
server.on("upgrade", (request, socket, head) => {
  const upstream = net.connect(ports.same, HOST);
  const lines = [`${request.method} ${request.url} HTTP/1.1`];
  for (let at = 0; at < request.rawHeaders.length; at += 2) {
    lines.push(`${request.rawHeaders[at]}: ${request.rawHeaders[at + 1]}`);
  }
  upstream.write(`${lines.join("\r\n")}\r\n\r\n`);
  upstream.write(head);
  for (const [from, to] of [[socket, upstream], [upstream, socket]]) {
    from.pipe(to);
    from.on("error", () => to.destroy());
  }
});

start("chromium", process.env.CHROMIUM, [
  "--headless",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  `--user-data-dir=${join(work, "browser")}`,
  // Its sandbox does not work for root.
  ...(process.getuid() === 0 ? ["--no-sandbox"] : []),
  origin,
]);
