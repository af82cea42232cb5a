// A state machine: a column for each state with the number of its keys, and an arrow for each row of its table.

import { h, svg } from "./dom.js";
import { plural } from "./format.js";

const COLUMN = 130;
const BOX = { width: 116, height: 46 };
const ROW = 38;
const MAX_LABEL_CHARS = 60;
/** About the width of a character of a label. */
const CHAR = 7;

/** The states in the order in which the table names them, the initial one first. */
function statesOf({ initial, transitions }) {
  const named = [initial, ...transitions.flatMap(({ from, to }) => [from, to].flat())];
  return [...new Set(named.filter((state) => state && state !== "*"))];
}

function labelOf({ when, after, cause }) {
  const time = after && `after ${typeof after === "number" ? `${after} s` : after}`;
  const label = cause ?? ([time, when].filter(Boolean).join(", ") || "any item");
  return label.length > MAX_LABEL_CHARS ? `${label.slice(0, MAX_LABEL_CHARS - 1)}…` : label;
}

/** One arrow passes all states that a row leaves, with a dot at each. */
function drawRow({ starts, end, label }, y) {
  const left = Math.min(end, ...starts);
  const right = Math.max(end, ...starts);
  const head = (side) => svg("path", { class: "arrow", d: `M${end} ${y}l${side * 9}-4.5v9z` });
  const loop = starts.includes(end) && [svg("path", { d: `M${end} ${y + 12}h14a6 6 0 0 0 0-12h-14` }), head(1)];
  return svg(
    "g",
    { class: "transition" },
    svg("path", { d: `M${left} ${y}H${right}` }),
    starts.map((x) => svg("circle", { cx: x, cy: x === end ? y + 12 : y, r: 3.5 })),
    left < end && head(-1),
    right > end && head(1),
    loop,
    svg("text", { x: left + 10, y: y - 8 }, label),
  );
}

/** Draws the machine with the `settings` of a node. Returns null if a tag computes its table. */
export function machineView(settings) {
  if (!Array.isArray(settings.transitions)) return null;

  const states = statesOf(settings);
  const middleOf = (state) => states.indexOf(state) * COLUMN + BOX.width / 2 + 1;
  const rows = settings.transitions
    .filter(({ to }) => to)
    .map((row) => {
      const from = [row.from].flat();
      const leaving = from.includes("*") ? states.filter((state) => state !== row.to) : from;
      return { starts: leaving.map(middleOf), end: middleOf(row.to), label: labelOf(row) };
    });

  const height = BOX.height + (rows.length + 0.6) * ROW;
  const labelEnds = rows.map(({ starts, end, label }) => Math.min(end, ...starts) + 12 + label.length * CHAR);
  const width = Math.max(states.length * COLUMN, ...labelEnds);
  const columns = states.map((state) => {
    const x = middleOf(state);
    const count = svg("text", { class: "count", x, y: 38 });
    const column = svg(
      "g",
      { class: "state", "data-state": state },
      svg("title", {}, state),
      svg("path", { d: `M${x} ${BOX.height}V${height}` }),
      svg("rect", { x: x - BOX.width / 2, y: 1, rx: 6, ...BOX }),
      svg("text", { x, y: 20 }, state.length > 14 ? `${state.slice(0, 13)}…` : state),
      count,
    );
    return { state, column, count };
  });

  const drawing = svg(
    "svg",
    { class: "machine", width, height, role: "group", "aria-label": "The states and their transitions" },
    columns.map(({ column }) => column),
    rows.map((row, index) => drawRow(row, BOX.height + (index + 1) * ROW)),
  );

  function showCounts(byState) {
    for (const { state, column, count } of columns) {
      const keys = Object.hasOwn(byState, state) ? byState[state] : 0;
      count.textContent = plural(keys, "key");
      column.classList.toggle("occupied", keys > 0);
    }
  }
  return { element: h("div#machine", h("h3", "States"), h("div.picture", drawing)), showCounts };
}
