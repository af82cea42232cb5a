// The menu: marks the open view, and shows the tabs of optional features once the host uses them.

import { request } from "./api.js";
import { bus, stream } from "./events.js";
import { host, read } from "./host.js";

const CHECK_MS = 30_000;

/** By tab: a route and its list, which is empty while the host does not use the feature. */
const LISTS = new Map([
  ["schedules", ["/schedules", "schedules"]],
  ["functions", ["/functions", "functions"]],
  ["data", ["/data", "collections"]],
  ["rollouts", ["/rollouts", "rollouts"]],
  ["panels", ["/panels", "panels"]],
  ["alarms", ["/alarms/events?limit=1", "events"]],
  ["history", ["/history", "series"]],
]);

const menu = document.querySelector("nav");
const tabOf = (section) => menu.querySelector(`a[href="#/${section}"]`);
let checkedAt = -Infinity;
let hasAskedForHub = false;

/** Marks the tab of the open view, which also shows a tab that was hidden. */
export function markCurrent(section) {
  const current = tabOf(section);
  current.hidden = false;
  for (const tab of menu.querySelectorAll("a")) tab.ariaCurrent = tab === current ? "page" : null;

  // `scrollIntoView` would also move the start of the tab order.
  menu.scrollLeft += current.getBoundingClientRect().left - innerWidth / 3;
}

/** The routes of a hub fail on other hosts, so the metrics are asked instead. */
async function checkForHub() {
  hasAskedForHub = true;
  try {
    const metrics = await (await request("/metrics")).text();
    if (/^kailash_hub_devices /m.test(metrics)) tabOf("devices").hidden = false;
  } catch {
    hasAskedForHub = false;
  }
}

async function check() {
  // Only a member of a cluster reports a quorum.
  if (host.quorum !== undefined) tabOf("hosts").hidden = false;

  const canAnswer = stream.state === "live" && host.status === "ready" && host.quorum !== false;
  if (!canAnswer || performance.now() - checkedAt < CHECK_MS) return;
  checkedAt = performance.now();

  // One request at a time leaves the browser's few connections to the open view.
  for (const [section, [path, field]] of LISTS) {
    const tab = tabOf(section);
    if (tab.hidden && (await read(path, field))?.length > 0) tab.hidden = false;
  }
  if (!hasAskedForHub) await checkForHub();
  menu.dataset.checked = "true";
}

/** A tab that is shown stays, so the menu does not move under the pointer and its route is not asked again. */
export function watchMenu() {
  bus.addEventListener("host", check);
  addEventListener("key", () => {
    checkedAt = -Infinity;
    hasAskedForHub = false;
  });
}
