// Formats times, durations and states; refreshes relative times.

import { h } from "./dom.js";

const STYLES = {
  completed: "good",
  ready: "good",
  live: "good",
  failed: "bad",
  stopping: "bad",
  unreachable: "bad",
  refused: "bad",
  waits_for_room: "bad",
  running: "busy",
  connecting: "busy",
  suspended: "wait",
  waiting: "wait",
  failing: "bad",
  ended: "good",
  in_sync: "good",
  starting: "busy",
  joining: "busy",
  pending: "wait",
};
let skew = 0;

/** Updates the clock skew from a current host timestamp. */
export function hostTime(at) {
  const ahead = Date.parse(at) - Date.now();
  if (Math.abs(ahead - skew) > 250) skew = ahead;
}

export const now = () => Date.now() + skew;

export const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

export const mark = (style, text) => h(`span.badge.${style}`, text);

export const badge = (state, text = state.replaceAll("_", " ")) => mark(STYLES[state] ?? "none", text);

export const styleOfSeverity = ({ severity }) => (severity === "error" || severity === "critical" ? "bad" : "wait");

export const cut = (text, length = 300) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** Formats a duration in milliseconds. */
export function span(ms) {
  if (ms < 0) return "0 ms";
  if (ms < 1) return `${Math.round(ms * 1000)} µs`;
  if (ms < 10) return `${ms.toFixed(1)} ms`;
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(ms < 10_000 ? 2 : 1)} s`;
  const minutes = Math.floor(ms / 60_000);
  if (minutes < 60) return `${minutes} min ${Math.floor(ms / 1000) % 60} s`;
  return `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

/** Date and time in the browser's time zone. */
export const moment = (at) => new Date(at).toLocaleString("sv");

export const zonedMoment = (at) => new Date(at).toLocaleString("sv", { timeZoneName: "short" });

export const clock = (at) =>
  new Date(at).toLocaleTimeString("en-GB", {
    hour: "2-digit",
    minute: "2-digit",
    second: "2-digit",
    fractionalSecondDigits: 3,
  });

export function ago(at) {
  return h("time", { datetime: at, title: moment(at), "data-ago": at }, agoText(at));
}

/** A live counter of the time since `at`. */
export function since(at) {
  return h("span", { "data-since": at }, span(now() - Date.parse(at)));
}

function agoText(at) {
  const past = now() - Date.parse(at);
  if (past < 5000) return "just now";
  if (past < 86_400_000) return `${roughSpan(past)} ago`;
  return moment(at).slice(0, 16);
}

setInterval(() => {
  for (const element of document.querySelectorAll("[data-ago]")) element.textContent = agoText(element.dataset.ago);
  for (const element of document.querySelectorAll("[data-since]")) {
    element.textContent = span(now() - Date.parse(element.dataset.since));
  }
}, 1000);

/** The suffix of a run id; runs started together share the prefix. */
export const short = (id) => String(id).slice(-8);

export const perSecond = (rate) =>
  `${rate >= 100 ? Math.round(rate).toLocaleString("en") : Number(rate.toPrecision(2))}/s`;

/** Formats a duration in its largest unit. */
export function roughSpan(ms) {
  if (ms < 60_000) return `${Math.floor(ms / 1000)} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.floor(ms / 3_600_000)} h`;
  return `${Math.floor(ms / 86_400_000)} days`;
}

/** Returns a value of a series as a number to draw, or null. The host has decided: what it sends as text is no number. */
export const numberOf = (value) => (value === null || typeof value === "string" ? null : Number(value));

/** Formats a value of a series. Without `decimals`, a fraction is rounded to about four digits. */
export function valueText(value, decimals) {
  if ((value ?? null) === null) return "–";
  if (typeof value === "boolean") return value ? "On" : "Off";
  if (typeof value !== "number") return String(value);
  // Such a number is a statistic, or the browser has rounded it. An exact one is a BigInt.
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return `≈${value}`;

  let text = String(Math.abs(value) >= 1000 ? Math.round(value) : Number(value.toPrecision(4)));
  if (typeof decimals === "number") text = value.toFixed(Math.min(decimals, 20));
  return Number(text) === 0 ? text.replace("-", "") : text;
}

export const withUnit = (text, unit) => (unit ? `${text} ${unit}` : text);
