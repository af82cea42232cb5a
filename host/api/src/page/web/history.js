// The series of the host's history, and the chart of one.

import { api } from "./api.js";
import { chart } from "./chart.js";
import { add, fill, h, link, RAW, rememberInLink } from "./dom.js";
import { ago, mark, now, valueText } from "./format.js";
import { judge } from "./readings.js";
import { strips } from "./strips.js";
import { polledPage, redraw, size, table } from "./view.js";

const SHOWN = 200;
/** A host can have thousands of series. */
const REFRESH_MS = 5000;
/** The route does not say how often a series has samples. */
const STALE_S = 60;
const STYLES = { good: "none", uncertain: "wait", bad: "bad" };

export const page = polledPage(listView, seriesView);

function listView(main, signal, query) {
  const filter = h("input#by-name", { type: "search", value: query.get("with") ?? "", ...RAW, oninput: draw });
  const list = h("section.sheet");
  let answer = null;
  let loadedAt = -Infinity;

  const row = ({ name, value, quality, time }) => [
    h("a", { href: link(["history", name]), "data-focus": name }, name),
    valueText(value),
    mark(STYLES[quality], quality),
    ago(time),
  ];
  const show = redraw(list, ({ series, count, bytes, damage }) => [
    damage.map((text) => h("p.problem", text)),
    table("series", ["Series", "Last value", "Quality", "Time"], series.map(row)),
    h("p.quiet", count > SHOWN && `${SHOWN} of ${count} series are shown. `, `The history takes ${size(bytes)}.`),
  ]);

  function draw() {
    rememberInLink({ with: filter.value });
    if (!answer) return;
    const text = filter.value.trim().toLowerCase();
    const found = answer.series.filter(({ name }) => name.toLowerCase().includes(text));
    show({ ...answer, series: found.slice(0, SHOWN), count: found.length });
  }

  add(main, h("div.filters", h("div", h("label", { for: "by-name" }, "Name"), filter)), list);
  return async () => {
    if (performance.now() - loadedAt < REFRESH_MS) return;
    answer = await api("/history", { signal });
    loadedAt = performance.now();
    draw();
  };
}

function seriesView(main, name, signal) {
  const place = h("div");
  const time = h("p.quiet");
  const showTime = redraw(time, (at) => ["The last sample was taken ", ago(at), "."]);
  add(main, place, time);

  let sample = null;
  let isLive = false;
  let view = null;
  const source = {
    historyPath: "/history/points",
    connection: () => (isLive ? 1 : null),
    sampleOf: () => sample,
    readingOf: () => judge(sample, { isLive, staleS: STALE_S }),
  };
  const items = [{ column: 0, key: null, series: name }];
  const widget = { label: "Samples", columns: [name], items, span_s: 3600, ahead_s: 0 };

  return async () => {
    try {
      const { series } = await api(`/history?${new URLSearchParams({ name })}`, { signal });
      const latest = series.find((one) => one.name === name);
      if (!latest) throw new Error("the history has no such series");
      isLive = true;
      if (latest.time !== sample?.time) {
        sample = { ...latest, age_s: (now() - Date.parse(latest.time)) / 1000, arrivedAt: performance.now() };
      }
      showTime(latest.time);
    } catch (problem) {
      isLive = false;
      view?.update();
      throw problem;
    }

    if (!view) {
      const create = ["string", "boolean"].includes(typeof (sample.number ?? sample.value)) ? strips : chart;
      view = create(widget, source, signal);
      fill(place, view.element);
    }
    view.update();
  };
}
