// The list of workflows. One that runs as a flow links to that flow.

import { api } from "./api.js";
import { add, fill, h, link } from "./dom.js";
import { ago, mark, plural } from "./format.js";
import { attempt } from "./problem.js";

const PAGE = 60;

export async function page(main, _, signal) {
  const cards = h("ul.cards");
  const below = h("div");
  add(main, h("section", { "aria-label": "Workflows" }, cards, below));
  const flows = new Set((await api("/flows", { signal })).flows.map(({ name }) => name));

  async function more(after) {
    const query = new URLSearchParams(after ? { limit: PAGE, after } : { limit: PAGE });
    const { workflows, next } = await api(`/workflows?${query}`, { signal });
    cards.append(...workflows.map((workflow) => h("li", card(workflow, flows.has(workflow.name)))));
    fill(
      below,
      !cards.hasChildNodes() && h("p.sheet.empty", "No workflow is deployed yet."),
      h(
        "p.actions.below",
        next && h("button", { onclick: () => attempt(below, signal, () => more(next)) }, "More workflows"),
        h("a.button#new", { href: link(["edit"]) }, "New workflow"),
      ),
    );
  }
  await more();
}

function card({ name, version, description, nodes, registered }, isFlow) {
  return h(
    "a.card",
    { href: link([isFlow ? "flows" : "workflows", name]) },
    h("strong", name, " ", isFlow && mark("none", "flow")),
    description && h("p", description),
    h("span.quiet", `v${version} · ${plural(nodes, "node")} · deployed `, ago(registered)),
  );
}
