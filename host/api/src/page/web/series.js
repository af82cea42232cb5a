// The history of one series in a range of time: loaded from the host by intervals, and continued with live samples.

import { api } from "./api.js";
import { runsOf } from "./drawing.js";
import { numberOf } from "./format.js";

const HOUR_MS = 3_600_000;
/** The span of a summary, unless it is that of a whole hour. */
const SUMMARY_MS = HOUR_MS / 4;
const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone ?? "UTC";
const TIMEOUT_MS = 20_000;
/** A browser opens six connections to a host. Streams need two of them, and a press must never wait for one. */
const LANES = 2;
/** A line breaks where samples are this many times further apart than usual. */
const GAP_FACTOR = 3;

const lanes = Array.from({ length: LANES }, () => Promise.resolve());
let requests = 0;

/** Sends a request after those before it in its lane. */
function queued(path, signal) {
  requests += 1;
  const lane = requests % LANES;
  const answer = lanes[lane].then(() =>
    api(path, { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) }),
  );
  const ignore = () => {};
  lanes[lane] = answer.then(ignore, ignore);
  return answer;
}

export class Series {
  /** One point for each interval. Live samples change the points, and never add one. */
  points = [];
  every = 1000;
  damage = [];
  hasSummaries = false;
  /** The samples that arrive during a load, which its answer may lack. */
  #arrived = null;
  #latest = null;
  /** The end of the last interval. */
  #end = 0;

  constructor(path, name) {
    this.path = path;
    this.name = name;
  }

  async load({ from, to, every }, signal) {
    const times = { from: new Date(from).toISOString(), to: new Date(to).toISOString() };
    const query = new URLSearchParams({ name: this.name, ...times, every: every / 1000, timezone: ZONE });
    const arrived = [];
    this.#arrived = arrived;

    try {
      const answer = await queued(`${this.path}?${query}`, signal);
      this.points = answer.points.map(({ time, count, bad, min, max, mean, last }) => {
        return { at: Date.parse(time), count, bad, min: numberOf(min), max: numberOf(max), mean: numberOf(mean), last };
      });
      this.every = every;
      this.#end = to;
      this.damage = answer.damage;
      this.hasSummaries = answer.has_summaries;
      for (const sample of arrived) this.#merge(sample);
    } finally {
      if (this.#arrived === arrived) this.#arrived = null;
    }
  }

  /** An interval is shorter or longer than `every` when the clocks change. */
  pointAt(time) {
    return time < this.#end ? this.points.findLast(({ at }) => at <= time) : undefined;
  }

  /** Adds the present sample of the series, and returns whether it is new. */
  add(sample) {
    if (!sample || sample === this.#latest) return false;
    this.#latest = sample;
    this.#arrived?.push(sample);
    this.#merge(sample);
    return true;
  }

  #merge({ time, value, quality, number = numberOf(value) }) {
    const point = this.pointAt(Date.parse(time));
    if (!point) return;
    if (quality === "bad") {
      point.bad += 1;
      point.last = null;
      return;
    }

    point.count += 1;
    point.last = value;
    if (number === null) return;
    point.min = Math.min(point.min ?? number, number);
    point.max = Math.max(point.max ?? number, number);
    point.mean = (point.mean ?? number) + (number - (point.mean ?? number)) / point.count;
  }

  /** Returns the points with numbers, split at bad samples and at gaps. `staleS` is the longest silence, if known. */
  runs(staleS) {
    const points = this.points.filter(({ mean, bad }) => mean !== null || bad > 0);
    const longest = staleS ? this.every + staleS * 1000 : GAP_FACTOR * usualDistance(points);
    const isSummary = ({ at }) => this.hasSummaries && Math.ceil(at / SUMMARY_MS) * SUMMARY_MS < at + this.every;

    const isJoined = (before, point) => {
      if (before.bad > 0 || point.mean === null) return false;
      const distance = point.at - before.at;
      return distance <= longest || (isSummary(before) && distance <= HOUR_MS);
    };
    return runsOf(points, isJoined).filter(([first]) => first.mean !== null);
  }
}

/** The median of the distances between neighbours. */
function usualDistance(points) {
  const distances = points.slice(1).map((point, before) => point.at - points[before].at);
  distances.sort((a, b) => a - b);
  return distances[Math.floor((distances.length - 1) / 2)] ?? 0;
}
