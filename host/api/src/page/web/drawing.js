// What plots and charts share: lines with gaps, areas, and the look of each series.
// Coordinates run from 0 to 100 in both directions, and the drawing is stretched to its box.

import { svg } from "./dom.js";

const STYLES = 6;

/** The smallest of 1, 2 or 5 times a power of ten that is at least `value`. */
export function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return power * ([1, 2, 5].find((times) => times * power >= value) ?? 10);
}

/** Returns the classes of a series. When the colours repeat, they get other patterns. */
export const styleOfSeries = (index) =>
  `colour-${index % STYLES} dashes-${(index + Math.floor(index / STYLES)) % STYLES}`;

/** A piece of a series' line, for a legend. */
export const swatch = (index) =>
  svg(
    "svg",
    { class: `swatch ${styleOfSeries(index)}`, viewBox: "0 0 30 10", "aria-hidden": "true" },
    svg("path", { d: "M2 5H28" }),
  );

/** Splits `points` wherever two neighbours are not joined. */
export function runsOf(points, isJoined) {
  const runs = [];
  for (const point of points) {
    const run = runs.at(-1);
    if (run && isJoined(run.at(-1), point)) run.push(point);
    else runs.push([point]);
  }
  return runs;
}

const through = (places) => `M${places.map(([x, y]) => `${x.toFixed(2)} ${y.toFixed(2)}`).join("L")}`;

/** Returns the paths of a line. `place` gives the x and y of a point. */
export function line(runs, place) {
  const paths = runs.map((run) => through(run.map(place)));

  // A line without length is drawn as a dot.
  const dots = paths.filter((_, at) => runs[at].length === 1).map((path) => `${path}h0`);
  return [svg("path", { d: paths.join("") }), svg("path", { class: "dots", d: dots.join("") })];
}

/** Returns the path of the area between two lines. */
export function area(style, runs, placeLow, placeHigh) {
  const outlines = runs.map((run) => `${through([...run.map(placeHigh), ...run.map(placeLow).reverse()])}Z`);
  return svg("path", { class: style, d: outlines.join("") });
}
