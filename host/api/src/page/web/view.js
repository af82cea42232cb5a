// What the views on demand share: polling, and drawing without losing the focus.

import { add, fill, h } from "./dom.js";
import { problemBox } from "./problem.js";

const POLL_MS = 1000;

export function size(bytes) {
  const power = Math.min(3, Math.floor(Math.log10(Number(bytes) || 1) / 3));
  return `${(Number(bytes) / 1000 ** power).toFixed(power && 1)} ${["B", "kB", "MB", "GB"][power]}`;
}

/** On a phone, each cell shows the name of its column. */
export function table(label, columns, rows) {
  if (rows.length === 0) return h("p.empty", `No ${label}.`);
  return h("table.records", { "aria-label": label }, h("thead", h("tr", columns.map((name) => h("th", { scope: "col" }, name)))),
    h("tbody", rows.map((cells) => h("tr", cells.map((cell, at) => h("td", { "data-column": columns[at] }, h("span", cell)))))));
}

/** Returns a page that shows a list, or the item that the route names. Each view fills `main`, which has its heading,
 * and returns a function that refreshes it. */
export function polledPage(styles, listView, itemView) {
  const styled = new Promise((done) => add(document.head, h("link", { rel: "stylesheet", href: styles, onload: done, onerror: done })));
  return async (main, { parts: [, name], query }, signal) => {
    await styled;
    if (signal.aborted) return;
    const notice = h("div.notices");
    add(main, notice);
    await poll(name && itemView ? itemView(main, name, signal, query) : listView(main, signal, query), notice, signal);
  };
}

async function poll(refresh, notice, signal) {
  for (let first = true; !signal.aborted; first = false) {
    try {
      if (first || !document.hidden) await refresh().then(() => fill(notice));
    } catch (problem) {
      if (signal.aborted) return;
      // An alert that is replaced is read out again.
      if (notice.querySelector("strong")?.textContent !== problem.message) fill(notice, problemBox(problem));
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
    if (shown === (shown = JSON.stringify(data))) return;
    const focused = into.contains(document.activeElement) && document.activeElement.dataset.focus;
    fill(into, draw(data));
    [...into.querySelectorAll("[data-focus]")].find((element) => element.dataset.focus === focused)?.focus({ preventScroll: true });
  };
}
