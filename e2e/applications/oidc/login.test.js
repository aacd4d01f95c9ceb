// A broker that knows only the provider's URL, and clients that get their tokens with the client credentials grant.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { connect, tokenAuthenticator } from "@nats-io/transport-node";
import Provider from "oidc-provider";

const AUDIENCE = "urn:weir";
const SECRET = "only-for-this-test";
const DEADLINE_MS = 60_000;
const POLL_MS = 50;

const dir = mkdtempSync(join(tmpdir(), "weir-oidc-"));
const tokens = [];
let handle, issuer, broker, servers;
let log = "";
const http = createServer((request, response) => {
  // An idle connection could time out just as it is reused.
  response.setHeader("connection", "close");
  handle(request, response);
});

function newKey(kid, alg, type, options) {
  return { ...generateKeyPairSync(type, options).privateKey.export({ format: "jwk" }), kid, alg };
}

// Replaces the provider with one that signs with this key, and publishes no other.
function signWith(key, tokenSeconds = 600) {
  const client = (id) => ({
    client_id: id,
    client_secret: SECRET,
    grant_types: ["client_credentials"],
    id_token_signed_response_alg: key.alg,
    redirect_uris: [],
    response_types: [],
  });
  const getResourceServerInfo = (_, audience) => ({
    audience,
    scope: "",
    accessTokenFormat: "jwt",
    jwt: { sign: { alg: key.alg } },
  });
  handle = new Provider(issuer, {
    clients: ["billing", "stranger"].map(client),
    jwks: { keys: [key] },
    enabledJWA: { idTokenSigningAlgValues: [key.alg] },
    ttl: { ClientCredentials: tokenSeconds },
    features: {
      clientCredentials: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: { enabled: true, getResourceServerInfo },
    },
  }).callback();
}

async function tokenOf(client, resource = AUDIENCE) {
  const response = await fetch(`${issuer}/token`, {
    method: "POST",
    headers: { authorization: `Basic ${btoa(`${client}:${SECRET}`)}` },
    body: new URLSearchParams({ grant_type: "client_credentials", resource }),
  });
  const body = await response.json();
  assert.ok(body.access_token, JSON.stringify(body));
  tokens.push(body.access_token);
  return body.access_token;
}

async function until(attempt) {
  const end = Date.now() + DEADLINE_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
    await sleep(POLL_MS);
  }
}

const logs = (pattern) => until(() => assert.match(log, pattern));

async function userOf(token) {
  const client = await connect({ servers, token });
  const response = await client.request("$SYS.REQ.USER.INFO", "", { timeout: DEADLINE_MS });
  await client.close();
  const { account, user } = response.json().data;
  return `${account}/${user}`;
}

function configure() {
  const user = { user: "billing", token: { issuer: "corp", claims: { client_id: "billing" } } };
  const config = {
    listen: "127.0.0.1:-1",
    trace: true,
    token_issuers: [{ name: "corp", issuer, audience: AUDIENCE }],
    accounts: { SHOP: { users: [user] } },
  };
  writeFileSync(join(dir, "server.conf"), JSON.stringify(config));
}

before(async () => {
  await once(http.listen(0, "127.0.0.1"), "listening");
  issuer = `http://127.0.0.1:${http.address().port}`;
  signWith(newKey("first", "RS256", "rsa", { modulusLength: 2048 }));
  configure();
  broker = spawn(process.env.WEIR_SERVER, ["-c", join(dir, "server.conf")], { stdio: ["ignore", "ignore", "pipe"] });
  broker.stderr.on("data", (text) => (log += text));
  await logs(/Server is ready/);
  servers = log.match(/client connections on (\S+)/)[1];
});

after(() => {
  broker?.kill();
  http.close();
  http.closeAllConnections();
  rmSync(dir, { recursive: true });
});

test("a client logs in as the user that its claims select", async () => {
  const token = await tokenOf("billing");
  assert.equal(await until(() => userOf(token)), "SHOP/billing");
});

test("tokens of another client or audience are refused, with a reason", async () => {
  await assert.rejects(userOf(await tokenOf("stranger")), /Authorization Violation/);
  await logs(/no user matches the token of subject "stranger"/);
  await assert.rejects(userOf(await tokenOf("billing", "urn:other")), /Authorization Violation/);
  await logs(/audience "urn:other" is not accepted/);
});

test("the broker follows the provider's keys through each kind of algorithm", async () => {
  for (const key of [
    newKey("second", "PS256", "rsa", { modulusLength: 2048 }),
    newKey("third", "ES384", "ec", { namedCurve: "P-384" }),
    newKey("fourth", "EdDSA", "ed25519"),
  ]) {
    const old = await tokenOf("billing");
    signWith(key);
    const token = await tokenOf("billing");
    assert.equal(await until(() => userOf(token)), "SHOP/billing");
    await assert.rejects(userOf(old), /Authorization Violation/);
  }
});

test("a client presents a new token each time the last one expires", async (context) => {
  const key = newKey("fifth", "ES256", "ec", { namedCurve: "P-256" });
  const fresh = [];
  // The first lifetime outlasts the broker's pause between two refreshes of the keys.
  for (const tokenSeconds of [12, 15, 18, 600]) {
    signWith(key, tokenSeconds);
    fresh.push(await tokenOf("billing"));
  }
  await until(() => userOf(fresh.at(-1)));
  let logins = 0;
  const authenticator = tokenAuthenticator(() => fresh[Math.min(logins++, fresh.length - 1)]);
  const client = await connect({ servers, authenticator, reconnectTimeWait: POLL_MS });
  context.after(() => client.close());
  // The client would give up after two authentication errors.
  await until(() => assert.ok(logins >= fresh.length));
  assert.equal(client.isClosed(), false);
});

test("no token is in the log", () => {
  assert.match(log, /CONNECT \{/);
  for (const token of tokens) assert.ok(!log.includes(token.split(".")[2]));
});
