// The cameras of a panel. They share one connection, because a browser has only a few.

import { keepReading } from "./events.js";
import { titleOf } from "./indicators.js";
import { STALLED_MS, screenOf } from "./video.js";

const IDLE_MS = 5000;
/** A stream has only the videos that existed when it was opened, so it is opened again for a silent camera. */
const REOPEN_MS = 15_000;

const cameras = new Set();
let connection = null;

function connect(source) {
  let openedAt = 0;
  function onState(state) {
    if (state === "live") openedAt = performance.now();
  }

  function onEvent(_, event) {
    for (const camera of cameras) {
      // A node can have several outputs with frames. The first one that arrives is shown.
      if (!camera.from && event.from?.startsWith(`${camera.node}.`)) camera.from = event.from;
      if (camera.from === event.from) {
        camera.heardAt = performance.now();
        camera.screen.show(event);
      }
      if (performance.now() - Math.max(camera.heardAt, openedAt) > REOPEN_MS) throw new Error("a camera is silent");
    }
  }

  const stop = new AbortController();
  keepReading(`${source.path}/video`, { onEvent, onState, idleMs: IDLE_MS, maxWaitMs: IDLE_MS, signal: stop.signal });
  return stop;
}

export function camera(widget, source, signal) {
  const screen = screenOf(titleOf(widget), signal);
  const own = { node: widget.camera, from: null, heardAt: -Infinity, screen };
  cameras.add(own);
  connection ??= connect(source);

  signal.addEventListener("abort", () => {
    cameras.delete(own);
    if (cameras.size > 0) return;
    connection.abort();
    connection = null;
  });

  function update() {
    if (performance.now() - own.heardAt > STALLED_MS) screen.say(source.isLive ? "No signal" : "Not live");
  }
  return { element: screen.element, update };
}
