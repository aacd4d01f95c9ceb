// One account at a glance.

import { Failure } from "../api.js";
import { badge, h, href, patch, section, tile } from "../dom.js";
import { bytes, compact, count, sum } from "../format.js";
import { historyOf } from "../history.js";
import { plot } from "../plot.js";
import { table } from "../table.js";
import { backlog, consumerTable, loadConsumers } from "./consumers.js";
import { deadLetterStreams } from "./dead-letters.js";
import { findingColumns, loadFindings, mergeFindings } from "./findings.js";
import { loadServers } from "./servers.js";
import { loadStreams, streamColumns } from "./streams.js";

/** @import {Place, View} from "../dom.js" */

const EXCERPT_ROWS = 5;

/**
 * @param {number} amount
 * @param {string} noun
 */
const counted = (amount, noun) => `${count(amount)} ${noun}${amount === 1 ? "" : "s"}`;

/** @param {string} account */
async function serverTile(account) {
  try {
    const { servers, silent } = await loadServers();
    const state = silent.length > 0 ? badge("bad", `${silent.length} not responding`) : counted(sum(servers, (row) => row.connections), "client");
    return tile("Servers", count(servers.length), state);
  } catch (error) {
    return tile("Servers", "–", h("a", { href: href("servers", account) }, error instanceof Failure ? error.title : "Error"));
  }
}

/**
 * @param {Place} place
 * @returns {View}
 */
export function overview({ account }) {
  const history = historyOf(account);
  const tiles = h("div", { class: "tiles" });
  const [rates, waiting] = [plot("Messages per second", compact), plot("Backlog", compact)];
  /** @param {string} view */
  const excerpt = (view) => ({ pageRows: EXCERPT_ROWS, all: href(view, account) });
  const columns = streamColumns(account);
  const busiest = table({ title: "Busiest streams", columns, sortBy: "Rate", empty: "This account has no streams.", ...excerpt("streams") });
  const slowest = consumerTable(account, history.delivered, { title: "Largest backlogs", ...excerpt("consumers") });
  const attention = table({ title: "Needs attention", columns: findingColumns(account), sortBy: "Problem", empty: "", pageRows: EXCERPT_ROWS });
  const content = [tiles, attention.element, h("div", { class: "columns" }, rates.element, waiting.element), busiest.element, slowest.element];
  const part = section(content, async () => {
    const [servers, findings, streams, consumers] = await Promise.all([
      serverTile(account),
      loadFindings(account),
      loadStreams(account),
      loadConsumers(account).catch((error) => ({ rows: null, warnings: [`Consumers are not shown. ${error.message}`] })),
    ]);
    const problems = mergeFindings(findings.rows, [...streams.rows, ...(consumers.rows ?? [])].flatMap((row) => row.findings));
    const degraded = new Set(problems.filter((row) => row.stream && !row.consumer).map((row) => row.stream)).size;
    const trouble = degraded > 0 ? `${count(degraded)} degraded` : streams.warnings.length > 0 && "incomplete";
    const dead = deadLetterStreams(streams.rows, consumers.rows ?? []);
    patch(tiles, [
      servers,
      tile("Streams", count(streams.rows.length), trouble ? badge("warn", trouble) : badge("good", "healthy")),
      tile("Stored", bytes(sum(streams.rows, (row) => row.bytes)), `${counted(sum(streams.rows, (row) => row.messages), "message")}, without replicas`),
      tile("Backlog", consumers.rows ? count(sum(consumers.rows, backlog)) : "–", counted(sum(streams.rows, (row) => row.consumers), "consumer")),
      tile("Dead letters", count(sum(dead, (row) => row.messages)), h("a", { href: href("dead-letters", account) }, "Browse")),
    ]);
    attention.update(problems);
    attention.element.hidden = problems.length === 0;
    rates.update({ Stored: history.stored.total, Delivered: history.delivered.total });
    waiting.update({ Messages: history.backlog });
    busiest.update(streams.rows);
    slowest.update(consumers.rows ?? []);
    slowest.element.hidden = !consumers.rows;
    return [...streams.warnings, ...consumers.warnings, ...findings.warnings];
  });
  return { title: "Overview", parts: [part] };
}
