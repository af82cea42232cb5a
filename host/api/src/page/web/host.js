// Host status and connection state in the page header.

import { api } from "./api.js";
import { byId, throttle, fill, h } from "./dom.js";
import { bus, stream } from "./events.js";
import { badge } from "./format.js";
import { promptKey, setKey, key } from "./key.js";

/** The last `/ready` response: `{status, running, pending, suspended}`. */
export const host = { status: "connecting" };

function show() {
  const button = key() ? h("button.plain#forget", { onclick: forget }, "Forget the key")
    : stream.state === "refused" && h("button.plain", { onclick: promptKey }, "Enter a key");
  fill(byId("standing"), badge(host.status), h("span#stream", { title: "Live event stream" }, badge(stream.state, stream.text)), button);
  bus.dispatchEvent(new Event("host"));
}

function forget() {
  setKey(null);
  location.reload();
}

async function poll() {
  try {
    const response = await fetch("/ready", { cache: "no-store", credentials: "omit" });
    Object.assign(host, await response.json());
  } catch {
    Object.assign(host, { status: "unreachable", running: null, pending: null, suspended: null });
  }
  show();
}

/** Polls the host periodically and on run events. */
export async function watchHost() {
  const soon = throttle(poll, 800);
  bus.addEventListener("runs", soon);
  bus.addEventListener("state", () => (show(), soon()));
  addEventListener("key", show);
  setInterval(() => document.hidden || soon(), 10_000);
  await poll();
  const health = await api("/health").catch(() => null);
  if (health) fill(byId("foot"), `Kailash ${health.version}`);
}
