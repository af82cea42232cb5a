// The connection of a panel, and its present values. It decides whether a value is still current.

import { pathOf } from "./api.js";
import { keepReading } from "./events.js";
import { hostTime } from "./format.js";

/** The host sends an update at least once a second. */
const SILENCE_MS = 3000;
const MAX_WAIT_MS = 3000;
const NUMERIC_KINDS = ["gauge", "chart", "number"];

/** Returns the value of a sample with its state: `good`, `uncertain`, `stale`, `bad`, `missing` or `offline`.
 * Its quality, and its `truth` of true, false or null, are as the host has read them. */
export function judge(sample, { isLive, staleS }) {
  if (!sample) return { value: null, truth: null, state: "missing" };
  const ageMs = sample.age_s * 1000 + performance.now() - sample.arrivedAt;

  let state = sample.quality;
  if (!isLive) state = "offline";
  else if (state !== "bad" && ageMs > (staleS ?? sample.stale_after_s ?? Infinity) * 1000) state = "stale";
  return { value: sample.value, truth: sample.truth, state, ageMs };
}

export class PanelSource {
  layout = null;
  alarms = null;
  /** The host's time of the last update. */
  seen = null;
  /** Why the last connection has ended, if the host has said so. */
  problem = null;
  #samples = new Map();
  #connections = 0;
  /** When the last update of this connection arrived, by the steady clock and by the wall clock. */
  #heard = null;
  #leastDelay = Infinity;
  #awaitsAllValues = false;

  constructor(name) {
    this.path = pathOf("panels", name);
    this.historyPath = `${this.path}/history`;
  }

  /** The steady clock stops while some tablets sleep, so a jump of the wall clock is silence, too. */
  get isLive() {
    if (!this.#heard) return false;
    return Math.max(performance.now() - this.#heard.steady, Date.now() - this.#heard.wall) < SILENCE_MS;
  }

  get mayOperate() {
    return this.isLive && this.layout.may_operate;
  }

  connection() {
    return this.isLive ? this.#connections : null;
  }

  sampleOf(name) {
    return this.#samples.get(name);
  }

  readingOf(name, widget) {
    const sample = this.#samples.get(name);
    const reading = judge(sample, { isLive: this.isLive, staleS: widget.stale_s });

    // Only the widget shows whether a text such as `21.50` is a measurement or a version.
    const isMeasured = NUMERIC_KINDS.includes(widget.kind) || widget.unit || typeof widget.decimals === "number";
    if (isMeasured) reading.value = sample?.number ?? reading.value;
    return reading;
  }

  /** Follows the panel for ever. `onChange` is called after each event and each change of the connection. */
  follow(onLayout, onChange) {
    const onEvent = (name, data) => {
      // After a sleep, the events that were on their way would pass for new ones.
      if (this.#heard && !this.isLive) throw new Error("the connection was silent");

      if (name === "layout") {
        this.layout = data;
        this.#awaitsAllValues = true;
        onLayout(data);
      }
      if (name === "update") this.#take(data);
      onChange();
    };

    const onState = (state, { problem } = {}) => {
      this.#heard = null;
      this.#leastDelay = Infinity;
      if (state === "live") this.#connections += 1;
      if (state !== "connecting") this.problem = problem?.status ? problem : null;
      onChange();
    };
    return keepReading(`${this.path}/events`, { onEvent, onState, idleMs: SILENCE_MS, maxWaitMs: MAX_WAIT_MS });
  }

  #take({ now, values, alarms }) {
    const arrivedAt = performance.now();

    // On a slow network, the updates can keep coming and still fall further and further behind.
    const delay = arrivedAt - Date.parse(now);
    this.#leastDelay = Math.min(this.#leastDelay, delay);
    if (delay - this.#leastDelay > SILENCE_MS) throw new Error("the updates are late");

    if (this.#awaitsAllValues) this.#samples.clear();
    this.#awaitsAllValues = false;
    for (const [name, sample] of Object.entries(values)) this.#samples.set(name, { ...sample, arrivedAt });

    this.alarms = alarms ?? this.alarms;
    this.seen = now;
    this.#heard = { steady: arrivedAt, wall: Date.now() };
    hostTime(now);
  }
}
