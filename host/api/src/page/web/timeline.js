// Gantt chart of a run from its events, or from its journal.

import { fill, h } from "./dom.js";
import { now, span } from "./format.js";

const MAX_ROWS = 200;
const MAX_BARS = 400;
const STYLES = { running: "busy", done: "good", failed: "bad", retried: "bad retried", waiting: "wait" };
const OF_JOURNAL = { started: "running", done: "done", failed: "failed", suspended: "waiting", woken: "woken" };

/** Rows by node name; cycle iterations and list items share a row. */
class Rows extends Map {
  of(unit) {
    const name = String(unit).replace(/\[\d+\]|#\d+/g, "");
    if (!this.has(name)) this.set(name, { name, state: "running", note: "", took: 0, units: new Set(), bars: [] });
    const row = this.get(name);
    row.units.add(unit);
    return row;
  }
}

/** Builds the rows from events, with start and end in milliseconds. */
function rowsOf(events) {
  const rows = new Rows();
  const open = new Map();
  let begin = Infinity;
  let end = null;
  const start = ({ unit }, from, state) => {
    const bar = { from, to: null, state };
    open.set(unit, bar);
    rows.of(unit).bars.push(bar);
    rows.of(unit).state = state;
  };
  const close = ({ unit, data }, to, state, note = "") => {
    const row = rows.of(unit);
    // A node without an open bar started before the page was opened.
    const bar = open.get(unit) ?? { from: to - (data?.duration_ms ?? 0) };
    if (!open.has(unit)) row.bars.push(bar);
    const took = state === "done" ? data?.duration_ms : undefined;
    Object.assign(bar, { to, state, from: took === undefined ? bar.from : Math.max(bar.from, to - took) });
    Object.assign(row, { state, note, took: row.took + (took ?? to - bar.from) });
    open.delete(unit);
  };
  for (const event of events) {
    const { type, unit, data = {} } = event;
    const at = Date.parse(event.at);
    begin = Math.min(begin, at - (data.duration_ms ?? 0));
    if (type === "node.started") start(event, at, "running");
    else if (type === "node.finished") close(event, at, "done");
    else if (type === "node.failed") close(event, at, "failed", data.message);
    else if (type === "node.retrying") close(event, at, "retried", data.message);
    else if (type === "node.skipped") rows.of(unit).state = "skipped";
    else if (type === "node.suspended") {
      if (open.has(unit)) close(event, at, "done");
      start(event, at, "waiting");
      rows.of(unit).note = data.signal ? `waits for ${data.signal}` : "waits";
    } else if (type === "node.woken" && open.has(unit)) close(event, at, "waiting");
    else if (type === "node.progress")
      rows.of(unit).note = data.total ? `${data.message} (${data.done} of ${data.total})` : data.message;
    else if (type === "run.finished") end = at;
  }
  if (end !== null) for (const bar of open.values()) bar.to = end;
  return { rows: [...rows.values()], begin, end };
}

/** Draws a run's events into `target`; returns false if there are no rows. */
export function drawEvents(target, events) {
  const { rows, begin, end } = rowsOf(events);
  if (rows.length > 0) drawRows(target, rows, begin, end ?? now());
  return rows.length > 0;
}

function drawRows(target, rows, begin, last, timed = true) {
  const all = Math.max(last - begin, 0.001);
  const text = ({ state, took, units }) =>
    timed && state === "done" ? (units.size > 1 ? `${units.size} × · ` : "") + span(took) : state;
  const bar = ({ from, to, state }) => bit(state, (from - begin) / all, ((to ?? last) - from) / all);
  fill(target, timed && axis(all), items(rows, text, bar));
}

/** Draws journal entries; returns false if they have no times, only an order. */
export function drawHistory(target, history) {
  const rows = new Rows();
  const timed = history.some(({ started_at }) => started_at);
  let [begin, end] = [Infinity, 0];
  history.forEach(({ type, unit, started_at: at, duration_ms: took = 1, message: note = "" }, index) => {
    if (!unit || (timed && !at)) return;
    // Date drops the fraction of a millisecond.
    const from = at ? Date.parse(at) + Number(`0.${/\.\d{3}(\d+)/.exec(at)?.[1] ?? 0}`) : index;
    const [row, state] = [rows.of(unit), OF_JOURNAL[type]];
    Object.assign(row, { state, note, took: row.took + took }).bars.push({ from, to: from + took, state });
    [begin, end] = [Math.min(begin, from), Math.max(end, from + took)];
  });
  drawRows(target, [...rows.values()], begin, end, timed);
  return timed;
}

function items(rows, text, bar) {
  const item = (row) =>
    h(
      "li",
      { title: [row.name, row.note].filter(Boolean).join(": ") },
      h("span.name", row.name),
      h("span.track", { "aria-hidden": "true" }, row.bars.slice(-MAX_BARS).map(bar)),
      h("span", { class: `took ${row.state === "failed" ? "bad" : ""}` }, text(row), h("span.away", ` ${row.note}`)),
    );
  return [
    rows.slice(0, MAX_ROWS).map(item),
    rows.length > MAX_ROWS && h("li", `and ${rows.length - MAX_ROWS} more nodes`),
  ];
}

function bit(state, from, wide) {
  const bar = h("i", { class: STYLES[state] ?? "none" });
  bar.style.setProperty("--from", `${Math.min(from * 100, 99.4)}%`);
  bar.style.setProperty("--wide", `${wide * 100}%`);
  return bar;
}

function axis(all) {
  const power = 10 ** Math.floor(Math.log10(all / 4));
  const step = power * ([1, 2, 5].find((times) => all / (times * power) <= 5) ?? 10);
  const marks = [];
  for (let at = 0; at < all * 0.93; at += step) {
    const mark = h("span", at === 0 ? "0" : span(at));
    mark.style.setProperty("--from", `${(at / all) * 100}%`);
    marks.push(mark);
  }
  return h("li.axis", { "aria-hidden": "true" }, h("span"), h("span.track", marks), h("span.took", span(all)));
}
