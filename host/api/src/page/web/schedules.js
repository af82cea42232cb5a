// The schedules: what they run, when, and how the last run ended. Loaded on demand.

import { api } from "./api.js";
import { add, h, link } from "./dom.js";
import { ago, moment, span } from "./format.js";
import { polledPage, redraw, table } from "./view.js";

const STYLES = { waiting: "good", running: "busy", paused: "wait", failed: "bad" };

export const page = polledPage("/page/fleet.css", listView);

function listView(main, signal) {
  const list = h("section.sheet");
  const show = redraw(list, (all) => (all.length === 0
    ? h("p.empty", "No schedule is defined yet: run ", h("code", "kailash schedule add"), ".")
    : table("schedules", ["Schedule", "State", "Runs", "When", "Next", "Last"], all.map(row))));
  add(main, list);
  return async () => show((await api("/schedules", { signal })).schedules);
}

function row(schedule) {
  const { name, source, state, workflow, at, every_s, cron, timezone, next_run, last_run, last_run_id, last_error } = schedule;
  const to = (parts, text) => h("a", { href: link(parts), "data-focus": `${name} ${parts[0]}` }, text);
  return [[name, source === "config" && h("span.quiet", " (config)")], h(`span.badge.${STYLES[state] ?? "none"}`, state),
    workflow ? to(["workflows", workflow], workflow) : [h("span.quiet", "function "), to(["functions", schedule.function], schedule.function)],
    cron ? [h("code", cron), ` ${timezone ?? "UTC"}`] : at ? `once, ${moment(at)}` : `every ${span(every_s * 1000)}`,
    next_run && state !== "paused" ? moment(next_run) : "",
    [last_run && (last_run_id ? to(["runs", last_run_id], ago(last_run)) : ago(last_run)), last_error && h("p.fault", last_error.message)]];
}
