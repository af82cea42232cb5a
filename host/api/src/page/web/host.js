// The state of the host, for the header and the overview: readiness, failing flows and open alerts.

import { api } from "./api.js";
import { byId, fill, h, link, throttle } from "./dom.js";
import { bus, stream } from "./events.js";
import { badge, mark, plural, styleOfSeverity } from "./format.js";
import { forgetKey, key, promptKey } from "./key.js";

const POLL_MS = 5000;

/** The last `/ready` response, with `flows` and the active `alerts`. Those two are null while they are unknown. */
export const host = { status: "connecting", flows: null, alerts: null };

/** The routes that the current key may not read. */
const refused = new Set();

export const failingFlows = () => (host.flows ?? []).filter(({ health }) => health === "failing");
export const openAlerts = () => (host.alerts ?? []).filter(({ acknowledged }) => !acknowledged);

let drawn;

function show() {
  const flows = failingFlows().length;
  const alerts = openAlerts();
  const alertStyle = alerts.some((alert) => styleOfSeverity(alert) === "bad") ? "bad" : "wait";
  const state = JSON.stringify([host.status, flows, alerts.length, alertStyle, stream, key()]);
  bus.dispatchEvent(new Event("host"));
  // Drawing again would take the focus from a link.
  if (state === drawn) return;
  drawn = state;
  const hasTrouble = flows + alerts.length > 0;
  const keyButton = key()
    ? h("button.plain#forget", { onclick: forgetKey }, "Forget the key")
    : stream.state === "refused" && h("button.plain", { onclick: promptKey }, "Enter a key");
  fill(
    byId("standing"),
    flows > 0 && h("a#failing", { href: link(["flows"]) }, mark("bad", plural(flows, "failing flow"))),
    alerts.length > 0 && h("a#alerting", { href: link(["alerts"]) }, mark(alertStyle, plural(alerts.length, "alert"))),
    h("span", { class: hasTrouble && host.status === "ready" && "away" }, badge(host.status)),
    h(
      "span#stream",
      { title: "Live event stream", class: stream.state === "live" && "away" },
      badge(stream.state, stream.text),
    ),
    keyButton,
  );
}

/** Reads a field of a route, but never prompts for a key. */
export async function read(path, field) {
  if (stream.state !== "live" || refused.has(path)) return null;
  try {
    return (await api(path))[field];
  } catch (problem) {
    if (problem.status === 403) refused.add(path);
    return null;
  }
}

async function poll() {
  try {
    const response = await fetch("/ready", { cache: "no-store", credentials: "omit" });
    Object.assign(host, { quorum: undefined, unusable_files: undefined }, await response.json());
  } catch {
    Object.assign(host, { status: "unreachable", running: null, pending: null, suspended: null });
  }
  const reads = [read("/flows", "flows"), read("/monitor/alerts?active=true&limit=1000", "alerts")];
  [host.flows, host.alerts] = await Promise.all(reads);
  show();
}

/** Reads the state again soon, as after an action that changes it. */
const refreshHost = throttle(poll, 800);

/** Polls the host periodically and on run events. */
export async function watchHost() {
  bus.addEventListener("runs", () => document.hidden || refreshHost());
  bus.addEventListener("state", () => {
    show();
    refreshHost();
  });
  addEventListener("acted", refreshHost);
  addEventListener("key", () => {
    refused.clear();
    show();
  });
  setInterval(() => document.hidden || refreshHost(), POLL_MS);
  await poll();
  const health = await api("/health").catch(() => null);
  if (health) fill(byId("foot"), `Kailash ${health.version}`);
}
