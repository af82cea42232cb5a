// The live list of runs, newest first.

import { api } from "./api.js";
import { add, fill, h, link, RAW, rich, throttle } from "./dom.js";
import { bus } from "./events.js";
import { ago, badge, cut, now, short, since, span } from "./format.js";
import { attempt } from "./problem.js";

const PAGE = 50;
const FILTERS = ["workflow", "status", "hours", "trigger", "error", "before"];
const PERIODS = [
  ["1", "in the last hour"],
  ["24", "in the last day"],
  ["168", "in the last week"],
];
const STATES = ["pending", "running", "suspended", "completed", "failed", "cancelled"];

/** Lists runs matching `query` below `head` until `signal` aborts; `after` receives the next cursor. */
export async function followRuns(into, query, signal, head, after) {
  const body = h("tbody");
  const table = h(
    "table.runs",
    { "aria-label": "Runs, newest first" },
    h(
      "thead",
      h(
        "tr",
        ["Status", "Run", "Workflow", "Trigger and error", "Started", "Duration"].map((name) =>
          h("th", { scope: "col" }, name),
        ),
      ),
    ),
    body,
  );
  const notice = h("div");
  fill(into, head, notice, table);
  let rows = new Map();
  const show = (runs) => {
    const focused = document.activeElement?.closest("tr")?.dataset.run;
    // Reuse unchanged rows.
    rows = new Map(
      runs.map((run) => {
        const text = JSON.stringify(run);
        const old = rows.get(run.run_id);
        return [run.run_id, old?.text === text ? old : { text, row: row(run) }];
      }),
    );
    fill(
      body,
      [...rows.values()].map(({ row }) => row),
    );
    rows.get(focused)?.row.querySelector("a").focus({ preventScroll: true });
  };
  const load = () =>
    attempt(notice, signal, async () => {
      const { runs, next } = await api(`/runs?${new URLSearchParams(query)}`, { signal });
      fill(notice, runs.length === 0 && h("p.empty", "No matching runs."));
      table.hidden = runs.length === 0;
      show(runs);
      after?.(next);
    });
  bus.addEventListener("runs", throttle(load, 1000, signal), { signal });
  await load();
}

function row(run) {
  const took = run.execution_time;
  return h(
    "tr",
    { "data-run": run.run_id },
    h("td", badge(run.status)),
    h("td", h("a.mono", { href: link(["runs", run.run_id]), title: run.run_id }, short(run.run_id))),
    h("td", run.workflow_id, run.version > 0 && h("span.quiet", ` v${run.version}`)),
    h(
      "td",
      h("span.quiet", run.trigger, run.retried_by && ", retried"),
      run.failure && h("p.fault", rich(cut(run.failure.message || run.failure.code, 160))),
    ),
    h("td.quiet", ago(run.began)),
    h("td.quiet", took === undefined ? since(run.began) : span(took * 1000)),
  );
}

/** Returns the names of the workflows whose name contains `text`, or only `text` if one has exactly that name. */
function matching(names, text) {
  return names.includes(text) ? [text] : names.filter((name) => name.toLowerCase().includes(text.toLowerCase()));
}

export async function page(main, { query }, signal) {
  const wanted = Object.fromEntries(FILTERS.map((name) => [name, query.get(name)]).filter(([, value]) => value));
  const go = (change) => {
    location.hash = link(["runs"], { ...wanted, before: "", ...change });
  };
  const field = (name, label, create) => {
    const about = { id: `by-${name}`, onchange: ({ target }) => go({ [name]: target.value.trim() }) };
    return h("div", h("label", { for: about.id }, label), create(about, wanted[name] ?? ""));
  };
  const text = (placeholder, list) => (about, value) => h("input", { ...about, value, placeholder, list, ...RAW });
  const choice = (options) => (about, chosen) =>
    h(
      "select",
      about,
      [["", "any"], ...options].map(([value, name]) => h("option", { value, selected: value === chosen }, name)),
    );
  const suggestions = h("datalist#names");
  const others = h("p.actions.notices");
  const list = h("section.sheet");
  const below = h("p.actions");
  const filters = [
    field("workflow", "Workflow", text("any", "names")),
    field("status", "Status", choice(STATES.map((state) => [state, state]))),
    field("hours", "Started", choice(PERIODS)),
    field("trigger", "Trigger", text("such as schedule")),
    field("error", "Error", text("a code or a word")),
  ];
  add(main, h("div.filters", filters, suggestions), others, list, below);

  const names = (await api("/workflows?limit=1000", { signal })).workflows.map(({ name }) => name);
  fill(
    suggestions,
    names.map((value) => h("option", { value })),
  );
  const { hours, ...filter } = wanted;
  if (Number(hours) > 0) filter.since = new Date(now() - hours * 3_600_000).toISOString();
  const matches = wanted.workflow ? matching(names, wanted.workflow) : [];
  if (matches.length > 0) filter.workflow = matches[0];
  const toWorkflow = (workflow) => h("a", { href: link(["runs"], { ...wanted, before: "", workflow }) }, workflow);
  fill(
    others,
    matches.length > 1 && [
      h("span.quiet", `These are the runs of ${matches[0]}. Also matching:`),
      matches.slice(1, 10).map(toWorkflow),
    ],
  );
  await followRuns(list, { ...filter, limit: PAGE }, signal, null, (next) =>
    fill(
      below,
      wanted.before && h("a", { href: link(["runs"], { ...wanted, before: "" }) }, "Newest"),
      next && h("a#older", { href: link(["runs"], { ...wanted, before: next }) }, "Older"),
    ),
  );
}
