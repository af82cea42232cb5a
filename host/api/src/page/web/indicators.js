// The widgets that show present values: numbers, gauges, lamps and tables.

import { fill, h, setText, svg } from "./dom.js";
import { numberOf, roughSpan, valueText } from "./format.js";

const FLAGS = { bad: "Bad", uncertain: "Uncertain", missing: "No value", offline: "Not live" };
/** Three quarters of a circle, open at the bottom. */
const ARC = "M20.3 79.7A42 42 0 1 1 79.7 79.7";

export const titleOf = ({ label, columns, camera }) => label ?? camera ?? columns.join(", ");

/** Names an item among the others of its widget. */
export function nameOfItem({ columns }, { key, column }) {
  if (key === null) return columns[column];
  return columns.length > 1 ? `${key} ${columns[column]}` : key;
}

/** The present value of an item, with a word for each reason not to trust it. Its `update` returns the reading. */
export function figure(widget, item, source) {
  const isOnOff = widget.kind === "lamp" || widget.kind === "switch";
  const number = h("span.amount");
  const unit = h("span.unit", widget.unit);
  const flag = h("span.flag");
  const element = h("span.figure", { "data-series": item.series }, h("span", number, unit), flag);

  function update() {
    const reading = source.readingOf(item.series, widget);
    const { value, truth, state, ageMs } = reading;
    setText(number, valueText(isOnOff ? (truth ?? value) : value, widget.decimals));
    setText(flag, state === "stale" ? `Stale ${roughSpan(ageMs)}` : (FLAGS[state] ?? ""));
    if (element.dataset.state !== state) element.dataset.state = state;
    element.classList.toggle("on-or-off", state === "good" && truth !== null);
    return reading;
  }
  return { element, update };
}

export function gauge(widget, item, source) {
  const min = Number(widget.min ?? 0);
  const max = Number(widget.max ?? 100);
  const present = figure(widget, item, source);
  const bar = svg("path", { class: "filled", d: ARC, pathLength: 100 });
  const dial = svg("svg", { viewBox: "0 0 100 86", "aria-hidden": "true" }, svg("path", { d: ARC }), bar);
  const ends = h("p.quiet", h("span", widget.min ?? min), h("span", widget.max ?? max));
  const element = h("div.gauge", dial, present.element, ends);

  function update() {
    const { value } = present.update();
    const share = ((numberOf(value) ?? min) - min) / (max - min) || 0;
    const dashes = `${(Math.min(Math.max(share, 0), 1) * 100).toFixed(1)} 200`;
    if (bar.getAttribute("stroke-dasharray") !== dashes) bar.setAttribute("stroke-dasharray", dashes);
    element.classList.toggle("beyond", share < 0 || share > 1);
  }
  return { element, update };
}

export function lamp(widget, item, source) {
  const present = figure(widget, item, source);
  const element = h("div.lamp", { "data-color": widget.color }, h("i"), present.element);

  function update() {
    const { truth, state } = present.update();
    element.classList.toggle("lit", state === "good" && truth === true);
  }
  return { element, update };
}

/** A row for each key, and a column for each pattern. */
export function valueTable(widget, source) {
  const rows = new Map();
  const figures = [];
  for (const item of widget.items) {
    const present = figure(widget, item, source);
    figures.push(present);
    if (!rows.has(item.key))
      rows.set(
        item.key,
        Array.from(widget.columns, () => h("td")),
      );
    fill(rows.get(item.key)[item.column], present.element);
  }

  const keys = [...rows.keys()].sort((a, b) => String(a).localeCompare(b, "en", { numeric: true }));
  const heads = widget.columns.map((name) => h("th", { scope: "col" }, name));
  const body = keys.map((key) => h("tr", h("th", { scope: "row" }, key), rows.get(key)));
  const table = h("table.values", h("thead", h("tr", h("td"), heads)), h("tbody", body));
  const element = h(
    "section.sheet",
    h("h2", titleOf(widget)),
    rows.size > 0 ? h("div.picture", table) : h("p.quiet", "No values yet"),
  );
  element.style.setProperty("--count", widget.columns.length);

  function update() {
    for (const present of figures) present.update();
  }
  return { element, update };
}
