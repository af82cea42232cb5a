// Router: selects the view from the URL fragment, and loads it when it is first shown.

import { byId, fill, title } from "./dom.js";
import { follow } from "./events.js";
import { watchHost } from "./host.js";
import { markCurrent, watchMenu } from "./menu.js";
import { problemBox } from "./problem.js";

/** By the first segment of the route: the title, the module of the list, and that of one item. */
const VIEWS = new Map([
  ["", ["Overview", "./home.js"]],
  ["workflows", ["Workflows", "./workflows.js", "./workflow.js"]],
  ["edit", ["New workflow", "./editor.js", "./editor.js"]],
  ["runs", ["Runs", "./runs.js", "./run.js"]],
  ["flows", ["Flows", "./flows.js", "./flow.js"]],
  ["schedules", ["Schedules", "./schedules.js"]],
  ["alerts", ["Alerts", "./alerts.js"]],
  ["dead-letters", ["Dead letters", "./letters.js"]],
  ["functions", ["Functions", "./functions.js", "./functions.js"]],
  ["data", ["Data", "./data.js", "./data.js"]],
  ["panels", ["Panels", "./panels.js"]],
  ["alarms", ["Alarms", "./alarms.js"]],
  ["history", ["History", "./history.js", "./history.js"]],
  ["hosts", ["Hosts", "./hosts.js"]],
  ["rollouts", ["Rollouts", "./rollouts.js"]],
  ["devices", ["Devices", "./devices.js", "./devices.js"]],
  ["events", ["Events", "./live.js"]],
]);

const main = byId("main");
let shown = null;

function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

async function show(hasMoved) {
  shown?.abort();
  shown = new AbortController();
  const { signal } = shown;
  const [path, query] = location.hash.slice(2).split("?");
  const parts = path.split("/").map(decode);
  const section = VIEWS.has(parts[0]) ? parts[0] : "";
  const [listTitle, listModule, itemModule] = VIEWS.get(section);
  const item = itemModule && parts[1];
  const heading = item ? `${{ runs: "Run ", edit: "Edit " }[section] ?? ""}${item}` : listTitle;
  document.title = `${heading} · Kailash`;
  markCurrent(section === "edit" ? "workflows" : section);
  main.className = section === "edit" ? "broad" : "";
  fill(main, title(heading));
  if (hasMoved) {
    scrollTo(0, 0);
    main.querySelector("h1").focus({ preventScroll: true });
  }
  try {
    const { page } = await import(item ? itemModule : listModule);
    if (!signal.aborted) await page(main, { parts, query: new URLSearchParams(query) }, signal);
  } catch (problem) {
    if (!signal.aborted) main.append(problemBox(problem));
  }
}

byId("skip").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});
addEventListener("hashchange", () => show(true));
addEventListener("key", () => show(false));
follow();
watchHost();
watchMenu();
show(false);
