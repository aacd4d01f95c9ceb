// Chooses the view from the address, and refreshes it while the tab is visible.

import { get, takeToken } from "./api.js";
import { failed, h, href, patch } from "./dom.js";
import { audit } from "./views/audit.js";
import { bridges } from "./views/bridges.js";
import { bucket, buckets } from "./views/buckets.js";
import { connection, connections } from "./views/connections.js";
import { consumer } from "./views/consumer.js";
import { consumers } from "./views/consumers.js";
import { deadLetters } from "./views/dead-letters.js";
import { mqtt } from "./views/mqtt.js";
import { objectBucket, objectBuckets } from "./views/objects.js";
import { overview } from "./views/overview.js";
import { servers } from "./views/servers.js";
import { copies, stream, streams } from "./views/streams.js";

/** @import {Place, Section, View} from "./dom.js" */

const REFRESH_MS = 2000;

/** @type {{id: string, title: string, all: (place: Place) => View, one?: (place: Place) => View}[]} */
const VIEWS = [
  { id: "overview", title: "Overview", all: overview },
  { id: "streams", title: "Streams", all: streams, one: stream },
  { id: "consumers", title: "Consumers", all: consumers, one: consumer },
  { id: "dead-letters", title: "Dead letters", all: deadLetters },
  { id: "buckets", title: "KV buckets", all: buckets, one: bucket },
  { id: "objects", title: "Object buckets", all: objectBuckets, one: objectBucket },
  { id: "copies", title: "Mirrors and sources", all: copies },
  { id: "bridges", title: "Bridges", all: bridges },
  { id: "connections", title: "Connections", all: connections, one: connection },
  { id: "mqtt", title: "MQTT sessions", all: mqtt },
  { id: "audit", title: "Audit trail", all: audit },
  { id: "servers", title: "Servers", all: servers },
];

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const picker = /** @type {HTMLSelectElement} */ (byId("account"));
/** Ends the refreshing of the view on display. */
let leave = new AbortController();

/**
 * @param {Section[]} parts
 * @param {AbortSignal} left
 */
async function keepFresh(parts, left) {
  while (!left.aborted) {
    if (!document.hidden) {
      const results = await Promise.all(parts.flatMap((part) => part.refresh?.() ?? []));
      if (!left.aborted) showStatus(results.includes(true));
    }
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  }
}

/** @param {boolean} isLive */
function showStatus(isLive) {
  const status = byId("status");
  if (status.textContent && status.classList.contains("live") === isLive) return;
  status.classList.toggle("live", isLive);
  status.textContent = isLive ? "Live" : "No data";
}

async function navigate() {
  takeToken();
  leave.abort();
  leave = new AbortController();
  const left = leave.signal;
  const address = new URLSearchParams(location.hash.slice(1));
  try {
    const accounts = await get("accounts");
    if (left.aborted) return;
    const place = { account: address.get("account") || (accounts[0] ?? ""), name: address.get("name") ?? "", item: address.get("item") ?? "", left };
    const wanted = address.get("view") ?? (accounts.length > 0 ? "overview" : "servers");
    const current = VIEWS.find(({ id }) => id === wanted) ?? VIEWS[0];
    patch(picker, accounts.map((name) => h("option", { value: name }, name)));
    picker.value = place.account;
    picker.onchange = () => (location.hash = href(current.id, picker.value));
    const links = VIEWS.map(({ id, title }) =>
      h("a", { href: href(id, place.account), ...(id === current.id && { "aria-current": "page" }) }, title),
    );
    patch(byId("navigation"), links);
    // On a narrow screen the links scroll sideways.
    document.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });

    const { title, lead, parts } = ((place.name && current.one) || current.all)(place);
    document.title = `${title} · Weir console`;
    const heading = lead ? [h("h1", {}, title), h("p", { class: "lead" }, lead)] : [h("h1", {}, title)];
    byId("view").replaceChildren(...heading, ...parts.map((part) => part.element));
    scrollTo(0, 0);
    await keepFresh(parts, left);
  } catch (error) {
    if (left.aborted) return;
    byId("view").replaceChildren(failed(error));
    showStatus(false);
  }
}

addEventListener("hashchange", navigate);
navigate();
