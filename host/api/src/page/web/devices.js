// The devices of a hub, with their health, sets, results, events and conflicts.

import { api, send } from "./api.js";
import { add, announce, fact, fill, h, link, RAW, rich } from "./dom.js";
import { ago, badge, cut, mark, moment, span } from "./format.js";
import { attempt } from "./problem.js";
import { polledPage, redraw, table } from "./view.js";

const DEVICES = 100;
const ROWS = 20;
const STYLES = { online: "good", offline: "wait", pending: "busy", expired: "bad", revoked: "bad" };

export const page = polledPage(listView, deviceView);

const stateOf = ({ status }) => mark(STYLES[status] ?? "none", status);
const json = (value) => h("code", cut(JSON.stringify(value)));
const pairs = (map, separator) =>
  cut(
    Object.entries(map)
      .map((pair) => pair.join(separator))
      .join(", "),
  ) || "none";
const contactOf = ({ last_contact }) => (last_contact ? ago(last_contact) : "never");
const pendingOf = ({ report }) => report?.pending_results ?? "unknown";
const setsOf = ({ report }) => Object.entries(report?.sets ?? {});
const phaseOf = ({ phase }) => mark({ running: "good", failed: "bad" }[phase] ?? "busy", phase);
const healthOf = ({ health }) => mark({ ok: "good", sick: "bad" }[health.status] ?? "none", health.status);
const isSick = ({ health }) => health.status === "sick";
const search = (query) => new URLSearchParams(Object.entries(query).filter(([, value]) => value));

/** Links to the first and the next page of a list, whose cursor is the query parameter `name`. */
function pager(parts, wanted, name, next, [first, more]) {
  const to = (cursor, text) =>
    h("a", { href: link(parts, { ...wanted, [name]: cursor }), "data-focus": `${name} ${text}` }, text);
  return (wanted[name] || next) && h("p.actions", wanted[name] && to("", first), next && to(next, more));
}

function listView(main, signal, query) {
  const wanted = { label: query.get("label"), sick: query.get("sick"), after: query.get("after") };
  const [tiles, list] = [h("dl.tiles"), h("section.sheet")];
  const label = h("input#by-label", {
    value: wanted.label ?? "",
    placeholder: "KEY=VALUE",
    ...RAW,
    onchange: () => {
      location.hash = link(["devices"], { label: label.value.trim(), sick: wanted.sick });
    },
  });
  const health = h(
    "select#by-health",
    {
      onchange: () => {
        location.hash = link(["devices"], { label: wanted.label, sick: health.value });
      },
    },
    h("option", { value: "" }, "any"),
    h("option", { value: "true", selected: wanted.sick === "true" }, "sick"),
  );
  const body = h(
    "div.stack",
    { hidden: true },
    tiles,
    h(
      "div.filters",
      h("div", h("label", { for: "by-label" }, "Label"), label),
      h("div", h("label", { for: "by-health" }, "Health"), health),
    ),
    list,
  );
  const showCounts = redraw(tiles, (counts) =>
    ["Devices", "Online", "Sick", "Results", "Conflicts", "Pipelines"].map((name) =>
      h("div.tile", h("dt", name), h("dd", {}, counts[name.toLowerCase()])),
    ),
  );
  const row = (device) => [
    h("a", { href: link(["devices", device.name]), "data-focus": device.name }, device.name),
    [stateOf(device), isSick(device) && h("div", healthOf(device))],
    contactOf(device),
    pairs(device.labels, "="),
    pendingOf(device),
    device.results,
    pairs(device.assigned, " v"),
    device.conflicts > 0 ? mark("wait", device.conflicts) : 0,
    cut(device.report?.release ?? "unknown"),
    setsOf(device).map(([name, set]) =>
      h("div", `${cut(name)} ${set.serving ?? "none"} `, set.phase !== "running" && phaseOf(set)),
    ),
  ];
  const showList = redraw(list, ({ devices, next }) =>
    devices.length === 0 && !wanted.label && !wanted.sick && !wanted.after
      ? h("p.empty", "No device is enrolled yet: run ", h("code", "kailash hub code NAME"), ".")
      : [
          devices.some(isSick) && h("ul.problems", devices.filter(isSick).slice(0, ROWS).map(firstProblemOf)),
          table(
            "devices",
            [
              "Device",
              "State",
              "Last contact",
              "Labels",
              "Pending",
              "Results",
              "Pipelines",
              "Conflicts",
              "Release",
              "Sets",
            ],
            devices.map(row),
          ),
          pager(["devices"], wanted, "after", next, ["First", "More"]),
        ],
  );
  add(main, body);
  return async () => {
    try {
      showCounts(await api("/hub", { signal }));
    } catch (problem) {
      if (!["hub.disabled", "http.path"].includes(problem.body?.code)) throw problem;
      add(
        main,
        h("p.sheet.empty", rich("This host is no hub of devices. A section `[devices]` in its config makes it one.")),
      );
      return false;
    }
    body.hidden = false;
    showList(await api(`/devices?${search({ ...wanted, limit: DEVICES })}`, { signal }));
  };
}

function deviceView(main, name, signal, query) {
  const [path, parts] = [`/devices/${encodeURIComponent(name)}`, ["devices", name]];
  const wanted = Object.fromEntries(["before", "kind", "events"].map((name) => [name, query.get(name)]));
  const sheet = (id) => h(`section.sheet#${id}`, { hidden: true, tabindex: "-1" });
  const [facts, refusal, health, sets, pipelines, conflicts, results, events] = [
    h("dl.facts"),
    h("div.notices"),
    ...["health", "sets", "pipelines", "conflicts", "results", "events"].map(sheet),
  ];
  const section = (into, heading, draw) =>
    redraw(into, (data) => {
      into.hidden = false;
      return [h("h2", heading), draw(data)];
    });

  const showFacts = redraw(facts, (device) =>
    factsOf(device)
      .filter(Boolean)
      .map(([label, value]) => fact(label, value)),
  );
  const showHealth = section(health, "Health", healthView);
  const showSets = section(sets, "Sets", (found) =>
    table(
      "sets",
      ["Set", "Runs", "Assigned", "State", "Detail"],
      found.map(([name, set]) => [
        cut(name),
        set.serving ?? "none",
        set.version || "none",
        phaseOf(set),
        rich(set.detail ?? ""),
      ]),
    ),
  );
  const showPipelines = section(pipelines, "Pipelines", ([assigned, installed]) =>
    table(
      "pipelines",
      ["Pipeline", "Assigned", "On the device"],
      [...new Set([...assigned.map(([name]) => name), ...(installed ?? []).map(([name]) => name)])].map((name) => [
        cut(name),
        new Map(assigned).get(name) ?? "no",
        installed ? cut(new Map(installed).get(name) ?? "no") || "yes" : "unknown",
      ]),
    ),
  );
  const keep = ({ key, id }, version) =>
    attempt(refusal, signal, async () => {
      fill(refusal);
      await send(`${path}/conflicts/${encodeURIComponent(key)}`, JSON.stringify({ keep: version.id, id }));
      announce(`Kept the version of ${key} from the ${version.host}`);
      conflicts.focus({ preventScroll: true });
      await refresh();
    });
  const showConflicts = section(conflicts, "Conflicts", (found) =>
    table(
      "conflicts",
      ["Key", "Written by", "Time", "Value", "Action"],
      found.slice(0, ROWS).flatMap((conflict) =>
        conflict.versions.map((version) => [
          h("code", conflict.key),
          version.host,
          moment(version.timestamp),
          version.is_deleted ? "(deleted)" : json(version.value),
          h(
            "button",
            {
              onclick: () => keep(conflict, version),
              "aria-label": `Keep this version of ${conflict.key}, from the ${version.host}`,
              "data-focus": `${version.id} ${conflict.key}`,
            },
            "Keep",
          ),
        ]),
      ),
    ),
  );
  const showResults = section(results, "Results", (found) => [
    table("results", ["Status", "Pipeline", "Received", "Duration", "Output"], found.results.map(resultRow)),
    pager(parts, wanted, "before", found.next, ["Newest", "Older"]),
  ]);
  const kindLink = (kind) =>
    kind === (wanted.kind ?? "")
      ? h("strong", kind || "all")
      : h("a", { href: link(parts, { ...wanted, kind, events: "" }), "data-focus": `kind ${kind}` }, kind || "all");
  const showEvents = section(events, "Events", (found) => [
    h("p.actions", ["", "alert", "log", "sample"].map(kindLink)),
    table(
      "events",
      ["Kind", "Device time", "Content"],
      found.events.map(({ kind, at, content }) => [kind, moment(at), json(content)]),
    ),
    pager(parts, wanted, "events", found.next, ["Newest", "Older"]),
  ]);
  add(main, facts, health, sets, pipelines, refusal, conflicts, results, events);

  let loaded;
  async function refresh() {
    const device = await api(path, { signal });
    showFacts(device);
    showHealth(device.health);
    showSets(setsOf(device));
    showPipelines([Object.entries(device.assigned), device.report && Object.entries(device.report.pipelines)]);
    // Results can be large, so they are fetched only if their number has changed.
    if (loaded !== device.results)
      showResults(await api(`${path}/results?${search({ before: wanted.before, limit: ROWS })}`, { signal }));
    loaded = device.results;
    showEvents(
      await api(`${path}/events?${search({ kind: wanted.kind, before: wanted.events, limit: ROWS })}`, { signal }),
    );
    showConflicts(device.conflicts > 0 ? (await api(`${path}/conflicts`, { signal })).conflicts : []);
  }
  return refresh;
}

function firstProblemOf(device) {
  const { name, health } = device;
  const target = { href: link(["devices", name]), "data-focus": `problem ${name}` };
  return h("li", healthOf(device), h("a", target, `${name}: `, rich(health.problems[0].message)));
}

function healthView({ problems, flows, omitted_flows, reported_at, is_current }) {
  const line = ({ kind, message }) =>
    h(
      "li",
      mark(kind === "dead_letters" ? "wait" : "bad", kind === "key_shared" ? "key" : "flow"),
      h("span", rich(message)),
    );
  const list = problems.length > 0 && h("ul.problems", problems.map(line));
  if (!reported_at) return [list, h("p.empty", "The device has not reported its flows.")];

  const row = (flow) => [
    flow.name,
    flowStateOf(flow, is_current),
    flow.failing_nodes.map(({ node, cause }) => h("div", h("code", node), ` ${cause}`)),
    flow.backlog,
    flow.dead_letters,
  ];
  return [
    list,
    !is_current && h("p.notice", "This report is not current. It is from ", moment(reported_at), "."),
    table("flows", ["Flow", "Status", "Failing nodes", "Backlog", "Dead letters"], flows.map(row)),
    omitted_flows > 0 && h("p.quiet", `The report leaves out ${omitted_flows} more.`),
  ];
}

function flowStateOf({ status, should_run, failing_nodes }, isCurrent) {
  const state = status === "running" && failing_nodes.length > 0 ? "failing" : status;
  if (!isCurrent) return mark("none", `was ${state}`);
  if (should_run) return mark("bad", state);
  return mark({ running: "good", failing: "bad", failed: "bad" }[state] ?? "none", state);
}

function factsOf(device) {
  const { report, location: at, clock_offset_ms, expires_at, lost_records } = device;
  const offset = Number(clock_offset_ms);
  return [
    ["State", stateOf(device)],
    ["Health", healthOf(device)],
    ["Last contact", contactOf(device)],
    ["Labels", pairs(device.labels, "=")],
    at && ["Location", `${at.latitude}, ${at.longitude}`],
    ["Results", device.results],
    ["Pending", pendingOf(device)],
    lost_records > 0 && ["Lost records", mark("bad", lost_records)],
    report?.dead_letters > 0 && ["Dead letters", mark("bad", report.dead_letters)],
    Math.abs(offset) >= 5000 && ["Clock", `${span(Math.abs(offset))} ${offset < 0 ? "behind" : "ahead"}`],
    expires_at && ["Key expires", moment(expires_at)],
    report?.release && ["Release", cut(report.release)],
  ];
}

function resultRow({ status, pipeline, version, received_at, duration_us, output, error }) {
  return [
    badge(status),
    [cut(pipeline), version && h("span.quiet", ` ${cut(version)}`)],
    ago(received_at),
    duration_us === null ? "" : span(Number(duration_us) / 1000),
    error ? h("span.fault", cut([error.stage, error.message || error.code].filter(Boolean).join(": "))) : json(output),
  ];
}
