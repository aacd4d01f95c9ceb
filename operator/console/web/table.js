// A table that filters, sorts and pages in the browser, so that only one page of rows is ever in the document.

import { h, patch } from "./dom.js";
import { count } from "./format.js";

/** @import {Child} from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {(row: Row) => string} [text] What it is searched and sorted by.
 * @property {(row: Row) => number} [number] What it is sorted by, largest first.
 * @property {boolean} [isLeft] Aligns a column that has `number` like text.
 */

const PAGE_ROWS = 50;
const collator = new Intl.Collator("en", { numeric: true });

/**
 * @template Row
 * @param {object} options
 * @param {string} options.title
 * @param {Column<Row>[]} options.columns Rows that are equal in the sorted column are ordered by the first.
 * @param {string} options.empty What to say if there are no rows.
 * @param {string} [options.sortBy] A column's title. Default: the first.
 * @param {number} [options.pageRows]
 * @param {string} [options.all] Shows only the first page, and this link to all rows.
 * @param {boolean} [options.isFilteredByServer] The caller loads only the rows that match `filter()`.
 */
export function table({ title, columns, empty, sortBy, pageRows = PAGE_ROWS, all, isFilteredByServer }) {
  /** @type {Row[]} */
  let rows = [];
  let sorted = columns.find((column) => column.title === sortBy) ?? columns[0];
  let isReversed = false;
  let page = 0;

  const search = h("input", { type: "search", placeholder: "Filter", "aria-label": `Filter ${title}` });
  const body = h("tbody");
  const nothing = h("p", { class: "empty" });
  const position = h("span");
  const [previous, next] = [h("button", {}, "Previous"), h("button", {}, "Next")];
  const footer = h("footer", {}, position, previous, next);
  /** @param {Column<Row>} column */
  const alignment = (column) => ({ class: column.number && !column.isLeft ? "number" : "" });
  const heads = columns.map((column) => {
    if (!column.text && !column.number) return h("th", {}, column.title);
    const button = h("button", {}, column.title);
    button.addEventListener("click", () => {
      isReversed = sorted === column && !isReversed;
      sorted = column;
      show(0);
    });
    return h("th", alignment(column), button);
  });

  /** @type {(column: Column<Row>, a: Row, b: Row) => number} */
  const compare = ({ number, text }, a, b) =>
    number ? number(b) - number(a) : collator.compare(text?.(a) ?? "", text?.(b) ?? "");

  /** @param {number} wanted The page. */
  function show(wanted) {
    const needle = search.value.trim().toLowerCase();
    const found = rows.filter((row) => !needle || columns.some(({ text }) => text?.(row).toLowerCase().includes(needle)));
    found.sort((a, b) => (isReversed ? -1 : 1) * compare(sorted, a, b) || compare(columns[0], a, b));
    page = Math.max(0, Math.min(wanted, Math.ceil(found.length / pageRows) - 1));
    const start = page * pageRows;
    const shown = found.slice(start, start + pageRows);
    patch(body, shown.map((row) => h("tr", {}, ...columns.map((column) => h("td", alignment(column), column.cell(row))))));
    heads.forEach((head, index) => {
      const order = isReversed === Boolean(sorted.number) ? "ascending" : "descending";
      head.ariaSort = columns[index] === sorted ? order : null;
    });
    nothing.hidden = found.length > 0;
    nothing.textContent = rows.length > 0 || (needle && isFilteredByServer) ? "Nothing matches the filter." : empty;
    footer.hidden = Boolean(all) || found.length <= pageRows;
    position.textContent = `${count(start + 1)}–${count(start + shown.length)} of ${count(found.length)}`;
    previous.disabled = page === 0;
    next.disabled = start + pageRows >= found.length;
  }

  search.addEventListener("input", () => show(0));
  previous.addEventListener("click", () => show(page - 1));
  next.addEventListener("click", () => show(page + 1));
  const element = h(
    "section",
    { class: "card", "aria-label": title },
    h("header", {}, h("h2", {}, title), all ? h("a", { href: all }, "View all") : search),
    h("div", { class: "scroll" }, h("table", {}, h("thead", {}, h("tr", {}, ...heads)), body)),
    nothing,
    footer,
  );
  /** @param {Row[]} latest */
  const update = (latest) => {
    rows = latest;
    show(page);
  };
  return { element, update, filter: () => search.value.trim() };
}
