// The trial run of the editor. Side effects are faked unless the user asks for them.

import { send } from "./api.js";
import { fill, h, RAW, rich } from "./dom.js";
import { json } from "./fields.js";
import { mark, plural } from "./format.js";
import { valueSection } from "./graph.js";
import { failure } from "./problem.js";
import { actions } from "./view.js";

const FIELDS = [
  ["inputs", "Inputs", '{"name": 1}'],
  ["items", "Items in place of a flow's sources", '{"source": [{"celsius": 21}]}'],
  ["fakes", "Outputs of faked nodes", '{"node": {"output": 1}}'],
];

export function trialView(draft, graph, signal) {
  const { refusal, button } = actions(signal);
  const fields = FIELDS.map(([name, label, placeholder]) => ({
    name,
    label,
    control: h(`textarea#${name}`, { rows: 1, placeholder, ...RAW }),
  }));
  const real = h("input#real", { type: "checkbox" });
  const result = h("div.stack#trial", { "aria-live": "polite" });
  let nodes = [];

  async function run() {
    const { layout } = await draft.check();
    const request = {
      document: draft.text(),
      name: draft.name,
      real: real.checked ? (layout?.nodes ?? []).map(({ id }) => id) : [],
    };
    // The values are sent as typed, so that numbers stay exact.
    const given = fields
      .filter(({ control }) => control.value.trim())
      .map(({ name, control }) => `"${name}":${json(control.value)},`);
    fill(result, mark("busy", "running"));
    try {
      show(await send("/trial", `{${given.join("")}${JSON.stringify(request).slice(1)}`));
    } catch (problem) {
      forget();
      throw problem;
    }
  }

  function show(report) {
    nodes = report.nodes;
    const faked = nodes.filter((node) => node.faked).map(({ node }) => `\`${node}\``);
    fill(
      result,
      h(
        "p.actions",
        report.errors.length > 0 ? mark("bad", "failed") : mark("good", "completed"),
        h("span.quiet", "Select a node to see its values."),
      ),
      faked.length > 0 &&
        h("p.quiet", rich(`Faked: ${faked.join(", ")}. A fake has no outputs unless you give it some.`)),
      report.errors.map(failure),
    );
    graph.showStates(new Map(nodes.map((node) => [node.node, stateOf(node)])));
    graph.showPanel();
  }

  function forget() {
    nodes = [];
    fill(result);
  }

  function details(id) {
    const { error, inputs, outputs } = nodes.find(({ node }) => node === id) ?? {};
    return [error && h("p.fault", rich(error)), valueSection("Inputs", inputs), valueSection("Outputs", outputs)];
  }

  const element = h(
    "section.sheet",
    h("div.head", h("h2", "Trial run"), h("span.end", button("Try", "the document", run))),
    h(
      "details",
      h("summary", "Values, as JSON"),
      h(
        "div.stack",
        fields.map(({ name, label, control }) => h("div", h("label.quiet", { for: name }, label), control)),
      ),
    ),
    h("label.check", real, "Run the side effects for real"),
    refusal,
    result,
  );
  return { element, details, forget };
}

function stateOf({ error, faked, calls }) {
  if (error) return { style: "bad", text: "failed" };
  if (calls === 0) return { style: "none", text: "not reached" };
  return faked ? { style: "wait", text: "faked" } : { style: "good", text: plural(calls, "call") };
}
