// The form that executes a workflow, built from its input schema.

import { send } from "./api.js";
import { fill, h, link } from "./dom.js";
import { field, named } from "./fields.js";
import { problemBox } from "./problem.js";

/** Builds the form. `schemas` is keyed by node id, or by "" for workflow inputs.
 * `connected` lists connected inputs as `node\ninput`. */
export function executeForm(name, version, schemas, connected) {
  const nodes = Object.entries(schemas)
    .map(([id, schema]) => node(id, schema, connected))
    .filter(Boolean);
  const [needed, others] = [true, false].map((needed) => nodes.filter((node) => node.needed === needed));
  const errors = h("div");
  const button = h("button.first", { type: "submit" }, "Execute");
  async function submit(event) {
    event.preventDefault();
    fill(errors);
    const inputs = collect(nodes);
    if (inputs === null) return;
    button.disabled = true;
    try {
      const body = `{"inputs":${inputs},"mode":"async","version":${version}}`;
      const run = await send(`/workflows/${encodeURIComponent(name)}/execute`, body);
      location.hash = link(["runs", run.run_id]);
    } catch (problem) {
      showIssues(problem, nodes, errors);
    }
    button.disabled = false;
  }
  return h(
    "form.sheet#execute",
    { novalidate: true, onsubmit: submit },
    h("h2", "Execute"),
    needed.map((node) => node.element),
    nodes.length === 0 && h("p.quiet", "This workflow has no inputs."),
    others.length > 0 &&
      h(
        "details",
        { open: needed.length + others.length === 1 },
        h("summary", "Optional inputs"),
        others.map((node) => node.element),
      ),
    errors,
    h("p.actions", button),
  );
}

/** Fields for the unconnected inputs of a node. */
function node(id, schema, connected) {
  const fields = new Map();
  for (const [name, of] of Object.entries(schema.properties)) {
    if (!connected.has(`${id}\n${name}`)) fields.set(name, field(name, of, schema.required.includes(name)));
  }
  const pairs = [];
  const add =
    schema.additionalProperties &&
    h(
      "button.plain",
      {
        type: "button",
        onclick: () => {
          const pair = named();
          pairs.push(pair);
          add.before(pair.element);
          pair.focus();
        },
      },
      "Add an input by name",
    );
  if (!add && fields.size === 0) return null;
  const element = h(
    "fieldset",
    id && h("legend", id),
    h(
      "div.fields",
      [...fields.values()].map((field) => field.element),
      add,
    ),
  );
  return {
    id,
    element,
    needed: schema.required.length > 0,
    all: () => [...fields, ...pairs.map((pair) => [pair.name(), pair])],
  };
}

/** Returns the inputs as JSON text, or shows the errors and returns null. */
function collect(nodes) {
  let invalid = null;
  const all = nodes.map(({ id, all }) => {
    const values = all().map(([name, field]) => {
      try {
        field.fault("");
        const text = field.read();
        return name && text && `${JSON.stringify(name)}:${text}`;
      } catch (error) {
        field.fault(error.message);
        invalid ??= field;
        return "";
      }
    });
    return [id, values.filter(Boolean)];
  });
  invalid?.focus();
  const text = all
    .filter(([, values]) => values.length > 0)
    .map(([id, values]) => (id ? `${JSON.stringify(id)}:{${values}}` : values));
  return invalid ? null : `{${text}}`;
}

/** Shows each issue at the field that it names, otherwise below the form. */
function showIssues(problem, nodes, errors) {
  let first = null;
  const rest = (problem.body?.issues ?? []).filter((issue) => {
    const names = [...issue.message.matchAll(/`([^`]*)`/g)].map((match) => match[1]);
    const [, field] =
      nodes
        .find((node) => node.id === (issue.node ?? ""))
        ?.all()
        .find(([name]) => names.includes(name)) ?? [];
    field?.fault(issue.message, issue.hint);
    first ??= field;
    return !field;
  });
  first?.focus();
  if (!first || rest.length > 0) fill(errors, problemBox(problem, rest));
}
