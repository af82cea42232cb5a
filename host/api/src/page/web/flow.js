// A flow: its video, its live graph, its actions, its dead letters and its log.

import { api, pathOf, post, problemOf, request } from "./api.js";
import { add, fact, fill, h, link, rich } from "./dom.js";
import { readEvents } from "./events.js";
import { shownStatus } from "./flows.js";
import { ago, badge, clock, moment, perSecond, plural, span } from "./format.js";
import { graphView } from "./graph.js";
import { injectView, keysView } from "./inspection.js";
import { lettersView } from "./letters.js";
import { machineView } from "./machine.js";
import { placementView } from "./placement.js";
import { lastHour } from "./plot.js";
import { videoView } from "./video.js";
import { actions, polledPage, redraw, size } from "./view.js";
import { untilShown, whileShown } from "./visibility.js";

const TAPPED_ITEMS = 8;
const LOG_LINES = 10;
/** Rates are averaged over this many polls, so that a slow source does not flicker. */
const RATE_POLLS = 5;

export const page = polledPage(null, flowView);

function flowView(main, name, signal, query) {
  const path = pathOf("flows", name);
  const { refusal, button } = actions(signal);
  const head = h("div.head");
  const trouble = h("div.notices");
  const log = h("details.sheet#log", { hidden: true }, h("summary", "Log"), h("ol.lines"));
  const counts = h("div.stack");
  const graph = graphView(query.get("node"), signal, (node, selection, { type, settings }) => {
    selected = node;
    showSelected();
    const nodePath = pathOf("flows", name, "nodes", node);
    const machine = type === "StateMachine" ? machineView(settings) : null;
    keys = keysView(nodePath, node, selection, machine?.showCounts);
    refreshKeys();
    const tap = tapView(`${path}/tap?${new URLSearchParams({ from: node })}`, selection);
    return [counts, machine?.element, keys.element, tap, injectView(nodePath, node, selection)];
  });
  const placement = placementView(name, signal);
  const letters = lettersView(name, signal);
  const video = videoView(`${path}/video`, signal);
  const ofFlow = (tags) => tags.flow === name && tags.node;
  const plots = [
    lastHour({ title: "Items a second", metric: "throughput", label: ofFlow, format: perSecond }, signal),
    lastHour({ title: "Waiting items", metric: "flow_waiting", label: ofFlow, format: Math.round }, signal),
  ];
  add(main, head, refusal, trouble, video.element, graph.element, placement.elements, letters.element, plots, log);

  const polls = [];
  let nodes = [];
  let selected = null;
  let stateful = [];
  let keys = null;
  let drawnVersion = null;
  const change = (action) => () => post(`${path}/${action}`).then(refresh);
  const showHead = redraw(head, ({ status, isRunning, version, since, written }) => [
    h(
      "dl.facts",
      fact("Status", h("span#status", badge(status))),
      fact("Version", version),
      fact("Since", ago(since)),
      written && fact("Written a day", written),
    ),
    h(
      "p.actions.end",
      isRunning && button("Stop", name, change("stop"), `Stop the flow ${name}? Its durable links keep their items.`),
      button(isRunning ? "Restart" : "Start", name, change("restart")),
      h("a.button#edit", { href: link(["edit", name]), "data-focus": "edit" }, "Edit"),
    ),
  ]);
  const showTrouble = redraw(trouble, (text) => text && h("div.problem", h("strong", rich(text))));
  const showLog = redraw(log.lastChild, (notes) =>
    notes.map(({ at, what }) => h("li", h("time.quiet", moment(at)), h("span", rich(what)))),
  );
  const showCounts = redraw(counts, (node) => node && countsOf(node));
  const showSelected = () => showCounts(nodes.find(({ node }) => node === selected));
  const refreshKeys = () => stateful.includes(selected) && keys.refresh();

  async function refresh() {
    const flow = await api(path, { signal });
    polls.push({ at: performance.now(), nodes: new Map(flow.nodes.map((node) => [node.node, node])) });
    if (polls.length > RATE_POLLS) polls.shift();
    nodes = flow.nodes.map((node) => ({ ...node, ...ratesOf(node, polls) }));
    stateful = flow.stateful ?? [];
    showHead({
      status: shownStatus(flow),
      isRunning: flow.status === "running",
      version: flow.version,
      since: flow.since,
      written: flow.bytes_written_a_day > 0 && size(Number(Number(flow.bytes_written_a_day).toPrecision(2))),
    });
    showTrouble(flow.failure ?? (flow.status === "failed" ? flow.note : flow.wear));
    graph.showStates(new Map(nodes.map((node) => [node.node, stateOf(node, flow.status)])));
    video.show(flow);
    showSelected();
    log.hidden = flow.notes.length === 0;
    showLog(flow.notes.slice(-LOG_LINES).reverse());
    // A restart ends the tap of the selected node, and drawing opens it again.
    const version = `${flow.version} ${flow.since}`;
    if (drawnVersion !== version) {
      drawnVersion = version;
      graph.suggest(nodes.find(({ health }) => health === "failing")?.node);
      await graph.load(`${path}/layout`);
    }
    await Promise.all([placement.refresh(flow), letters.refresh(flow.dead_letters), refreshKeys()]);
  }
  return refresh;
}

function ratesOf(node, polls) {
  const first = polls[0].nodes.get(node.node);
  const seconds = (polls.at(-1).at - polls[0].at) / 1000;
  const rate = (field) =>
    first && seconds > 0 ? Math.max(0, Number(node[field]) - Number(first[field])) / seconds : 0;
  return { rateIn: rate("taken"), rateOut: rate("given") };
}

function stateOf({ health, failed, waiting, ended, rateIn, rateOut }, status) {
  if (health === "failing") return { style: "bad", text: failed > 0 ? `${failed} failed` : "failing" };
  if (ended || status !== "running")
    return { style: "none", text: waiting > 0 ? `${waiting} waiting` : status === "stopped" ? status : "ended" };
  const text = [perSecond(Math.max(rateIn, rateOut)), waiting > 0 && `${waiting} waiting`].filter(Boolean).join(" · ");
  return { style: "good", text, isEmitting: rateOut > 0 };
}

function troubleOf({ connection, error, error_at, health, waits_for }) {
  if (connection && !connection.connected) {
    return h("p.fault", `Not connected since ${moment(connection.since)}. `, rich(connection.reason ?? ""));
  }

  const lastError = error_at ? `Its last error, ${moment(error_at)}: ` : "Its last error: ";
  return [
    waits_for && h("p.fault", rich(`It waits for ${waits_for}.`)),
    error && h("p.fault", health === "failing" && !waits_for ? "It fails: " : lastError, rich(error)),
  ];
}

function countsOf(node) {
  const { taken, given, waiting, failed, missed, age_p99_ms, connection, rateIn, rateOut } = node;
  return [
    troubleOf(node),
    h(
      "dl.facts.counts",
      fact("In", `${taken} · ${perSecond(rateIn)}`),
      fact("Out", `${given} · ${perSecond(rateOut)}`),
      fact("Waiting", waiting),
      fact("Failed", failed),
      connection?.connected && fact("Connected since", moment(connection.since)),
      missed > 0 && fact("Dropped", missed),
      taken > 0 && fact("Age of items, p99", span(age_p99_ms)),
    ),
  ];
}

/** Shows the latest items of a node until `signal` aborts. */
function tapView(path, signal) {
  const items = h("ol.lines#items", { "aria-live": "off" });
  const note = h("p.quiet", "None since the flow started.");
  const onItem = (_, { at, output, value, skipped }) => {
    note.hidden = true;
    const rest = skipped > 0 && h("span.quiet", ` after ${plural(skipped, "skipped item")}`);
    items.prepend(
      h(
        "li",
        h("time.quiet", clock(at)),
        h("span", h("span.quiet", `${output} `), h("code", JSON.stringify(value)), rest),
      ),
    );
    items.children[TAPPED_ITEMS]?.remove();
  };
  async function follow() {
    const shown = whileShown(signal);
    try {
      const response = await request(`${path}&recent=true`, { signal: shown });
      if (!response.ok) throw await problemOf(response);
      // The stream begins with the last items, which an earlier stream may have shown.
      fill(items);
      await readEvents(response.body, onItem);
    } catch ({ body }) {
      if (body) fill(note, rich(`Not available: ${body.detail}.`));
    }
    await untilShown();
    if (shown.aborted && !signal.aborted) follow();
  }
  follow();
  return h("div", h("h3", "Latest items that it has emitted"), note, items);
}
