// Router: selects the page from the URL fragment.

import { byId, fill, title } from "./dom.js";
import { follow } from "./events.js";
import { watchHost } from "./host.js";
import { problemBox } from "./problem.js";
import { runPage } from "./run.js";
import { runsPage } from "./runs.js";
import { workflowPage } from "./workflow.js";
import { workflowsPage } from "./workflows.js";

const main = byId("main");
let shown = null;

const onDemand = (file, name) => [async (...args) => {
  fill(main, title(name));
  await (await import(file)).page(...args);
}, name];

function pageOf(first, second) {
  if (first === "flows") return onDemand("./flows.js", second || "Flows");
  if (first === "functions") return onDemand("./functions.js", second || "Functions");
  if (first === "rollouts") return onDemand("./rollouts.js", "Rollouts");
  if (first === "schedules") return onDemand("./schedules.js", "Schedules");
  if (first === "data") return onDemand("./data.js", second || "Data");
  if (first === "devices") return onDemand("./devices.js", second || "Devices");
  if (first === "events") return onDemand("./live.js", "Events");
  if (first === "workflows" && second) return [workflowPage, second];
  if (first === "runs") return second ? [runPage, `Run ${second}`] : [runsPage, "Runs"];
  return [workflowsPage, "Workflows"];
}

async function show(moved) {
  shown?.abort();
  shown = new AbortController();
  const { signal } = shown;
  const [path, query] = location.hash.slice(2).split("?");
  const parts = path.split("/").map((part) => decodeURIComponent(part.replace(/%(?![\da-f]{2})/gi, "%25")));
  const [page, name] = pageOf(...parts);
  document.title = `${name} · Kailash`;
  const links = [...document.querySelectorAll("nav a")];
  const here = links.find((link) => link.hash.slice(2) === parts[0]) ?? links[0];
  for (const link of links) link.ariaCurrent = link === here ? "page" : null;
  const done = page(main, { parts, query: new URLSearchParams(query) }, signal);
  if (moved) {
    scrollTo(0, 0);
    main.querySelector("h1").focus({ preventScroll: true });
  }
  try {
    await done;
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
show(false);
