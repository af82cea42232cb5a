// The schedules: what they run, when, how the last run ended, and their actions.

import { api, pathOf, post, send } from "./api.js";
import { add, fill, h, link, rich } from "./dom.js";
import { ago, mark, span, zonedMoment } from "./format.js";
import { lastHour } from "./plot.js";
import { actions, polledPage, redraw, table } from "./view.js";

const STYLES = { waiting: "good", running: "busy", paused: "wait", failed: "bad", failing: "bad" };

export const page = polledPage((main, signal) => {
  const { refusal, button } = actions(signal);
  const list = h("section.sheet");
  const coming = h("div.notices#times");
  let workflows = null;

  function buttons({ name, source, state, cron, every_s }) {
    const path = pathOf("schedules", name);
    const runNow = async () => {
      location.hash = link(["runs", (await send(`${path}/run`, "{}")).run_id]);
    };
    const showTimes = async () => {
      const times = (await api(`${path}/times`)).times.map((time) => h("li", zonedMoment(time)));
      fill(
        coming,
        h("section.sheet", h("h2", `Next times of ${name}`), times.length > 0 ? h("ol.lines", times) : "None."),
      );
    };
    const toggle = state === "paused" ? "Resume" : "Pause";
    return h(
      "span.actions",
      button("Run now", name, runNow),
      (cron || every_s) && button("Times", name, showTimes),
      source === "stored" && [
        button(toggle, name, () => post(`${path}/${toggle.toLowerCase()}`).then(refresh)),
        button("Remove", name, () => api(path, { method: "DELETE" }).then(refresh), `Delete the schedule ${name}?`),
      ],
    );
  }

  const columns = ["Schedule", "State", "When", "Last", "Actions"];
  const show = redraw(list, (all) =>
    all.length === 0
      ? h("p.empty", rich("No schedule is defined yet: run `kailash schedule add`."))
      : table(
          "schedules",
          columns,
          all.map((schedule) => [...describe(schedule), buttons(schedule)]),
        ),
  );
  add(main, refusal, list, coming);

  async function refresh() {
    const { schedules } = await api("/schedules", { signal });
    show(schedules);
    const isFirst = workflows === null;
    workflows = new Set(schedules.map(({ workflow }) => workflow));
    const label = ({ workflow }) => workflows.has(workflow) && workflow;
    if (isFirst)
      add(
        main,
        lastHour({ title: "Duration of runs", metric: "run_duration", label, format: (s) => span(s * 1000) }, signal),
      );
  }
  return refresh;
});

function describe(schedule) {
  const { name, source, workflow, at, every_s, cron, timezone, next_run, last_run, last_run_id, last_error } = schedule;
  const to = (parts, text) => h("a", { href: link(parts), "data-focus": `${name} ${parts[0]}` }, text);
  const state = schedule.state === "waiting" && last_error ? "failing" : schedule.state;
  const target = workflow
    ? to(["workflows", workflow], workflow)
    : ["function ", to(["functions", schedule.function], schedule.function)];
  const rule = cron ? [h("code", cron), ` ${timezone ?? "UTC"}`] : at ? "once" : `every ${span(every_s * 1000)}`;
  return [
    [h("strong.whole", name), source === "config" && h("span.quiet", " (config)"), h("p.quiet.whole", "runs ", target)],
    mark(STYLES[state] ?? "none", state),
    [h("p.whole", rule), next_run && state !== "paused" && h("p.quiet.whole", `next ${zonedMoment(next_run)}`)],
    [
      last_run && (last_run_id ? to(["runs", last_run_id], ago(last_run)) : ago(last_run)),
      last_error && h("p.fault", rich(last_error.message)),
    ],
  ];
}
