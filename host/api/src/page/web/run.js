// The run page: status, timeline, outputs, errors, cancellation and signals.

import { api, send } from "./api.js";
import { RAW, throttle, fact, fill, h, link, announce, title } from "./dom.js";
import { bus, eventsOf } from "./events.js";
import { json } from "./fields.js";
import { badge, moment, since, span } from "./format.js";
import { failure, problemBox } from "./problem.js";
import { drawEvents, drawHistory } from "./timeline.js";
import { tree } from "./tree.js";

const hasEnded = (run) => ["completed", "failed", "cancelled"].includes(run.status);

export async function runPage(main, { parts: [, id] }, signal) {
  const path = `/runs/${encodeURIComponent(id)}`;
  const [notice, head, waits, failures, timing, outputs] = Array.from({ length: 6 }, () => h("div", { hidden: true }));
  fill(main, title("Run ", h("code", id)), notice, head, waits, failures, timing, outputs);
  const put = (target, ...children) => {
    target.hidden = !children.some(Boolean);
    fill(target, children);
  };
  const fail = (problem) => signal.aborted || put(notice, problemBox(problem));
  let run = null;
  let waitsFor = "";

  const chart = h("ol.timeline");
  const chartWith = (note) => put(timing, h("section.sheet",
    h("div.head", h("h2", "Timeline"), h("a.end", { href: link(["events"], { with: id }) }, "Events")), chart, note));
  const live = () => {
    const drawn = drawEvents(chart, eventsOf(id));
    if (drawn && !chart.isConnected) chartWith();
    return drawn;
  };
  const draw = async () => {
    if (live()) return;
    const { history } = await api(`${path}/history`, { signal });
    if (live() || !history.some(({ unit }) => unit)) return;
    chartWith(h("p.quiet", drawHistory(chart, history) ? "From the journal, without waits." : "Order only: this journal has no times."));
  };

  const load = async () => {
    run = await api(path, { signal });
    put(notice);
    show();
    await draw();
  };

  async function cancel() {
    if (!confirm("Cancel this run?")) return;
    await api(`${path}/cancel`, { method: "POST" }).then(reload, fail);
  }

  function show() {
    const ended = hasEnded(run);
    const { status, workflow_id: name, version } = run;
    const workflow = version > 0 ? h("a", { href: link(["workflows", name], { version }) }, `${name} version ${version}`) : `${name} (inline)`;
    put(head, h("div.sheet",
      h("div.head", h("span#status", badge(status)), !ended && h("button.grave.end#cancel", { onclick: cancel }, "Cancel the run")),
      h("dl.facts", fact("Workflow", workflow), fact("Started", moment(run.began)),
        fact("Duration", ended ? span(run.execution_time * 1000) : since(run.began)), run.skipped && fact("Skipped", run.skipped.join(", ")))));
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
  bus.addEventListener("event", ({ detail: { run, type, data } }) => {
    if (type === "gap") reload();
    if (run !== id) return;
    redraw();
    if (type.startsWith("run.")) reload();
    if (type === "run.finished") announce(`The run ended: ${data.status}`);
  }, { signal });
  const ticker = setInterval(() => run && !hasEnded(run) && live(), 250);
  signal.addEventListener("abort", () => clearInterval(ticker));
  await load().catch(fail);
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
  const form = h("form.pair", { onsubmit: submit },
    h("div", h("label", { for: "signal" }, "Signal"), name, h("datalist#signals", signals.map((signal) => h("option", { value: signal })))),
    h("div", h("label", { for: "value" }, "Value, as JSON"), value), h("button", { class: waits && "first" }, "Send"));
  if (!waits) return h("details.sheet", h("summary", "Send a signal"), form, notice);
  const what = [signals.length > 0 && [" for ", h("code", signals.join(", "))], waits.until && ` until ${moment(waits.until)}`];
  return h("section.notice", h("p", "Waiting", what, "."), signals.length > 0 && form, notice);
}
