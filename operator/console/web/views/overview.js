// One account at a glance.

import { Failure } from "../api.js";
import { badge, h, href, label, patch, section, tile } from "../dom.js";
import { bytes, compact, count, sum } from "../format.js";
import { historyOf } from "../history.js";
import { plot } from "../plot.js";
import { table } from "../table.js";
import { backlog, consumerProblems, consumerTable, loadConsumers } from "./consumers.js";
import { deadLetterStreams } from "./dead-letters.js";
import { originProblems } from "./origins.js";
import { replicaProblems } from "./replicas.js";
import { loadServers } from "./servers.js";
import { loadStreams, streamColumns } from "./streams.js";

/**
 * @import {Stream} from "../api.js"
 * @import {Place, Problem, View} from "../dom.js"
 * @import {Column} from "../table.js"
 */

const EXCERPT_ROWS = 5;

/** @type {Column<Problem & {name: string, target: string}>[]} */
const PROBLEM_COLUMNS = [
  { title: "Where", text: (row) => row.name, cell: (row) => label(row.name, row.target) },
  { title: "Problem", isLeft: true, text: (row) => row.title, number: (row) => Number(row.tone === "bad"), cell: (row) => badge(row.tone, row.title) },
  { title: "Detail", text: (row) => row.text, cell: (row) => h("span", { class: "prose" }, row.text) },
];

/** @param {Stream} row */
const streamProblems = (row) => [...replicaProblems(row.group), ...originProblems(row)];

/** @param {string} account */
async function serverTile(account) {
  try {
    const { servers, silent } = await loadServers();
    const state = silent.length > 0 ? badge("bad", `${silent.length} not responding`) : `${count(sum(servers, (row) => row.connections))} clients`;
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
  const attention = table({ title: "Needs attention", columns: PROBLEM_COLUMNS, sortBy: "Problem", empty: "", pageRows: EXCERPT_ROWS });
  const content = [tiles, attention.element, h("div", { class: "columns" }, rates.element, waiting.element), busiest.element, slowest.element];
  const part = section(content, async () => {
    const [servers, streams, consumers] = await Promise.all([
      serverTile(account),
      loadStreams(account),
      loadConsumers(account).catch((error) => ({ rows: null, warnings: [`Consumers are not shown. ${error.message}`] })),
    ]);
    const degraded = streams.rows.filter((row) => streamProblems(row).length > 0).length;
    const isHealthy = degraded === 0 && streams.warnings.length === 0;
    const dead = deadLetterStreams(streams.rows, consumers.rows ?? []);
    patch(tiles, [
      servers,
      tile("Streams", count(streams.rows.length), isHealthy ? badge("good", "healthy") : badge("warn", degraded ? `${count(degraded)} degraded` : "incomplete")),
      tile("Stored", bytes(sum(streams.rows, (row) => row.bytes)), `${count(sum(streams.rows, (row) => row.messages))} messages`),
      tile("Backlog", consumers.rows ? count(sum(consumers.rows, backlog)) : "–", `${count(sum(streams.rows, (row) => row.consumers))} consumers`),
      tile("Dead letters", count(sum(dead, (row) => row.messages)), h("a", { href: href("dead-letters", account) }, "Browse")),
    ]);
    const problems = [
      ...streams.rows.flatMap((row) => streamProblems(row).map((found) => ({ ...found, name: row.name, target: href("streams", account, row.name) }))),
      ...(consumers.rows ?? []).flatMap((row) =>
        consumerProblems(row).map((found) => ({ ...found, name: `${row.stream} › ${row.name}`, target: href("consumers", account, row.stream, row.name) })),
      ),
    ];
    attention.update(problems);
    attention.element.hidden = problems.length === 0;
    rates.update({ Stored: history.stored.total, Delivered: history.delivered.total });
    waiting.update({ Messages: history.backlog });
    busiest.update(streams.rows);
    slowest.update(consumers.rows ?? []);
    slowest.element.hidden = !consumers.rows;
    return [...streams.warnings, ...consumers.warnings];
  });
  return { title: "Overview", parts: [part] };
}
