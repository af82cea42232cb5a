// A run: its graph, timeline, outputs and errors, and retrying, signalling or cancelling it.

import { api, pathOf, post, send } from "./api.js";
import { add, announce, fact, fill, h, link, RAW, rich, throttle } from "./dom.js";
import { bus, eventsOf } from "./events.js";
import { json } from "./fields.js";
import { badge, moment, short, since, span } from "./format.js";
import { graphView, idsOf, valueSection } from "./graph.js";
import { failure, problemBox } from "./problem.js";
import { nodesOf, statesOfEvents, statesOfJournal } from "./states.js";
import { drawEvents, drawHistory } from "./timeline.js";
import { tree } from "./tree.js";
import { actions } from "./view.js";

/** How many items or iterations of one node its panel shows. Failed ones come first. */
const MAX_UNITS = 5;

const hasEnded = (run) => ["completed", "failed", "cancelled"].includes(run.status);

export async function page(main, { parts: [, id], query }, signal) {
  const path = `/runs/${encodeURIComponent(id)}`;
  const [notice, head, waits, failures, timing, outputs] = Array.from({ length: 6 }, () => h("div", { hidden: true }));
  const { refusal, button } = actions(signal);
  const graph = graphView(query.get("node"), signal, (node) => unitsOf(node, units).map(unitDetails));
  graph.element.hidden = true;
  add(main, notice, head, refusal, waits, failures, graph.element, timing, outputs);
  const put = (target, ...children) => {
    target.hidden = !children.some(Boolean);
    fill(target, children);
  };
  const fail = (problem) => signal.aborted || put(notice, problemBox(problem));
  let run = null;
  let units = [];
  let layout = null;
  let waitsFor = "";

  const chart = h("ol.timeline");
  const chartWith = (note) =>
    put(
      timing,
      h(
        "section.sheet",
        h("div.head", h("h2", "Timeline"), !note && h("a.end", { href: link(["events"], { with: id }) }, "Events")),
        chart,
        note,
      ),
    );
  const live = () => {
    const skipped = (run?.skipped ?? []).map((node) => [node, { style: "none", text: "skipped" }]);
    const sources = [statesOfJournal(units), statesOfEvents(eventsOf(id))];
    // The journal has all of an ended run, and the events are newer while it runs.
    graph.showStates(
      new Map([...skipped, ...(run && hasEnded(run) ? sources.reverse() : sources).flatMap((states) => [...states])]),
    );
    const drawn = drawEvents(chart, eventsOf(id));
    if (drawn && !chart.isConnected) chartWith();
    return drawn;
  };
  const draw = async () => {
    if (live()) return;
    const { history } = await api(`${path}/history`, { signal });
    if (live() || !history.some(({ unit }) => unit)) return;
    chartWith(
      h(
        "p.quiet",
        drawHistory(chart, history) ? "From the journal, without waits." : "Order only: this journal has no times.",
      ),
    );
  };

  const load = async () => {
    run = await api(path, { signal });
    put(notice);
    show();
    await Promise.all([draw(), drawGraph()]);
  };

  async function drawGraph() {
    const first = await api(`${path}/nodes`, { signal });
    const failed = first.next === null ? [] : (await api(`${path}/nodes?failed=true&limit=50`, { signal })).nodes;
    units = [...first.nodes.filter(({ unit }) => !failed.some((other) => other.unit === unit)), ...failed];
    // The workflow of an inline run, or of a deleted version, has no graph.
    const layoutPath = `${pathOf("workflows", run.workflow_id, "layout")}?version=${run.version}`;
    layout ??= run.version > 0 && (await api(layoutPath, { signal }).catch(() => false));
    const failing = nodesOf(run.errors?.[0].node ?? units.find(({ error }) => error)?.unit ?? "");
    if (layout) graph.suggest(idsOf(layout).find((id) => failing.includes(id)));
    if (layout && graph.element.hidden) {
      graph.element.hidden = false;
      // Only sub-flows make the graph ask for further layouts.
      if (layout.nodes.some(({ inside }) => inside)) await graph.load(layoutPath);
      else graph.draw(layout);
    } else graph.showPanel();
    live();
  }

  const retry = (body) => async () => {
    location.hash = link(["runs", (await send(`${path}/retry`, JSON.stringify(body()))).run_id]);
  };

  function buttons() {
    if (!hasEnded(run))
      return button("Cancel", "the run", () => post(`${path}/cancel`).then(reload), "Cancel this run?");
    if (run.status === "completed" || run.retried_by) return null;
    const everything = () => ({ from_start: true, repeat: layout ? idsOf(layout) : [] });
    return [
      button(
        "Retry",
        "at the failed node",
        retry(() => ({})),
      ),
      run.version > 0 &&
        button(
          "Run again",
          "with these inputs",
          retry(everything),
          "Run all nodes again with the same inputs? Their side effects are repeated.",
        ),
    ];
  }

  function show() {
    const ended = hasEnded(run);
    const { status, workflow_id: name, version } = run;
    const workflow =
      version > 0
        ? h("a", { href: link(["workflows", name], { version }) }, `${name} version ${version}`)
        : `${name} (inline)`;
    put(
      head,
      h(
        "div.sheet",
        h("div.head", h("span#status", badge(status)), h("p.actions.end", buttons())),
        h(
          "dl.facts",
          fact("Workflow", workflow),
          fact("Started", moment(run.began)),
          fact("Duration", ended ? span(run.execution_time * 1000) : since(run.began)),
          run.started_by?.retry_of
            ? fact("Retry of", runLink(run.started_by.retry_of))
            : run.trigger && fact("Trigger", run.trigger),
          run.retried_by && fact("Retried by", runLink(run.retried_by)),
          run.skipped && fact("Skipped", run.skipped.join(", ")),
        ),
      ),
    );
    // Re-render only on change, to preserve typed input.
    const now = JSON.stringify([ended, run.waits]);
    if (now !== waitsFor) put(waits, !ended && signalForm(path, run.waits));
    waitsFor = now;
    put(failures, run.errors && h("section.sheet", h("h2", "Errors"), run.errors.map(failure)));
    const count = Object.keys(run.outputs ?? {}).length;
    put(outputs, count > 0 && h("section.sheet", h("h2", "Outputs"), tree(run.outputs, count > 12 ? 1 : 4)));
  }

  const reload = throttle(() => load().catch(fail), 300, signal);
  const redraw = throttle(live, 120, signal);
  bus.addEventListener(
    "event",
    ({ detail: { run, type, data } }) => {
      if (type === "gap") reload();
      if (run !== id) return;
      redraw();
      if (type.startsWith("run.")) reload();
      if (type === "run.finished") announce(`The run ended: ${data.status}`);
    },
    { signal },
  );
  const ticker = setInterval(() => run && !hasEnded(run) && live(), 250);
  signal.addEventListener("abort", () => clearInterval(ticker));
  await load().catch(fail);
}

const runLink = (id) => h("a.mono", { href: link(["runs", id]) }, short(id));

function unitsOf(node, units) {
  const own = units.filter(({ unit }) => nodesOf(unit).includes(node));
  return own.toSorted((a, b) => !a.error - !b.error).slice(0, MAX_UNITS);
}

function unitDetails({ unit, status, attempts, duration_ms, retried_errors = [], inputs, outputs, printed, error }) {
  return h(
    "div.stack.unit",
    h(
      "dl.facts",
      fact("Node", h("code", unit)),
      fact("State", status),
      fact("Attempts", attempts === 0 ? "reused" : attempts),
      duration_ms !== null && fact("Duration", span(duration_ms)),
    ),
    retried_errors.map((message) => h("p.quiet", "An earlier attempt: ", rich(message))),
    error && h("p.fault", rich(error.message)),
    valueSection("Inputs", error?.inputs ?? inputs),
    (error?.item ?? null) !== null && valueSection("Failed item", { item: error.item }),
    valueSection("Outputs", outputs),
    printed && h("div", h("h3", "Printed"), h("pre", printed)),
  );
}

function signalForm(path, waits) {
  const signals = waits?.signals ?? [];
  const name = h("input#signal", { list: "signals", value: signals[0] ?? "", required: true, maxlength: 255, ...RAW });
  const value = h("textarea#value", { rows: 1, placeholder: "null", ...RAW });
  const notice = h("div", { "aria-live": "polite" });
  async function submit(event) {
    event.preventDefault();
    try {
      await send(`${path}/signal`, `{"name":${JSON.stringify(name.value)},"value":${json(value.value) || "null"}}`);
      fill(notice, "The signal was sent.");
    } catch (problem) {
      fill(notice, problem.body ? problemBox(problem) : h("p.fault", problem.message));
    }
  }
  const form = h(
    "form.pair",
    { onsubmit: submit },
    h(
      "div",
      h("label", { for: "signal" }, "Signal"),
      name,
      h(
        "datalist#signals",
        signals.map((signal) => h("option", { value: signal })),
      ),
    ),
    h("div", h("label", { for: "value" }, "Value, as JSON"), value),
    h("button", { class: waits && "first" }, "Send"),
  );
  if (!waits) return h("details.sheet", h("summary", "Send a signal"), form, notice);
  const what = [
    signals.length > 0 && [" for ", h("code", signals.join(", "))],
    waits.until && ` until ${moment(waits.until)}`,
  ];
  return h("section.notice", h("p", "Waiting", what, "."), signals.length > 0 && form, notice);
}
