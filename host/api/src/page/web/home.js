// The overview: answers whether anything is wrong, and links to each cause.

import { api } from "./api.js";
import { add, fill, h, link, rich } from "./dom.js";
import { bus } from "./events.js";
import { badge, mark, plural, styleOfSeverity } from "./format.js";
import { host, openAlerts } from "./host.js";
import { hintOf } from "./problem.js";
import { followRuns } from "./runs.js";
import { redraw, tiles } from "./view.js";

const MAX_PROBLEMS = 20;
const HOST_PROBLEMS = {
  unreachable: "The host cannot be reached.",
  stopping: "The host is stopping.",
  waits_for_room: "Runs wait because the journal cannot be written. Is its disk full?",
};

/** Returns the route of the view that shows more about an alert. */
export function placeOfAlert({ metric_type, tags }) {
  if (metric_type === "run_failed") return link(["runs"], { workflow: tags.workflow, status: "failed" });
  if (tags.flow) return link(["flows", tags.flow], { node: tags.node });
  if (tags.rollout) return link(["rollouts"]);
  if (tags.schedule) return link(["schedules"]);
  if (tags.device) return link(tags.device === "*" ? ["devices"] : ["devices", tags.device]);
  return tags.resource ? link(["hosts"]) : null;
}

function flowProblems({ name, health, failure, note, status, dead_letters, parts }) {
  const stalled = parts?.find((part) => part.status === "pending" || part.status === "unreachable");
  const href = link(["flows", name]);
  return [
    health === "failing" && { style: "bad", kind: "flow", text: `\`${name}\`: ${failure ?? note ?? status}`, href },
    stalled && { style: "bad", kind: "flow", text: `\`${name}\`: \`${stalled.name}\` is ${stalled.status}`, href },
    dead_letters > 0 && {
      style: "wait",
      kind: "flow",
      text: `\`${name}\` has ${plural(dead_letters, "dead letter")}`,
      href,
    },
  ];
}

function findProblems() {
  const ofHost = [
    HOST_PROBLEMS[host.status],
    host.quorum === false && "The host reaches no majority of its cluster.",
    host.unusable_files &&
      `The host skips ${plural(host.unusable_files, "file")} that it cannot use. Its log names them.`,
  ];
  // A failing flow has a line of its own, which names the cause.
  const alerts = openAlerts().filter(({ metric_type }) => metric_type !== "flow_failed");
  const all = [
    ...ofHost.map((text) => text && { style: "bad", kind: "host", text }),
    ...(host.flows ?? []).flatMap(flowProblems),
    ...alerts.map((alert) => ({
      style: styleOfSeverity(alert),
      kind: "alert",
      text: alert.message,
      href: placeOfAlert(alert) ?? link(["alerts"]),
    })),
  ];
  return all.filter(Boolean).toSorted((a, b) => (a.style === "wait") - (b.style === "wait"));
}

function verdict({ problems, knowsFlows, knowsAlerts }) {
  if (problems.length === 0) {
    if (!knowsFlows) return h("h2.quiet", "Asking the host…");
    return [
      h("h2", mark("good", knowsAlerts ? "Nothing is wrong" : "No flow is failing")),
      !knowsAlerts && h("p.quiet", "This key cannot read the alerts."),
    ];
  }
  const line = ({ style, kind, text, href }) =>
    h("li", mark(style, kind), href ? h("a", { href, "data-focus": `${style} ${href}` }, rich(text)) : h("span", text));
  return [
    h("h2", `${plural(problems.length, "thing")} to look at`),
    h("ul.problems", problems.slice(0, MAX_PROBLEMS).map(line)),
    problems.length > MAX_PROBLEMS && h("a", { href: link(["alerts"]) }, "All alerts"),
  ];
}

export function page(main, _, signal) {
  const answer = h("section.sheet#verdict", { "aria-label": "Problems" });
  const counts = h("div");
  const latest = h("section.sheet");
  const security = h("div");
  add(main, answer, counts, latest, security);
  const showVerdict = redraw(answer, verdict);
  const show = () => {
    showVerdict({ problems: findProblems(), knowsFlows: host.flows !== null, knowsAlerts: host.alerts !== null });
    const flows = host.flows?.filter(({ status }) => status === "running").length;
    const runs = [
      ["Running", host.running],
      ["Queued", host.pending],
      ["Suspended", host.suspended],
    ];
    fill(counts, tiles([["Host", badge(host.status)], ["Flows", flows], ...runs]));
  };
  bus.addEventListener("host", show, { signal });
  show();
  const finding = ({ warning, message, hint }) =>
    h(warning ? "div.notice" : "div", h("p", rich(message)), hintOf(hint));
  const showFindings = ({ findings }) =>
    fill(security, findings.length > 0 && h("section.sheet#open", h("h2", "Security findings"), findings.map(finding)));
  // Some keys lack permission for this route.
  api("/security", { signal }).then(showFindings, () => {});
  const head = h("div.head", h("h2", "Latest runs"), h("a.end", { href: link(["runs"]) }, "All runs"));
  return followRuns(latest, { limit: 6 }, signal, head);
}
