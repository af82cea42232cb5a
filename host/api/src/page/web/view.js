// What the views share: polling, tables, actions, and drawing without losing the focus.

import { add, announce, fill, h } from "./dom.js";
import { problemBox } from "./problem.js";

const POLL_MS = 1000;

export function size(bytes) {
  const power = Math.min(3, Math.floor(Math.log10(Number(bytes) || 1) / 3));
  return `${(Number(bytes) / 1000 ** power).toFixed(power && 1)} ${["B", "kB", "MB", "GB"][power]}`;
}

/** On a phone, each cell shows the name of its column. */
export function table(label, columns, rows) {
  if (rows.length === 0) return h("p.empty", `No ${label}.`);
  const heads = columns.map((name) => h("th", { scope: "col" }, name));
  const row = (cells) =>
    h(
      "tr",
      cells.map((cell, at) => h("td", { "data-column": columns[at] }, h("span", cell))),
    );
  return h("table.records", { "aria-label": label }, h("thead", h("tr", heads)), h("tbody", rows.map(row)));
}

/** Shows pairs of a name and a value. */
export function tiles(pairs) {
  return h(
    "dl.tiles",
    pairs.map(([name, value]) => h("div.tile", h("dt", name), h("dd", {}, value ?? "–"))),
  );
}

/** Returns a place for refusals, and a function that makes the buttons whose refusals it shows.
 * A button runs `act` after the `question`, if it has one. Its `subject` tells it from those with the same text. */
export function actions(signal) {
  const refusal = h("div.notices");
  const running = new Set();
  const button = (text, subject, act, question) => {
    const label = `${text} ${subject}`;
    async function onclick() {
      if (running.has(label) || (question && !confirm(question))) return;
      running.add(label);
      fill(refusal);
      try {
        // An action returns false if the user has cancelled it.
        if ((await act()) !== false) announce(`${label}: done`);
        dispatchEvent(new Event("acted"));
      } catch (problem) {
        if (!signal.aborted) fill(refusal, problemBox(problem)).scrollIntoView({ block: "nearest" });
      }
      running.delete(label);
    }
    return h(
      question ? "button.grave" : "button",
      { type: "button", onclick, "aria-label": label, "data-focus": label },
      text,
    );
  };
  return { refusal, button };
}

/** Returns a page that shows a list, or the item that the route names. Each view fills `main`, which has its heading,
 * and returns a function that refreshes it. */
export function polledPage(listView, itemView) {
  return async (main, { parts: [, name], query }, signal) => {
    const notice = h("div.notices");
    add(main, notice);
    await poll(name && itemView ? itemView(main, name, signal, query) : listView(main, signal, query), notice, signal);
  };
}

async function poll(refresh, notice, signal) {
  let shown = null;
  for (let first = true; !signal.aborted; first = false) {
    try {
      if (first || !document.hidden) {
        // A view returns false if nothing will change.
        if ((await refresh()) === false) return;
        shown = null;
        if (notice.hasChildNodes()) fill(notice);
      }
    } catch (problem) {
      if (signal.aborted) return;
      // An alert that is replaced is read out again.
      if (shown !== problem.message) fill(notice, problemBox(problem));
      shown = problem.message;
      // A new key shows the page again.
      if (problem.status === 401 || problem.status === 403) return;
    }
    await new Promise((done) => setTimeout(done, POLL_MS));
  }
}

/** Returns a function that draws `into` when `data` has changed, and keeps the focus. */
export function redraw(into, draw) {
  let shown;
  return (data) => {
    const text = JSON.stringify(data);
    if (text === shown) return;
    shown = text;
    const focused = into.contains(document.activeElement) && document.activeElement.dataset.focus;
    fill(into, draw(data));
    const successor = [...into.querySelectorAll("[data-focus]")].find((element) => element.dataset.focus === focused);
    successor?.focus({ preventScroll: true });
  };
}

/** Returns a function that shows a list of entries in `into`, and returns their parts. `create(entry, signal)` makes
 * a part with an `element`. A part stays untouched while `identify` finds its entry, so it keeps focus and input. */
export function keyedList(into, create, identify = (entry) => entry) {
  let shown = new Map();
  return (entries) => {
    const wanted = new Map(entries.map((entry) => [JSON.stringify(identify(entry)), entry]));
    for (const [id, { part, stop }] of shown) {
      if (wanted.has(id)) continue;
      stop.abort();
      part.element.remove();
    }

    const next = new Map();
    for (const [id, entry] of wanted) {
      const stop = new AbortController();
      const kept = shown.get(id) ?? { part: create(entry, stop.signal), stop };
      const occupant = into.children[next.size] ?? null;
      if (occupant !== kept.part.element) into.insertBefore(kept.part.element, occupant);
      next.set(id, kept);
    }
    shown = next;
    return [...next.values()].map(({ part }) => part);
  };
}
