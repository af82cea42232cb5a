// Reads, buffers and dispatches host events. Uses fetch, because the key is sent in a header.

import { parseJson, problemOf, request } from "./api.js";
import { hostTime } from "./format.js";
import { untilShown, whileShown } from "./visibility.js";

/** Emits `event` (host event), `runs` (a run status may have changed) and `state` (connection). */
export const bus = new EventTarget();

/** Connection state: `connecting`, `live`, `waiting` (to retry) or `refused`. */
export const stream = { state: "connecting", text: "connecting" };

/** Recent events of all runs, newest last; `{gap}` marks missed events. */
export const recent = [];

const RECENT = 500;
const RUNS = 200;
const EVENTS_OF_RUN = 4000;
/** The host sends a keepalive every 15 s. */
const IDLE_MS = 40_000;
/** A request into a broken network can hang for minutes. */
const CONNECT_MS = 15_000;
const byRun = new Map();

/** The received events of a run, in order. */
export const eventsOf = (run) => byRun.get(run) ?? [];

function set(state, text = state) {
  Object.assign(stream, { state, text });
  bus.dispatchEvent(new Event("state"));
}

function record(entry) {
  recent.push(entry);
  if (recent.length > 2 * RECENT) recent.splice(0, RECENT);
}

function gap(text) {
  record({ gap: text, at: new Date().toISOString() });
  bus.dispatchEvent(new CustomEvent("event", { detail: { type: "gap" } }));
  bus.dispatchEvent(new Event("runs"));
}

function onHostEvent(name, data) {
  if (name === "lagged") return gap(`${data.missed} events were missed: this page fell behind`);
  hostTime(data.at);
  record(data);
  let events = byRun.get(data.run);
  if (!events) {
    events = [];
    byRun.set(data.run, events);
    if (byRun.size > RUNS) byRun.delete(byRun.keys().next().value);
  }
  const ofRun = data.type.startsWith("run.");
  if (ofRun || events.length < EVENTS_OF_RUN) events.push(data);
  bus.dispatchEvent(new CustomEvent("event", { detail: data }));
  if (ofRun) bus.dispatchEvent(new Event("runs"));
}

/** Passes each server-sent event to `onEvent` until the stream ends. Calls `alive` for each chunk. */
export async function readEvents(body, onEvent, alive = () => {}) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let name = "";
  let data = [];
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    alive();
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines) {
      const [, field, text] = /^([^:]*)(?::\s?(.*))?$/.exec(line.replace(/\r$/, "")) ?? [];
      if (line.trim() === "") {
        if (data.length > 0) onEvent(name, parseJson(data.join("\n")));
        name = "";
        data = [];
      } else if (field === "event") name = text;
      else if (field === "data") data.push(text ?? "");
    }
  }
}

/** Waits for a new key; with `ms`, also for that delay or the `online` event. */
async function pause(ms) {
  const over = new AbortController();
  await new Promise((resolve) => {
    addEventListener("key", resolve, { signal: over.signal });
    if (ms === undefined) return;
    setTimeout(resolve, ms);
    addEventListener("online", resolve, { signal: over.signal });
  });
  over.abort();
}

/** Reads the events of `path` until `signal` aborts, and reconnects with exponential backoff.
 * `onState` gets the state of the connection, with the `problem` and the `wait` in ms if it has ended.
 * A connection is given up after `idleMs` of silence, and when `onEvent` throws. */
export async function keepReading(path, { onEvent, onState = () => {}, idleMs, maxWaitMs, signal }) {
  let failures = 0;
  while (!signal?.aborted) {
    const stop = new AbortController();
    signal?.addEventListener("abort", () => stop.abort(), { signal: stop.signal });
    let problem = null;
    let watch;
    const alive = () => {
      clearTimeout(watch);
      watch = setTimeout(() => stop.abort(), idleMs);
    };

    try {
      onState("connecting");
      watch = setTimeout(() => stop.abort(), CONNECT_MS);
      const response = await request(path, { signal: whileShown(stop.signal) });
      if (!response.ok) throw await problemOf(response);
      failures = 0;
      onState("live");
      alive();
      await readEvents(response.body, onEvent, alive);
    } catch (error) {
      problem = error;
    }
    clearTimeout(watch);
    stop.abort();

    if (problem?.status === 401 || problem?.status === 403) {
      onState("refused", { problem });
      await pause();
    } else if (document.hidden) {
      await untilShown();
    } else {
      failures += 1;
      const wait = Math.min(maxWaitMs, 400 * 2 ** failures) * (0.5 + Math.random() / 2);
      onState("waiting", { problem, wait });
      await pause(wait);
    }
  }
}

/** Streams the events of the host's runs. */
export function follow() {
  let wasLive = false;
  function onState(state, { wait } = {}) {
    if (state === "live") {
      if (wasLive) gap("the connection was lost: events may be missing");
      wasLive = true;
    }
    set(state, state === "waiting" ? `reconnecting in ${Math.ceil(wait / 1000)} s` : state);
  }
  return keepReading("/events", { onEvent: onHostEvent, onState, idleMs: IDLE_MS, maxWaitMs: 20_000 });
}
