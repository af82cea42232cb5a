// Plots of the last hour, from the samples of the monitor.

import { api } from "./api.js";
import { fill, h, svg } from "./dom.js";
import { line, roundUp, runsOf, styleOfSeries, swatch } from "./drawing.js";
import { now } from "./format.js";

const HOUR_MS = 3_600_000;
const STEP_S = 30;
const REFRESH_MS = 15_000;
const MAX_SERIES = 5;
/** A line is not drawn across a longer time without samples. */
const GAP_MS = 3 * STEP_S * 1000;

function draw(series, { title, format, max }) {
  const start = now() - HOUR_MS;
  const top = max ?? roundUp(Math.max(...series.flatMap(([, points]) => points.map(({ value }) => value))));
  const place = ({ at, value }) => [(Math.max(at - start, 0) / HOUR_MS) * 100, 100 - (value / top) * 100];
  const isJoined = (before, point) => point.at - before.at <= GAP_MS;
  const lines = series.map(([, points], index) =>
    svg("g", { class: styleOfSeries(index) }, line(runsOf(points, isJoined), place)),
  );
  // What is idle has no samples, so its last one is not its present value.
  const current = ({ at, value }) => (now() - at <= GAP_MS ? format(value) : "–");
  const legend = series.map(([name, points], index) => h("span", swatch(index), `${name} ${current(points.at(-1))}`));
  return [
    h("div.head", h("h2", title), h("p.actions.quiet.legend.end", legend)),
    h(
      "div.plot",
      { "aria-hidden": "true" },
      h("div.scale.quiet", h("span", format(top)), h("span", "0")),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, lines),
      h("div.times.quiet", h("span", "1 h ago"), h("span", "30 min"), h("span", "now")),
    ),
  ];
}

/** Returns a plot of `metric` that follows the monitor, and is hidden without samples or the right to read them.
 * `label(tags)` names the series of a sample, or returns nothing to leave it out. */
export function lastHour(options, signal) {
  const element = h("section.sheet.chart", { hidden: true });
  async function refresh() {
    const query = new URLSearchParams({ metric: options.metric, edge: "local", step_s: STEP_S, limit: 10_000 });
    const series = new Map();
    for (const { tags, timestamp, value } of (await api(`/monitor/metrics?${query}`, { signal })).metrics) {
      const name = options.label(tags);
      if (name && !series.has(name)) series.set(name, []);
      series.get(name)?.push({ at: Date.parse(timestamp), value: Number(value) });
    }
    element.hidden = series.size === 0;
    if (!element.hidden) fill(element, draw([...series].slice(0, MAX_SERIES), options));
  }
  const update = () => refresh().catch((problem) => problem.status === 403 && clearInterval(timer));
  const timer = setInterval(() => document.hidden || update(), REFRESH_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  update();
  return element;
}
