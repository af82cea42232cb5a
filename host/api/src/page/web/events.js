// Reads, buffers and dispatches host events. Uses fetch, because the key is sent in a header.

import { problemOf, request } from "./api.js";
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
        if (data.length > 0) onEvent(name, JSON.parse(data.join("\n")));
        name = "";
        data = [];
      } else if (field === "event") name = text;
      else if (field === "data") data.push(text ?? "");
    }
  }
}

/** Waits for a new key; with `ms`, also for that delay or the `online` event. */
function pause(ms) {
  return new Promise((resolve) => {
    addEventListener("key", resolve, { once: true });
    if (ms === undefined) return;
    setTimeout(resolve, ms);
    addEventListener("online", resolve, { once: true });
  });
}

/** Streams events; reconnects with exponential backoff. */
export async function follow() {
  let failures = 0;
  let before = false;
  for (;;) {
    const stop = new AbortController();
    const signal = whileShown(stop.signal);
    let watch;
    const alive = () => {
      clearTimeout(watch);
      watch = setTimeout(() => stop.abort(), IDLE_MS);
    };
    try {
      set("connecting");
      const response = await request("/events", { signal });
      if (!response.ok) throw await problemOf(response);
      if (before) gap("the connection was lost: events may be missing");
      before = true;
      failures = 0;
      set("live");
      alive();
      await readEvents(response.body, onHostEvent, alive);
    } catch (error) {
      if (error.status === 401 || error.status === 403) {
        set("refused");
        await pause();
        continue;
      }
    } finally {
      clearTimeout(watch);
      stop.abort();
    }
    if (document.hidden) {
      await untilShown();
      continue;
    }
    failures += 1;
    const wait = Math.min(20_000, 400 * 2 ** failures) * (0.5 + Math.random() / 2);
    set("waiting", `reconnecting in ${Math.ceil(wait / 1000)} s`);
    await pause(wait);
  }
}
