// The state of each node of a run, from its events or its journal, in the form that a graph shows.

import { span } from "./format.js";

const STYLES = { done: "good", failed: "bad", started: "busy", woken: "busy", suspended: "wait" };
const OF_EVENT = { finished: "done", retrying: "started" };

/** The nodes of the workflow that a unit belongs to. The nodes of a stream share one unit. */
export function nodesOf(unit) {
  const outermost = String(unit).split("/")[0];
  return [String(unit), ...outermost.replace(/\[\d+\]|#\d+/g, "").split("+")];
}

function stateOf(status, duration_ms) {
  const text = { done: duration_ms === undefined ? "done" : span(duration_ms ?? 0), started: "running" }[status];
  return { style: STYLES[status] ?? "none", text: text ?? status };
}

/** The last entry of a node wins, except that no later one hides a failure. */
function collect(entries) {
  const states = new Map();
  for (const [unit, state] of entries) {
    for (const node of nodesOf(unit)) {
      if (states.get(node)?.style !== "bad" || !String(unit).includes("/")) states.set(node, state);
    }
  }
  return states;
}

export function statesOfEvents(events) {
  const ofNodes = events.filter(({ type }) => type.startsWith("node.") && type !== "node.progress");
  return collect(
    ofNodes.map(({ type, unit, data }) => {
      const what = type.slice("node.".length);
      return [unit, stateOf(OF_EVENT[what] ?? what, data?.duration_ms)];
    }),
  );
}

export function statesOfJournal(nodes) {
  const reused = { style: "good", text: "reused" };
  return collect(
    nodes.map((node) => [node.unit, node.attempts === 0 ? reused : stateOf(node.status, node.duration_ms)]),
  );
}
