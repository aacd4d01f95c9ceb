import { existsSync, readFileSync } from "node:fs";
import * as nats from "@nats-io/transport-node";

export function connect() {
  const { NATS_URL, NATS_CREDS = "", NATS_CA = "" } = process.env;
  return nats.connect({
    servers: NATS_URL,
    name: "bookshop",
    authenticator: nats.credsAuthenticator(() => readFileSync(NATS_CREDS)), // read at every reconnect
    maxReconnectAttempts: -1,
    pingInterval: 5000,
    ignoreAuthErrorAbort: true, // new credentials may still be on their way
    ...(existsSync(NATS_CA) && { tls: { caFile: NATS_CA } }), // absent with plaintext or a public CA
  });
}
