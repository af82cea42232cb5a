// A workflow: its graph with the states of the latest run, the form that starts one, and its document.

import { api, pathOf } from "./api.js";
import { add, fact, h, link, rich } from "./dom.js";
import { bus, eventsOf } from "./events.js";
import { executeForm } from "./form.js";
import { moment, span } from "./format.js";
import { graphView } from "./graph.js";
import { lastHour } from "./plot.js";
import { statesOfEvents } from "./states.js";
import { tree } from "./tree.js";

export async function page(main, { parts: [, name], query }, signal) {
  const path = pathOf("workflows", name);
  const wanted = query.get("version");
  const [info, { versions }, { flows }] = await Promise.all([
    api(wanted ? `${path}?version=${encodeURIComponent(wanted)}` : path, { signal }),
    api(`${path}/versions`, { signal }),
    api("/flows", { signal }),
  ]);
  const at = `version=${info.version}`;
  const schema = await api(`${path}/schema?${at}`, { signal });
  const chooseVersion = ({ target }) => {
    location.hash = link(["workflows", name], { version: target.value });
  };
  const options = versions
    .toReversed()
    .map(({ version }) => h("option", { selected: version === info.version }, version));
  const graph = graphView(query.get("node"), signal);
  const fields = info.document.inputs ? { "": schema } : schema.properties;
  add(
    main,
    info.description && h("p#description", info.description),
    h(
      "div.head",
      h(
        "dl.facts",
        fact(h("label", { for: "version" }, "Version"), h("select#version", { onchange: chooseVersion }, options)),
        fact("Deployed", moment(info.registered)),
        fact("Runs", h("a", { href: link(["runs"], { workflow: name }) }, "of this workflow")),
      ),
      h("a.button.end#edit", { href: link(["edit", name]) }, "Edit"),
    ),
    info.warnings.map((warning) => h("div.notice", h("p", rich(warning)))),
    graph.element,
    flows.some((flow) => flow.name === name)
      ? h("div.notice", h("p", "It is deployed as ", h("a", { href: link(["flows", name]) }, "a flow"), "."))
      : executeForm(name, info.version, fields, connected(info.document)),
    schema.$defs?.outputs && outputList(schema.$defs.outputs),
    durationPlot(name, signal),
    h("details.sheet", h("summary", "Document"), tree(info.document, 2)),
  );
  followLatestRun(name, graph, signal);
  await graph.load(`${path}/layout?${at}`);
}

export function durationPlot(workflow, signal) {
  const label = (tags) => tags.workflow === workflow && workflow;
  return lastHour({ title: "Duration of runs", metric: "run_duration", label, format: (s) => span(s * 1000) }, signal);
}

function followLatestRun(name, graph, signal) {
  let latest = null;
  const show = graph.throttled(() => graph.showStates(statesOfEvents(eventsOf(latest))));
  const onEvent = ({ detail: { type, run, data } }) => {
    if (type === "run.started" && data.workflow === name) latest = run;
    if (latest && run === latest) show();
  };
  bus.addEventListener("event", onEvent, { signal });
}

/** The declared outputs, with their types and descriptions. */
function outputList({ properties }) {
  const facts = Object.entries(properties).map(([name, { type = "any", description }]) =>
    fact(name, [[type].flat().join(" or "), description].filter(Boolean).join(": ")),
  );
  const list = facts.length > 0 ? h("dl.facts", facts) : h("p.quiet", "This workflow returns no outputs.");
  return h("section.sheet#outputs", h("h2", "Outputs"), list);
}

/** The connected inputs, as `node\ninput`. */
function connected({ connections = [] }) {
  return new Set(
    connections.map(({ to }) => (typeof to === "string" ? to.replace(".", "\n") : `${to.node}\n${to.input}`)),
  );
}
