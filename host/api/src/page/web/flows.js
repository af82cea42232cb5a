// The flows and the hosts of their nodes. Loaded on demand, with its own style sheet.

import { api, send } from "./api.js";
import { add, announce, fact, fill, h, link } from "./dom.js";
import { ago, badge, span } from "./format.js";
import { attempt, failure } from "./problem.js";
import { polledPage, redraw, size } from "./view.js";

/** The directory is fetched less often, because it measures every host. */
const HOSTS_MS = 10_000;
const MIGRATIONS = 10;
const STYLES = { failing: "bad", ended: "good", in_sync: "good", starting: "busy", joining: "busy", pending: "wait" };

const state = (name) => (STYLES[name] ? h(`span.badge.${STYLES[name]}`, name.replace("_", " ")) : badge(name));

const shown = ({ status, health }) => (status === "running" && health === "failing" ? health : status);

export const page = polledPage("/page/flows.css", listView, flowView);

function listView(main, signal) {
  const list = h("section", { "aria-label": "Flows" });
  const card = ({ name, version, status, hosts, fault }) => h("li", h("a.card", { href: link(["flows", name]), "data-focus": name },
    h("strong", name), state(status), h("p.quiet", `v${version} · `, hosts ? `placed on ${hosts.join(", ") || "no host"}` : "on this host"),
    fault && h("p.fault", fault)));
  const show = redraw(list, (flows) => (flows.length > 0 ? h("ul.cards", flows.map(card))
    : h("p.sheet.empty", "No flow is deployed yet: run ", h("code", "kailash flow deploy FILE"), ".")));
  add(main, list);
  return async () => show((await api("/flows", { signal })).flows.map(({ name, version, placed, hosts, ...flow }) =>
    ({ name, version, status: shown(flow), fault: flow.failure, hosts: placed && [...new Set(Object.values(hosts))].sort() })));
}

function flowView(main, name, signal) {
  const [facts, refusal, board, history] = [h("dl.facts"), h("div.notices"), h("div.hosts"), h("section.sheet#migrations", { hidden: true })];
  // Counts change all the time. They are updated in place, so that an open menu stays open.
  const counts = new Map();
  const targets = new Map();
  let directory = { hosts: [], at: -Infinity };
  const countsOf = (node) => counts.get(node) ?? counts.set(node, h("p.quiet.counts")).get(node);

  const move = (part, target) => attempt(refusal, signal, async () => {
    fill(refusal);
    await send("/migrations", JSON.stringify({ workloads: [`${name}/${part.name}`], source: part.host, target }));
    announce(`Moving ${part.name} to ${target}`);
  }).then(() => refusal.firstChild?.scrollIntoView({ block: "center" }));
  const moveForm = (part, hosts) => {
    const select = h("select", { name: "target", "aria-label": `New host of ${part.name}`, "data-focus": `to ${part.name}`, onchange: () => targets.set(part.name, select.value) },
      hosts.map((host) => h("option", { value: host, selected: host === targets.get(part.name) }, host)));
    // Not `disabled`, which would lose the focus.
    return h("form.move", { onsubmit: (event) => (event.preventDefault(), part.moving_to || move(part, select.value)) }, select,
      h("button", { type: "submit", "aria-label": `Move ${part.name}`, "aria-disabled": part.moving_to && "true", "data-focus": `move ${part.name}` }, "Move"));
  };
  const partItem = (part, open) => {
    const others = open.filter((host) => host !== part.host);
    return h("li.part", { "data-part": part.name },
      part.nodes.map((node) => h("div", h("code", node), countsOf(node))),
      h("p.actions", part.status && state(part.status), part.moving_to && h("span.badge.busy", `moving to ${part.moving_to}`)),
      part.error && h("p.fault", part.error), part.host && others.length > 0 && moveForm(part, others));
  };
  const showBoard = redraw(board, ({ parts, hosts }) => {
    const ids = [...new Set([...hosts.map(({ id }) => id), ...parts.flatMap(({ host, standbys }) => [host, ...Object.keys(standbys)])])];
    const open = hosts.filter(({ unavailable }) => !unavailable).map(({ id }) => id);
    return ids.sort().map((id) => {
      const unavailable = hosts.find((host) => host.id === id)?.unavailable;
      const items = [...parts.filter(({ host }) => host === id).map((part) => partItem(part, open)),
        ...parts.filter(({ standbys }) => Object.hasOwn(standbys, id)).map((part) =>
          h("li.standby", { "data-standby": part.name }, h("span.quiet", "standby of ", h("code", part.name)), state(part.standbys[id])))];
      return h("section.sheet", { "data-host": id }, h("div.head", h("h2", id ?? "No host"), unavailable && h("span.badge.bad", unavailable)),
        items.length > 0 ? h("ul", items) : h("p.quiet", "No node of this flow."));
    });
  });
  const showFacts = redraw(facts, ({ status, version, since }) => [fact("Status", state(status)), fact("Version", version), fact("Since", ago(since))]);
  const showHistory = redraw(history, (migrations) => [h("h2", "Migrations"), h("ul", migrations.map(migrationItem))]);
  add(main, facts, refusal, board, history);

  return async () => {
    const flow = await api(`/flows/${encodeURIComponent(name)}`, { signal });
    showFacts({ status: shown(flow), version: flow.version, since: flow.since });
    for (const { node, taken, given, waiting, failed, dead_letters, health, error } of flow.nodes) {
      fill(countsOf(node), `${taken} in · ${given} out`, waiting > 0 && ` · ${waiting} waiting`, failed > 0 && ` · ${failed} failed`,
        dead_letters > 0 && ` · ${dead_letters} dead letters`, health === "failing" && h("span.fault", ` · ${error ?? health}`));
    }
    const parts = flow.placed ? flow.parts.map(({ state_bytes, epoch, ...part }) => part) : fixedParts(flow);
    try {
      if (!flow.placed) return;
      const { migrations, may_manage } = await api("/migrations", { signal });
      const own = migrations.filter(({ workloads }) => workloads.some((workload) => workload.startsWith(`${name}/`)));
      history.hidden = own.length === 0;
      showHistory(own.slice(0, MIGRATIONS));
      if (may_manage && performance.now() - directory.at > HOSTS_MS) {
        const { hosts } = await api("/hosts", { signal });
        directory = { at: performance.now(), hosts: hosts.filter(({ member }) => member)
          .map(({ id, unavailable, maintenance }) => ({ id, unavailable: unavailable ?? (maintenance && "maintenance") })) };
      }
    } finally {
      // Without a quorum, the hosts of the nodes are still known.
      showBoard({ parts, hosts: flow.placed ? directory.hosts : [] });
    }
  };
}

/** The nodes of a flow that is not placed. They cannot move. */
function fixedParts({ nodes, hosts }) {
  const names = new Set([...nodes.map(({ node }) => node), ...Object.keys(hosts)]);
  return [...names].map((name) => ({ name, nodes: [name], host: Object.hasOwn(hosts, name) ? hosts[name] : "This host", standbys: {} }));
}

function migrationItem(migration) {
  const { workloads, source, target, phase, control, error } = migration;
  const ended = phase === "completed" || phase === "failed";
  const held = !ended && (migration.waits_for ? "queued" : { plan: "planned", pause: "paused" }[control]);
  const mark = migration.rolled_back ? h("span.badge.wait", "rolled back")
    : ended ? badge(phase) : h(`span.badge.${held ? "wait" : "busy"}`, held || phase.replace("_", " "));
  const pauses = migration.moved.filter(({ pause_ms }) => pause_ms !== null)
    .map(({ workload, pause_ms }) => ` · ${workloads.length > 1 ? `${workload} ` : ""}paused ${span(pause_ms)}`);
  return h("li", h("div.head", mark, h("span", h("code", workloads.join(", ")), ` from ${source} to ${target}`), h("span.quiet.end", ago(migration.created_at))),
    !ended && control !== "plan" && h("progress", { max: 100, value: migration.percent, "aria-label": `Progress of ${workloads.join(", ")}` }),
    h("p.quiet", `${migration.strategy} · ${size(migration.transferred_bytes)} sent`, !ended && ` of about ${size(migration.size_estimate)}`, pauses, migration.cause && ` · ${migration.cause}`),
    error && error.code !== "migration.rolled_back" && failure(error));
}
