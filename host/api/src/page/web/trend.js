// The frame of charts and timelines: it loads their series, and has the time axis, the buttons and the readout.

import { roundDown, stepOf, timeTicks } from "./axis.js";
import { fill, h, setText, svg, throttle } from "./dom.js";
import { moment, now, roughSpan } from "./format.js";
import { followGestures, rangeButtons, TimeRange } from "./range.js";

/** More would be neither readable nor quick to load. */
export const MAX_ITEMS = 12;

const DRAW_MS = 1000;
/** Live updates skip samples that follow each other quickly, and late ones. A reload brings them. */
const RELOAD_MS = 60_000;
const RETRY_MS = 5000;
const PIXELS_PER_INTERVAL = 2;
const PIXELS_PER_TICK = 90;
const MAX_INTERVALS = 900;
const HELP = "Arrow keys move, plus and minus zoom, End returns to the present, Shift with an arrow reads values.";

/** Places `element` at `percent` of its parent, which the style sheet reads as `--at`. */
export function placed(element, percent) {
  element.style.setProperty("--at", `${percent}%`);
  return element;
}

/** Returns the parts of a chart of `series`.
 * - `source` has `sampleOf(name)`, and `connection()`, which changes with each connection and is null without one.
 * - `draw(range)` returns the shapes of the drawing.
 * - `describe(time)` returns the lines of the readout. */
export function trend({ widget, title, source, series, draw, describe }, signal) {
  const drawing = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" });
  const cursor = h("div.cursor", { hidden: true });
  const readout = h("div.readout", { hidden: true });
  const label = { tabindex: "0", role: "application", "aria-label": title, "aria-description": HELP };
  const surface = h("div.drawing", label, drawing, cursor, h("div", { "aria-live": "polite" }, readout));
  const times = h("div.ticks.quiet", { "aria-hidden": "true" });
  const notes = h("p.notes.quiet");

  let loading = null;
  let reloadAt = 0;
  let drawnAt = -Infinity;
  let connection = null;
  let failure = null;
  let pointed = null;

  const loadSoon = throttle(load, 400, signal);
  const drawSoon = throttle(redraw, 40, signal);
  const range = new TimeRange(widget, () => {
    pointed = null;
    showReadout();
    buttons.show();
    drawSoon();
    loadSoon();
  });
  const buttons = rangeButtons(range);
  followGestures(surface, range, (share) => {
    pointed = share;
    showReadout();
  });

  const resizes = new ResizeObserver(drawSoon);
  resizes.observe(surface);
  signal.addEventListener("abort", () => {
    resizes.disconnect();
    loading?.abort();
  });

  async function load() {
    loading?.abort();
    const current = new AbortController();
    loading = current;

    const intervals = Math.min(Math.max(surface.clientWidth / PIXELS_PER_INTERVAL, 100), MAX_INTERVALS);
    const every = stepOf(range.span / intervals);
    // The empty intervals after the end take the live samples until the next reload.
    const to = Math.ceil((range.to + 2 * RELOAD_MS) / every) * every;
    const from = roundDown(range.from, every);
    const results = await Promise.allSettled(series.map((one) => one.load({ from, to, every }, current.signal)));
    if (current.signal.aborted) return;

    loading = null;
    failure = results.find(({ status }) => status === "rejected")?.reason;
    reloadAt = performance.now() + (failure ? RETRY_MS : RELOAD_MS);
    redraw();
  }

  function redraw() {
    drawnAt = performance.now();
    const x = range.placer();
    const ticks = timeTicks(range.from, range.to, Math.max(surface.clientWidth / PIXELS_PER_TICK, 4.5));
    const grid = svg("path", { class: "grid", d: ticks.map(({ at }) => `M${x(at)} 0V100`).join("") });
    const present = range.firstAhead > 0 && svg("path", { class: "present", d: `M${x(now())} 0V100` });
    fill(drawing, grid, draw(range), present);

    // A text at the very edge would be cut off.
    const margin = 2400 / surface.clientWidth;
    const inner = ticks.filter(({ at }) => x(at) > margin && x(at) < 100 - margin);
    fill(
      times,
      inner.map(({ at, text }) => placed(h("span", text), x(at))),
    );
    setText(notes, findNotes().join(" "));
  }

  function findNotes() {
    const found = [...new Set(series.flatMap(({ damage }) => damage))].map((text) => `Incomplete: ${text}.`);
    if (range.end !== null) found.unshift(`Not live: the chart ends at ${moment(range.end)}.`);
    if (failure) found.push(`The history cannot be loaded: ${failure.message}.`);
    if (widget.items.length > MAX_ITEMS) found.push(`Only ${MAX_ITEMS} of ${widget.items.length} series are drawn.`);
    if (series.some(({ hasSummaries }) => hasSummaries)) {
      found.push("Older days have only summaries, which are too coarse for this chart.");
    }
    return found;
  }

  function showReadout() {
    cursor.hidden = pointed === null || series.length === 0;
    readout.hidden = cursor.hidden;
    if (cursor.hidden) return;

    const time = range.from + pointed * range.span;
    const [{ every }] = series;
    const start = series[0].pointAt(time)?.at ?? time;
    const heading = h("p.quiet", moment(start), every > 1000 && ` · ${roughSpan(every)}`);
    placed(cursor, pointed * 100);
    readout.classList.toggle("before", pointed > 0.5);
    fill(readout, heading, describe(time));
  }

  /** Takes the live samples, and reloads or draws when it is due. */
  function update() {
    for (const one of series) {
      const sample = source.sampleOf(one.name);
      // A forecast or a batch of late samples has more points than the one that an update carries.
      const isElsewhere = one.add(sample) && Math.abs(Date.parse(sample.time) - now()) > RELOAD_MS;
      if (isElsewhere) reloadAt = Math.min(reloadAt, performance.now() + RETRY_MS);
    }

    const isReconnected = source.connection() !== connection;
    connection = source.connection();
    if (connection !== null && (isReconnected || (!loading && performance.now() >= reloadAt))) load();
    if (performance.now() - drawnAt >= DRAW_MS) redraw();
  }
  return { buttons: buttons.element, surface, times, notes, update };
}
