// Line plots of recent history.

import { h, patch, svg } from "./dom.js";
import { WINDOW_MS } from "./history.js";

/** @import {Point} from "./history.js" */

/** Shown from the start; the axis then grows to the whole window. */
const SPAN_MIN_MS = 20_000;
const [LEFT, RIGHT, TOP, BOTTOM] = [11, 97, 8, 124];
/** How much of a row's history its sparkline shows. */
const SPARK_POINTS = 20;

/**
 * The next round number whose half is round too.
 * @param {number} value
 */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 2)));
  return unit * ([2, 3, 4, 6, 8].find((factor) => factor * unit >= value) ?? 10);
}

/**
 * The line and the area below it, in a box of 100 by 100.
 * @param {Point[]} points
 * @param {number} end
 * @param {number} span
 * @param {number} top
 */
function curve(points, end, span, top) {
  const placed = points.map(({ at, value }) => [100 - ((end - at) / span) * 100, 100 - (value / top) * 100]);
  if (placed.length === 0) return [];
  const line = placed.map(([x, y]) => `${x.toFixed(1)},${y.toFixed(1)}`).join(" ");
  const area = `${placed[0][0]},100 ${line} ${placed[placed.length - 1][0]},100`;
  return [svg("polygon", { class: "area", points: area }), svg("polyline", { class: "curve", points: line })];
}

const STRETCHED = { viewBox: "0 0 100 100", preserveAspectRatio: "none" };

/** @param {Point[]} history */
export function sparkline(history) {
  const points = history.slice(-SPARK_POINTS);
  const top = Math.max(...points.map((point) => point.value));
  if (points.length < 2 || top === 0) return null;
  const end = points[points.length - 1].at;
  const shapes = curve(points, end, end - points[0].at, top);
  return svg("svg", { class: "spark info", "aria-hidden": "true", ...STRETCHED }, ...shapes);
}

/**
 * @param {string} title
 * @param {(value: number) => string} format
 * @param {number} [step] From one unit of `format` to the next.
 */
export function plot(title, format, step = 1000) {
  const header = h("header");
  const canvas = svg("svg", { class: "plot", role: "img", "aria-label": title });

  /** @param {Record<string, Point[]>} series By name. */
  const update = (series) => {
    const all = Object.values(series).flat();
    const times = all.map((point) => point.at);
    const end = Math.max(0, ...times);
    const span = Math.min(Math.max(end - Math.min(end, ...times), SPAN_MIN_MS), WINDOW_MS);
    const highest = Math.max(1, ...all.map((point) => point.value));
    const unit = step ** Math.floor(Math.log(highest) / Math.log(step));
    const top = unit * ceiling(highest / unit);
    const grid = [0, 0.5, 1].flatMap((share) => {
      const y = BOTTOM - share * (BOTTOM - TOP);
      const x = `${LEFT + share * (RIGHT - LEFT)}%`;
      const time = share === 1 ? "now" : `−${Math.round((span * (1 - share)) / 1000)} s`;
      return [
        svg("line", { x1: `${LEFT}%`, x2: `${RIGHT}%`, y1: y, y2: y }),
        svg("text", { x: `${LEFT - 1}%`, y: y + 3, "text-anchor": "end" }, format(top * share)),
        svg("text", { x, y: BOTTOM + 16, "text-anchor": share === 1 ? "end" : "middle" }, time),
      ];
    });
    const box = { x: `${LEFT}%`, y: TOP, width: `${RIGHT - LEFT}%`, height: BOTTOM - TOP, overflow: "visible" };
    const curves = Object.values(series).map((points, index) => {
      const recent = points.filter((point) => point.at >= end - span);
      return svg("svg", { class: `series-${index}`, ...box, ...STRETCHED }, ...curve(recent, end, span, top));
    });
    const legends = Object.entries(series).map(([name, points], index) => {
      const latest = points.at(-1);
      const value = h("strong", {}, latest ? format(latest.value) : "–");
      return h("span", { class: `legend series-${index}` }, `${name} `, value);
    });
    patch(header, [h("h2", {}, title), ...legends]);
    const hasLine = Object.values(series).some((points) => points.length > 1);
    const waiting = svg("text", { x: `${(LEFT + RIGHT) / 2}%`, y: BOTTOM / 3, "text-anchor": "middle" }, "Measuring…");
    patch(canvas, [...grid, ...(hasLine ? curves : [waiting])]);
  };
  return { element: h("section", { class: "card" }, header, canvas), update };
}
