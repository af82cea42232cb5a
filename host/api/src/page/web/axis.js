// The steps of time that charts use, and the ticks of their axes.

import { roundUp } from "./drawing.js";

const MINUTE_MS = 60_000;
const DAY_MS = 1440 * MINUTE_MS;
const SIXTIETHS = [1, 2, 5, 10, 15, 30];
const STEPS_MS = [
  ...SIXTIETHS.map((seconds) => seconds * 1000),
  ...SIXTIETHS.map((minutes) => minutes * MINUTE_MS),
  ...[1, 2, 3, 6, 12, 24].map((hours) => hours * 60 * MINUTE_MS),
];

/** The shortest round step of at least `ms`, but at most a day. */
export const stepOf = (ms) => STEPS_MS.find((step) => step >= ms) ?? DAY_MS;

/** Returns the last round time of the browser's time zone up to `time`. `step` is one that `stepOf` returns. */
export function roundDown(time, step) {
  const date = new Date(time);
  const sinceMidnight = ((date.getHours() * 60 + date.getMinutes()) * 60 + date.getSeconds()) * 1000;
  return date.setHours(0, 0, 0, Math.floor(sinceMidnight / step) * step);
}

const dayText = (date) => date.toLocaleDateString("en-GB", { day: "numeric", month: "short" });

/** Returns at most about `count` round times of the browser's time zone, each with its text. */
export function timeTicks(from, to, count) {
  const least = (to - from) / count;
  if (least > DAY_MS / 2) return calendarTicks(from, to, least / DAY_MS);

  const step = stepOf(least);
  const ticks = [];
  const date = new Date(from);
  const sinceMidnight = ((date.getHours() * 60 + date.getMinutes()) * 60 + date.getSeconds()) * 1000;

  // Counting in the time of the wall clock keeps the ticks round across a change to summer time.
  for (let wall = Math.floor(sinceMidnight / step) * step; ; wall += step) {
    const tick = new Date(date.getFullYear(), date.getMonth(), date.getDate(), 0, 0, wall / 1000);
    if (tick > to) return ticks;
    if (tick < from) continue;
    const time = tick.toLocaleTimeString("en-GB").slice(0, step < MINUTE_MS ? 8 : 5);
    ticks.push({ at: tick.getTime(), text: wall % DAY_MS === 0 ? dayText(tick) : time });
  }
}

function calendarTicks(from, to, leastDays) {
  const days = [1, 2, 4, 7, 14].find((step) => step >= leastDays);
  const months = [1, 2, 3, 6].find((step) => step * 31 >= leastDays) ?? 12;
  const ticks = [];
  const date = new Date(from);

  for (date.setHours(24, 0, 0, 0); date <= to; date.setDate(date.getDate() + 1)) {
    const at = date.getTime();
    if (days) {
      // Day 4 of the epoch is a Monday.
      const day = Date.UTC(date.getFullYear(), date.getMonth(), date.getDate()) / DAY_MS - 4;
      if (day % days === 0) ticks.push({ at, text: dayText(date) });
    } else if (date.getDate() === 1 && date.getMonth() % months === 0) {
      ticks.push({ at, text: date.toLocaleDateString("en-GB", { month: "short", year: "numeric" }) });
    }
  }
  return ticks;
}

/** Returns a scale with round ends that covers `low` to `high`, and its ticks. */
export function valueScale(low, high) {
  const isFlat = high - low <= Math.abs(high) * 1e-9;
  const margin = isFlat ? Math.abs(high) / 100 || 1 : 0;
  const step = roundUp((high - low + 2 * margin) / 6);
  const first = Math.floor((low - margin) / step);
  const last = Math.ceil((high + margin) / step);

  const ticks = Array.from({ length: last - first + 1 }, (_, at) => Number(((first + at) * step).toPrecision(12)));
  return { bottom: first * step, top: last * step, ticks };
}
