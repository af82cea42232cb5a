// The workflow page: graph, execute form and document.

import { api, problemOf, request } from "./api.js";
import { add, fact, fill, h, link, title } from "./dom.js";
import { executeForm } from "./form.js";
import { moment, plural } from "./format.js";
import { attempt } from "./problem.js";
import { tree } from "./tree.js";

export async function workflowPage(main, { parts: [, name], query }, signal) {
  const path = `/workflows/${encodeURIComponent(name)}`;
  fill(main, title(name));
  const which = query.get("version");
  const [info, { versions }] = await Promise.all([
    api(which ? `${path}?version=${encodeURIComponent(which)}` : path, { signal }), api(`${path}/versions`, { signal }),
  ]);
  const at = `version=${info.version}`;
  const schema = await api(`${path}/schema?${at}`, { signal });
  const chosen = h("select#version", { onchange: () => (location.hash = link(["workflows", name], { version: chosen.value })) },
    versions.toReversed().map(({ version }) => h("option", { selected: version === info.version }, version)));
  const picture = h("div.sheet.picture");
  add(main,
    h("dl.facts", fact(h("label", { for: "version" }, "Version"), chosen), fact("Registered", moment(info.registered)),
      fact("Nodes", info.nodes), fact("Connections", info.connections),
      fact("Runs", h("a", { href: link(["runs"], { workflow: name }) }, "of this workflow"))),
    info.warnings.map((warning) => h("div.notice", warning)),
    picture, executeForm(name, info.version, info.document.inputs ? { "": schema } : schema.properties, connected(info.document)),
    schema.$defs?.outputs && outputList(schema.$defs.outputs),
    h("details.sheet", h("summary", "Document"), tree(info.document, 2)));
  const alt = `The graph of ${name}: ${plural(info.nodes, "node")}, ${plural(info.connections, "connection")}`;
  await attempt(picture, signal, () => draw(picture, `${path}/graph?${at}`, alt, signal));
}

/** The declared outputs, with their types and descriptions. */
function outputList({ properties }) {
  const facts = Object.entries(properties).map(([name, { type = "any", description }]) =>
    fact(name, [[type].flat().join(" or "), description].filter(Boolean).join(": ")));
  return h("section.sheet#outputs", h("h2", "Outputs"), facts.length > 0 ? h("dl.facts", facts) : h("p.quiet", "This workflow returns no outputs."));
}

/** Shows the SVG as a blob image, so it cannot run scripts or load resources. */
async function draw(into, path, alt, signal) {
  const response = await request(path, { signal });
  if (!response.ok) throw await problemOf(response);
  const src = URL.createObjectURL(new Blob([await response.arrayBuffer()], { type: "image/svg+xml" }));
  signal.addEventListener("abort", () => URL.revokeObjectURL(src));
  fill(into, h("img#picture", { src, alt }));
}

/** The connected inputs, as `node\ninput`. */
function connected({ connections = [] }) {
  return new Set(connections.map(({ to }) => (typeof to === "string" ? to.replace(".", "\n") : `${to.node}\n${to.input}`)));
}
