// A chart of numbers: a line for each series, the envelope of its extremes, and its expected range.

import { valueScale } from "./axis.js";
import { fill, h, svg } from "./dom.js";
import { area, line, styleOfSeries, swatch } from "./drawing.js";
import { numberOf, valueText, withUnit } from "./format.js";
import { figure, nameOfItem, titleOf } from "./indicators.js";
import { Series } from "./series.js";
import { MAX_ITEMS, placed, trend } from "./trend.js";

/** The readout also finds a point that is this many intervals beside the pointer. */
const REACH = [0, -1, 1, -2, 2, -3, 3];

/** `source` has the `historyPath` and `readingOf(name, widget)`, besides what `trend` needs. */
export function chart(widget, source, signal) {
  const seriesOf = (name) => (name ? new Series(source.historyPath, name) : null);
  const curves = widget.items.slice(0, MAX_ITEMS).map((item) => ({
    name: nameOfItem(widget, item),
    present: figure(widget, item, source),
    own: seriesOf(item.series),
    low: seriesOf(item.low),
    high: seriesOf(item.high),
    expected: seriesOf(item.expected),
  }));
  const series = curves.flatMap(({ own, low, high, expected }) => [own, low, high, expected]).filter(Boolean);
  const scale = h("div.levels.quiet", { "aria-hidden": "true" });
  const empty = h("p.nothing.quiet", { hidden: true }, "No samples in this range");

  function draw(range) {
    const [low, high] = extremesOf(series, range);
    empty.hidden = low <= high || series.some(({ points }) => points.length === 0);
    const { bottom, top, ticks } = scaleOf(widget, low, high);
    const x = range.placer();
    const y = (value) => 100 - ((value - bottom) / (top - bottom)) * 100;

    // The longest text also stands in the flow of the page, to give the scale its width.
    const longest = ticks.map(String).reduce((a, b) => (b.length > a.length ? b : a));
    const levels = ticks.map((tick) => placed(h("span", tick), y(tick)));
    fill(scale, h("i", longest), levels);

    const grid = svg("path", { class: "grid", d: ticks.map((tick) => `M0 ${y(tick)}H100`).join("") });
    const shapes = curves.map((curve, at) => svg("g", { class: styleOfSeries(at) }, shapesOf(curve, widget, x, y)));
    return [grid, shapes];
  }

  const describe = (time) =>
    curves.map((curve, at) => h("p", swatch(at), h("span", curve.name), h("strong", textAt(curve, time, widget))));

  const title = titleOf(widget);
  const frame = trend({ widget, title, source, series, draw, describe }, signal);
  frame.surface.append(empty);
  const legend = curves.map(({ name, present }, at) => h("li", swatch(at), h("span", name), present.element));
  const hasExpected = curves.some(({ low, expected }) => low || expected);
  const element = h(
    "section.sheet.trend",
    h("div.head", h("h2", title), frame.buttons),
    h("div.axes", scale, frame.surface, frame.times),
    h("ul.legend", legend, hasExpected && h("li.quiet", h("i.expected-key"), "expected")),
    frame.notes,
  );

  function update() {
    frame.update();
    for (const { present } of curves) present.update();
  }
  return { element, update };
}

function extremesOf(series, { from, to }) {
  let low = Infinity;
  let high = -Infinity;
  for (const { points, every } of series) {
    for (const { at, min, max } of points) {
      if (min === null || at + every < from || at > to) continue;
      low = Math.min(low, min);
      high = Math.max(high, max);
    }
  }
  return [low, high];
}

/** The declared range is always shown. The scale grows beyond it, so that no spike is cut off. */
function scaleOf({ min = null, max = null }, low, high) {
  const ends = [low, high, numberOf(min), numberOf(max)].filter(Number.isFinite);
  if (ends.length === 0) return valueScale(0, 1);
  return valueScale(Math.min(...ends), Math.max(...ends));
}

function shapesOf({ own, low, high, expected }, { stale_s }, x, y) {
  const place = (series, field) => (point) => [x(point.at + series.every / 2), y(point[field])];
  const shapes = [];

  if (low && high && low.every === high.every) {
    const highOf = (point) => high.pointAt(point.at);
    const runs = low.runs().map((run) => run.filter((point) => Number.isFinite(highOf(point)?.mean)));
    const whole = runs.filter((run) => run.length > 0);
    shapes.push(area("band", whole, place(low, "mean"), (point) => place(high, "mean")(highOf(point))));
  }
  if (expected) shapes.push(svg("g", { class: "expected" }, line(expected.runs(), place(expected, "mean"))));

  const runs = own.runs(stale_s);
  shapes.push(area("envelope", runs, place(own, "min"), place(own, "max")));
  shapes.push(svg("g", { class: "measured" }, line(runs, place(own, "mean"))));
  return shapes;
}

function pointNear(series, time) {
  const points = REACH.map((steps) => series?.pointAt(time + steps * series.every));
  return points.find((point) => point && (point.mean !== null || point.bad > 0));
}

function textAt({ own, expected }, time, { decimals, unit }) {
  const text = (value) => valueText(value, decimals);
  const point = pointNear(own, time);
  if (!point) {
    const forecast = pointNear(expected, time);
    return forecast ? `expected ${withUnit(text(forecast.mean), unit)}` : "no samples";
  }
  if (point.mean === null) return "bad";

  const mean = withUnit(text(point.mean), unit);
  return text(point.min) === text(point.max) ? mean : `${mean} (${text(point.min)} to ${text(point.max)})`;
}
