// The timeline of a panel: a strip for each series, which shows its states over time.

import { fill, h } from "./dom.js";
import { runsOf } from "./drawing.js";
import { now, valueText } from "./format.js";
import { figure, nameOfItem, titleOf } from "./indicators.js";
import { Series } from "./series.js";
import { MAX_ITEMS, placed, trend } from "./trend.js";
import { redraw } from "./view.js";

const STYLES = 6;
/** A series of measurements has a new state in each interval. */
const MAX_STATES = 12;
const PIXELS_PER_LETTER = 9;

/** `source` is the same as that of a chart. */
export function strips(widget, source, signal) {
  const rows = widget.items.slice(0, MAX_ITEMS).map((item) => ({
    name: nameOfItem(widget, item),
    series: new Series(source.historyPath, item.series),
    present: figure(widget, item, source),
    strip: h("div.strip"),
  }));
  const legend = h("ul.legend");
  /** The states in the order of their first appearance, so that each keeps its look. */
  const states = [];

  function styleOf(value) {
    if (value === false) return "state-off";
    const text = valueText(value, widget.decimals);
    if (!states.includes(text) && states.length < MAX_STATES) states.push(text);
    return states.includes(text) ? `state-${states.indexOf(text) % STYLES}` : "state-off";
  }

  const showLegend = redraw(legend, (entries) => entries.map(([text, style]) => h("li", h(`i.${style}`), text)));

  function draw(range) {
    const x = range.placer();
    const width = frame.surface.clientWidth;
    const seen = new Map();

    for (const { series, strip } of rows) {
      const pieces = [];
      for (const run of runsOf(series.points, (before, point) => before.last === point.last)) {
        const start = Math.max(x(run[0].at), 0);
        const end = Math.min(x(Math.min(run.at(-1).at + series.every, now())), 100);
        if (run[0].last === null || end <= start) continue;

        const text = valueText(run[0].last, widget.decimals);
        const fits = ((end - start) / 100) * width > (text.length + 2) * PIXELS_PER_LETTER;
        const style = styleOf(run[0].last);
        const piece = placed(h(`i.${style}`, fits && h("span", text)), start);
        piece.style.width = `${end - start}%`;
        pieces.push(piece);
        seen.set(text, style);
      }
      fill(strip, pieces);
    }
    showLegend([...seen].sort().slice(0, MAX_STATES));
  }

  const describe = (time) =>
    rows.map(({ name, series }) => {
      const state = time <= now() ? series.pointAt(time)?.last : null;
      return h("p", h("span", name), h("strong", valueText(state, widget.decimals)));
    });

  const title = titleOf(widget);
  const series = rows.map((row) => row.series);
  const frame = trend({ widget, title, source, series, draw, describe }, signal);
  for (const { name, present, strip } of rows) {
    frame.surface.append(h("div.row", h("p", h("span", name), present.element), strip));
  }
  const element = h(
    "section.sheet.trend.strips",
    h("div.head", h("h2", title), frame.buttons),
    h("div", frame.surface, frame.times),
    legend,
    frame.notes,
  );

  function update() {
    for (const { series, present } of rows) {
      // A state lasts between its samples, but only while it is current.
      const { value, state } = present.update();
      const point = series.pointAt(now());
      if (point) point.last = state === "good" || state === "uncertain" ? value : null;
    }
    frame.update();
  }
  return { element, update };
}
