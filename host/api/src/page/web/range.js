// The range of time that a chart shows, and the buttons, gestures and keys that change it.

import { h } from "./dom.js";
import { now, roughSpan } from "./format.js";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MIN_SPAN_MS = 30_000;
const MAX_SPAN_MS = 730 * DAY_MS;
const PRESETS = new Map([
  [HOUR_MS, "1 h"],
  [8 * HOUR_MS, "8 h"],
  [DAY_MS, "1 day"],
  [7 * DAY_MS, "1 week"],
  [30 * DAY_MS, "30 days"],
  [365 * DAY_MS, "1 year"],
]);
/** A finger that moves less than this many pixels taps. */
const DRAG_PX = 6;

export class TimeRange {
  /** The end of a range in the past, or null while the range follows the present. */
  end = null;

  constructor({ span_s, ahead_s }, onChange) {
    this.firstSpan = (span_s + ahead_s) * 1000;
    this.span = this.firstSpan;
    this.firstAhead = ahead_s * 1000;
    this.onChange = onChange;
  }

  /** The future shrinks with a zoom, or it would push the present out of the chart. */
  get ahead() {
    return this.firstAhead * Math.min(1, this.span / this.firstSpan);
  }

  get to() {
    return this.end ?? now() + this.ahead;
  }

  get from() {
    return this.to - this.span;
  }

  /** Returns where `time` is, from 0 to 100. */
  placer() {
    const { from, span } = this;
    return (time) => ((time - from) / span) * 100;
  }

  set(span, end) {
    this.span = span;
    this.end = end !== null && end < now() + this.firstAhead ? Math.max(end, span) : null;
    this.onChange();
  }

  pan(share) {
    this.set(this.span, this.to + share * this.span);
  }

  /** Keeps the time at the share `anchor` of the width in its place. Without one, a live range stays live. */
  zoom(factor, anchor) {
    const span = Math.min(Math.max(this.span * factor, MIN_SPAN_MS), MAX_SPAN_MS);
    if (anchor === undefined && this.end === null) this.set(span, null);
    else this.set(span, this.to + (span - this.span) * (1 - (anchor ?? 0.5)));
  }
}

/** Returns the buttons of `range`, and a function that updates them. */
export function rangeButtons(range) {
  const button = (text, label, onclick) =>
    h("button", { type: "button", "aria-label": label, title: label, onclick }, text);
  const ownPast = range.firstSpan - range.firstAhead;
  const spans = new Map(PRESETS);
  spans.delete(ownPast);
  spans.set(range.firstSpan, PRESETS.get(ownPast) ?? roughSpan(ownPast));

  const zoomed = h("option", { value: "", hidden: true });
  const options = [...spans].sort(([a], [b]) => a - b).map(([span, text]) => h("option", { value: span }, text));
  const onchange = () => range.set(Number(presets.value), null);
  const presets = h("select", { name: "range", "aria-label": "Range", onchange }, zoomed, options);
  const live = button("Live", "Live", () => range.set(range.span, null));
  const element = h(
    "div.range",
    presets,
    button("‹", "Earlier", () => range.pan(-0.5)),
    button("›", "Later", () => range.pan(0.5)),
    button("−", "Zoom out", () => range.zoom(2)),
    button("+", "Zoom in", () => range.zoom(0.5)),
    live,
  );

  function show() {
    zoomed.textContent = roughSpan(range.span);
    presets.value = spans.has(range.span) ? range.span : "";
    live.ariaPressed = String(range.end === null);
  }
  show();
  return { element, show };
}

/** Lets the user drag, pinch and type on `surface`. `point` gets the share of the width to read out, or null. */
export function followGestures(surface, range, point) {
  const pointers = new Map();
  let isDragging = false;
  const shareOf = (x) => {
    const { left, width } = surface.getBoundingClientRect();
    return Math.min(Math.max((x - left) / width, 0), 1);
  };

  surface.addEventListener("pointerdown", ({ pointerId, clientX, button }) => {
    if (button !== 0) return;
    surface.setPointerCapture(pointerId);
    pointers.set(pointerId, clientX);
    isDragging = pointers.size > 1;
    point(shareOf(clientX));
  });

  surface.addEventListener("pointermove", ({ pointerId, clientX }) => {
    const before = pointers.get(pointerId);
    if (before === undefined) return point(shareOf(clientX));
    if (!isDragging && Math.abs(clientX - before) < DRAG_PX) return;
    isDragging = true;
    pointers.set(pointerId, clientX);

    const other = [...pointers].find(([id]) => id !== pointerId)?.[1];
    if (other === undefined) return range.pan((before - clientX) / surface.clientWidth);
    const distance = (x) => Math.max(Math.abs(x - other), DRAG_PX);
    range.zoom(distance(before) / distance(clientX), shareOf(other));
  });

  surface.addEventListener("pointerup", ({ pointerId }) => pointers.delete(pointerId));
  surface.addEventListener("pointercancel", ({ pointerId }) => {
    pointers.delete(pointerId);
    point(null);
  });
  // A finger leaves when it is lifted, and only then can its readout be seen.
  surface.addEventListener("pointerleave", ({ pointerType }) => pointerType === "mouse" && point(null));
  surface.addEventListener("blur", () => point(null));

  // The plain wheel scrolls the page. A pinch on a touchpad arrives as the wheel with Ctrl.
  const onWheel = (event) => {
    if (!event.ctrlKey) return;
    event.preventDefault();
    range.zoom(Math.exp(Math.min(Math.max(event.deltaY, -40), 40) / 100), shareOf(event.clientX));
  };
  surface.addEventListener("wheel", onWheel, { passive: false });

  followKeys(surface, range, point);
}

function followKeys(surface, range, point) {
  let share = 1;
  surface.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];

    if (direction && event.shiftKey) {
      share = Math.min(Math.max(share + direction / 50, 0), 1);
      point(share);
    } else if (direction) range.pan(direction / 4);
    else if (event.key === "+" || event.key === "=") range.zoom(0.5);
    else if (event.key === "-") range.zoom(2);
    else if (event.key === "End") range.set(range.span, null);
    else if (event.key === "Escape") point(null);
    else return;
    event.preventDefault();
  });
}
