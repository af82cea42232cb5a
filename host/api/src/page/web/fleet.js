// Draws a rollout: its state, its reason, and the version that each host serves.

import { h, link, rich } from "./dom.js";
import { plural, span } from "./format.js";

const STYLES = {
  completed: "good",
  pending: "busy",
  in_progress: "busy",
  paused: "wait",
  rolling_back: "wait",
  rolled_back: "bad",
  failed: "bad",
};
const ROLES = ["new", "old", "idle"];
const SHOWN_MEMBERS = 60;

export const words = (name) => name.replaceAll("_", " ");
export const stateOf = ({ state, unproven }) =>
  unproven
    ? h("span.badge.wait", `${words(state)} (unproven)`)
    : h(`span.badge.${STYLES[state] ?? "none"}`, words(state));

export function rolloutSheet(rollout, heading) {
  const { kind, name, strategy, version, previous, reason, hosts } = rollout;
  const roleOf = ({ serving, serves_previous }) =>
    serving === version && !serves_previous ? "new" : serving ? "old" : "idle";
  const counts = ROLES.map((role) => hosts.filter((host) => roleOf(host) === role).length);
  const legend = [`${version} (new)`, `${previous ?? "another version"} (previous)`, "no version"];
  // Of a large fleet, those come first that need attention.
  const isFine = ({ ready, error }) => Number(ready && !error);
  const hidden = Math.max(hosts.length - SHOWN_MEMBERS, 0);
  const shown = hidden ? hosts.toSorted((a, b) => isFine(a) - isFine(b)).slice(0, SHOWN_MEMBERS) : hosts;
  const segments = (count) => Math.ceil((count * shown.length) / hosts.length);
  const title = heading ?? [
    h("span.quiet", `${kind} `),
    kind === "function" ? h("a", { href: link(["functions", name]), "data-focus": name }, name) : name,
  ];
  return h(
    "section.sheet.rollout",
    { "data-rollout": `${kind}/${name}` },
    h(
      "div.head",
      h("h2", title),
      stateOf(rollout),
      h("span.quiet.end", `${words(strategy)} · ${previous ? `${previous} → ` : ""}${version}`),
    ),
    reason && h("p.fault", rich(reason)),
    h(
      "div.share",
      { "aria-hidden": "true" },
      ROLES.map((role, at) => Array.from({ length: segments(counts[at]) }, () => h(`i.${role}`))),
    ),
    h(
      "p.actions.quiet",
      ROLES.map(
        (role, at) =>
          (at === 0 || counts[at] > 0) && h(`span.legend.${role}`, `${legend[at]} on ${counts[at]} of ${hosts.length}`),
      ),
    ),
    h(
      "ul.members",
      { "aria-label": "Hosts" },
      shown.map((host) => member(host, roleOf(host))),
    ),
    hidden > 0 && h("p.quiet", `and ${hidden} more: run `, h("code", `kailash rollout status ${kind}/${name}`)),
  );
}

function member({ id, serving, staged, ready, calls, errors, running, p95_ms, error }, role) {
  return h(
    `li.${role}`,
    { "data-host": id },
    h("strong", id),
    h("p.serves", serving ? `serves ${serving}` : error ? "version unknown" : "serves nothing"),
    staged && staged !== serving && h("p.staged", `${staged} is staged`),
    !ready && h("span.badge.wait", "not ready"),
    error && h("p.fault", rich(error)),
    calls + running > 0 &&
      h(
        "p.quiet",
        plural(calls, "call"),
        errors > 0 && h("span.fault", ` · ${errors} failed`),
        running > 0 && ` · ${running} running`,
        p95_ms > 0 && [" · ", `p95 ${span(p95_ms)}`.replaceAll(" ", "\u00a0")],
      ),
  );
}
