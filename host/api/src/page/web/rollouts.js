// The rollouts of workflows, functions, flows, pipelines and sets.

import { api } from "./api.js";
import { add, h } from "./dom.js";
import { rolloutSheet } from "./fleet.js";
import { polledPage, redraw } from "./view.js";

const SHOWN = 100;
/** Running rollouts come first, then those that have failed. */
const RANKS = { failed: 1, rolled_back: 2, completed: 3 };

export const page = polledPage(listView);

function listView(main, signal) {
  const list = h("div.stack");
  const rank = ({ state }) => RANKS[state] ?? 0;
  const show = redraw(list, (all) =>
    all.length === 0
      ? h("p.sheet.empty", "Nothing has been rolled out yet: run ", h("code", "kailash rollout start KIND FILE"), ".")
      : [
          all
            .toSorted((a, b) => rank(a) - rank(b))
            .slice(0, SHOWN)
            .map((rollout) => rolloutSheet(rollout)),
          all.length > SHOWN &&
            h("p.quiet", `and ${all.length - SHOWN} more: run `, h("code", "kailash rollout status")),
        ],
  );
  add(main, list);
  return async () => show((await api("/rollouts", { signal })).rollouts);
}
