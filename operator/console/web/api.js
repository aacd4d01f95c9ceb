// The console's HTTP API, and the token that it requires.

/**
 * @typedef {{name: string, isCurrent: boolean, isOffline: boolean, lag: number}} Follower
 * @typedef {{leader: ?string, followers: Follower[]}} Group
 * @typedef {{name: string, subjects: string[], mirrorOf: ?string, retention: string, storage: string, history: number,
 *   deadLettersFrom: ?string, messages: number, bytes: number, lastSequence: number, lastTime: string,
 *   subjectCount: number, consumers: number, group: ?Group}} Stream
 * @typedef {{stream: string, pending?: number, error?: string}} DeadLetter
 * @typedef {{name: string, stream: string, pending: number, unacknowledged: number, redelivered: number, delivered: number,
 *   lastActive: ?string, isPaused: boolean, deadLetter: ?DeadLetter, group: ?Group}} Consumer
 * @typedef {{msgs: number, bytes: number}} Traffic
 * @typedef {{id: string, name: string, cluster: ?string, version: string, started: string, cpu: number, memory: number,
 *   connections: number, slowConsumers: number, received: Traffic, sent: Traffic, stored: ?number, storeLimit: ?number,
 *   isMetaLeader: boolean}} Server
 * @typedef {{kind: string, from: string, to: string, connections: number, rtt: ?string, received: number, sent: number,
 *   pending: number}} Link
 * @typedef {{sequence: string, subject: string, time: string, headers: [string, string][], hasMoreHeaders: boolean,
 *   data: string, size: number}} Message `data` is the start of the payload, in base64.
 * @typedef {{rows: Message[], next: ?string}} Page
 */

/**
 * @template Row
 * @typedef {{rows: Row[], warnings: string[], at: number}} Listing
 */

/**
 * @typedef {object} Routes
 * @property {string[]} accounts
 * @property {{servers: Server[], silent: string[], links: Link[], warnings: string[], at: number}} servers
 * @property {Listing<Stream>} streams
 * @property {Listing<Consumer>} consumers
 * @property {{stream: Stream, config: string, consumers: Omit<Listing<Consumer>, "at">}} stream
 * @property {Page} messages
 * @property {Page} keys
 */

const TOKEN_KEY = "weir-token";

/** A request that failed. */
export class Failure extends Error {
  /**
   * @param {string} title
   * @param {string} message
   */
  constructor(title, message) {
    super(message);
    this.title = title;
  }
}

/** Moves the token from the address bar to this origin's storage, where reloads and new tabs find it. */
export function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!token) return;
  localStorage.setItem(TOKEN_KEY, token);
  history.replaceState(null, "", "/");
}

/**
 * @template {keyof Routes} Route
 * @param {Route} route
 * @param {Record<string, string>} [parameters]
 * @returns {Promise<Routes[Route]>}
 */
export async function get(route, parameters = {}) {
  const headers = { authorization: `Bearer ${localStorage.getItem(TOKEN_KEY)}` };
  const response = await fetch(`/api/${route}?${new URLSearchParams(parameters)}`, { headers }).catch(() => {
    throw new Failure("Disconnected", "The weir command that serves this page has stopped.");
  });
  if (response.ok) return response.json();
  if (response.status === 401) {
    throw new Failure("Token required", "Open the full address that the weir command printed. It changes with each run.");
  }
  const body = await response.json().catch(() => ({ error: response.statusText }));
  throw new Failure(response.status === 403 ? "Not permitted" : "Not available", body.error);
}
