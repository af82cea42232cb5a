// Deploys the text of the editor, after showing how it differs from what the host has.

import { api, Problem, pathOf, post, send, sendYaml } from "./api.js";
import { differenceView } from "./difference.js";
import { fill, h, link, rich } from "./dom.js";
import { mark } from "./format.js";
import { actions, table } from "./view.js";

const ROLLOUT_POLL_MS = 300;

const refuse = (detail, hint) => new Problem(0, { detail, hint });

export function deployView(draft, signal) {
  const { refusal, button } = actions(signal);
  const review = h("div.stack#review");

  async function prepare() {
    fill(review);
    const text = draft.text();
    const { valid, issues, name } = await draft.check();
    if (!valid) throw refuse("The document has errors.", "correct them first");
    if (!name) throw refuse("The document has no name.", "add a line such as `name: report`");
    const masked = issues.find(({ code }) => code === "config.masked");
    if (masked && !draft.source.original)
      throw refuse(masked.message, "replace it with a reference such as `env:NAME`");
    const current = await currentSource(name, signal);
    const isFlow = (await api("/flows", { signal })).flows.some((flow) => flow.name === name);
    const plan = isFlow && (await send(pathOf("flows", name, "plan"), JSON.stringify({ document: text })));
    const asFlow = h("input#as-flow", { type: "checkbox" });
    const deployText = () => deploy({ name, text, version: current?.version, isFlow, startsFlow: asFlow.checked });
    const warning =
      name === draft.name
        ? current?.version !== draft.source.version && "Another version was deployed after you began. This replaces it."
        : current && `This replaces the existing workflow ${name}.`;
    fill(
      review,
      warning && h("div.notice", warning),
      differenceView(current?.text ?? "", text),
      plan?.notable && planView(plan),
      current?.set &&
        h(
          "p.quiet",
          `This starts a rollout of the set ${current.set}. The next apply of its folder replaces the change.`,
        ),
      !isFlow && !current?.set && h("label.check", asFlow, "Keep it running as a flow"),
      h("p.actions", Object.assign(button("Deploy", name, deployText), { className: "first", id: "deploy" })),
    );
    review.scrollIntoView({ block: "nearest" });
  }

  async function deploy({ name, text, version, isFlow, startsFlow }) {
    if (text !== draft.text() || version !== (await currentSource(name, signal))?.version) {
      fill(review);
      throw refuse("The document has changed since this difference was made.", "review it again");
    }
    const { set, version: started } = await sendYaml(pathOf("workflows", name), text, { method: "PUT" });
    fill(review, set && mark("busy", "rolling out"));
    if (set) await waitForRollout(set, started, signal).finally(() => fill(review));
    else if (isFlow) await post(pathOf("flows", name, "update"));
    else if (startsFlow) await send(pathOf("flows", name), "{}", "PUT");
    draft.saved();
    if (!signal.aborted) location.hash = link([isFlow || startsFlow ? "flows" : "workflows", name]);
  }

  const head = h("div.head", h("h2", "Deployment"), h("span.end", button("Review", "the changes", prepare)));
  return h("section.sheet", head, refusal, review);
}

/** Shows what the deployment will do to each node of the flow. */
function planView({ nodes }) {
  const row = ({ node, fate, waiting, details }) => [h("code", node), fate, waiting, rich(details.join("; "))];
  return h("div#plan", table("nodes of the plan", ["Node", "Change", "Waiting items", "Details"], nodes.map(row)));
}

/** Returns what the host has under `name`, or null. */
function currentSource(name, signal) {
  return api(pathOf("workflows", name, "source"), { signal }).catch((problem) => {
    if (problem.status === 404) return null;
    throw problem;
  });
}

async function waitForRollout(set, version, signal) {
  for (;;) {
    const rollout = await api(pathOf("rollouts", "set", set), { signal });
    if (rollout.version !== version) throw refuse("Another rollout of the set has started.");
    if (rollout.state === "completed") return;
    if (["rolled_back", "failed", "paused"].includes(rollout.state)) {
      throw refuse(`The rollout is ${rollout.state.replace("_", " ")}: ${rollout.reason ?? "see Rollouts"}`);
    }
    await new Promise((done) => setTimeout(done, ROLLOUT_POLL_MS));
  }
}
