// Renders errors with their location and hint.

import { fill, h, rich } from "./dom.js";

/** Renders an API error with its `issues`, or an exception of the page. */
export function problemBox(problem, issues = problem.body?.issues ?? []) {
  const body = problem.body ?? { detail: problem.message };
  const list = issues.map(({ node, message, hint }) =>
    h("li", node && [h("code", node), ": "], rich(message), hintOf(hint)),
  );
  return h("div.problem", { role: "alert" }, parts(body, body.detail), list.length > 0 && h("ul", list));
}

export function failure(error) {
  return h("div.problem", error.node && h("p.quiet", "Node ", h("code", error.node)), parts(error, error.message));
}

/** Runs `act` and shows its error in `into`, unless `signal` has aborted. */
export async function attempt(into, signal, act) {
  try {
    await act();
  } catch (problem) {
    if (!signal.aborted) fill(into, problemBox(problem));
  }
}

export const hintOf = (hint) => hint && h("p.hint", rich(hint));

function parts({ code, kind, place, hint, retry }, message) {
  const facts = [code, kind, retry && `retry: ${retry}`].filter(Boolean).join(" · ");
  return [
    h("strong", rich(message)),
    place && h("p", "At ", h("code", place)),
    hintOf(hint),
    facts && h("p.quiet", facts),
  ];
}
