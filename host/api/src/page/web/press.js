// Sends a press to the host, and finds out what it would send and whether it has counted.

import { api } from "./api.js";

const ATTEMPT_MS = 4000;
const PAUSE_MS = 500;
const RETRY_MS = 6000;

/** `crypto.randomUUID` is missing on pages without TLS. */
function randomId() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Returns the number that the host reads in the `text` of a field, or throws why the field does not take it. */
export async function readNumber(source, { widget, name, text }) {
  const query = new URLSearchParams({ widget, name, text });
  return (await api(`${source.path}/number?${query}`, { signal: AbortSignal.timeout(ATTEMPT_MS) })).value;
}

/** Returns the `outcome`, which is `stored`, `refused` or `unknown`, and for a refusal its `problem`. */
export async function sendPress(source, press) {
  // The host counts an id once, so the same request can be repeated safely.
  const body = JSON.stringify({ id: randomId(), seen: source.seen, ...press });
  const options = { method: "POST", body, headers: { "content-type": "application/json" } };
  const deadline = performance.now() + RETRY_MS;

  for (let isFirst = true; performance.now() < deadline; isFirst = false) {
    try {
      await api(`${source.path}/presses`, { ...options, signal: AbortSignal.timeout(ATTEMPT_MS) });
      return { outcome: "stored" };
    } catch (problem) {
      // The refusal of a repetition says nothing about an earlier attempt whose answer was lost.
      const isRefusal = problem.status >= 400 && problem.status < 500;
      if (isRefusal && isFirst) return { outcome: "refused", problem };
    }
    await new Promise((done) => setTimeout(done, PAUSE_MS));
  }
  return { outcome: "unknown" };
}
