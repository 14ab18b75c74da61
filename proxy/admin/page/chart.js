// Draws bar charts.

import {h, svg} from "./dom.js";
import {count, duration, size, sum} from "./format.js";

/** @typedef {{label: string, values: number[]}} Bar The values are stacked, one for each series. */
/** @typedef {{name: string, color: "accent" | "neutral" | "warning" | "pale"}} Series */

/**
 * @typedef {object} Scale
 * @property {(value: number) => string} format
 * @property {(value: number) => string} tick the same, but short enough for an axis
 * @property {(value: number) => number} unit of which the ticks near a value are whole multiples
 */

const height = 100, step = 10, gap = 2.5;
const compact = new Intl.NumberFormat("en", {notation: "compact"});

/** @type {Record<"count" | "bytes" | "seconds", Scale>} */
export const scales = {
  count: {format: count, tick: compact.format, unit: () => 1},
  bytes: {format: size, tick: size, unit: bytes => 1024 ** Math.max(0, Math.floor(Math.log2(bytes * 2.048) / 10))},
  seconds: {format: duration, tick: duration, unit: () => 0.001},
};

/**
 * Returns the top of an axis: at least highest, and a round number whose half is round too.
 * @param {number} highest
 * @param {Scale} scale
 */
export function axisTop(highest, scale) {
  const unit = scale.unit(highest / 2), half = Math.max(1, highest / 2 / unit), power = 10 ** Math.floor(Math.log10(half));
  return 2 * unit * power * ([1, 2, 3, 4, 5, 6, 8].find(n => n * power >= half) ?? 10);
}

/**
 * @param {string} title
 * @param {Series[]} series
 * @param {Bar[]} bars
 * @param {Scale} scale
 */
export function barChart(title, series, bars, scale) {
  const {format} = scale, highest = Math.max(0, ...bars.map(bar => sum(bar.values, v => v))), limit = axisTop(highest, scale);
  const columns = bars.map((bar, i) => {
    let top = height;
    const parts = bar.values.map((value, k) => {
      const length = value > 0 ? Math.max(1, height * value / limit) : 0;
      top -= length;
      return length > 0 && svg("rect", {class: series[k].color, x: i * step + gap / 2, y: top.toFixed(1), width: step - gap,
        height: length.toFixed(1)});
    });
    return svg("g", {}, svg("title", {}, [bar.label, ...bar.values.map((value, k) => `${series[k].name}: ${format(value)}`)].join("\n")),
      svg("rect", {class: "column", x: i * step, y: 0, width: step, height}), parts);
  });
  const label = `${title} from ${bars[0].label} to ${bars.at(-1)?.label}. The highest value is ${format(highest)}.`;
  return h("div.chart", {},
    h("div.axis.legend", {}, series.map(s => h(`span.${s.color}`, {}, s.name))),
    h("div.axis.values", {}, [scale.tick(limit), scale.tick(limit / 2), "0"].map(text => h("span", {}, text))),
    svg("svg", {viewBox: `0 0 ${bars.length * step} ${height}`, preserveAspectRatio: "none", role: "img", "aria-label": label},
      [0, height / 2].map(y => svg("line", {x1: 0, x2: bars.length * step, y1: y, y2: y})), columns),
    h("div.axis.times", {}, [bars[0], bars[bars.length >> 1], bars[bars.length - 1]].map(bar => h("span", {}, bar.label))));
}

/**
 * Estimates a quantile of a histogram, by linear interpolation within a bucket. It is 0 for an empty histogram.
 * @param {number[]} counts
 * @param {number[]} bounds
 * @param {number} q from 0 to 1
 */
export function quantile(counts, bounds, q) {
  let rank = q * sum(counts, n => n);
  for (const [i, n] of counts.entries()) {
    const lower = bounds[i - 1] ?? 0;
    if (n > 0 && rank <= n) return lower + (bounds[i] - lower) * rank / n;
    rank -= n;
  }
  return 0;
}
