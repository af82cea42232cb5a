// The hosts of a flow's nodes, and its migrations.

import { api, send } from "./api.js";
import { announce, fill, h, rich } from "./dom.js";
import { ago, badge, span } from "./format.js";
import { attempt, failure } from "./problem.js";
import { redraw, size } from "./view.js";

/** The directory is fetched less often, because it measures every host. */
const HOSTS_MS = 10_000;
const MIGRATIONS = 10;

/** Returns the elements of the view, and a function that refreshes them with the state of the flow. */
export function placementView(name, signal) {
  const refusal = h("div.notices");
  const board = h("div.hosts", { hidden: true });
  const history = h("section.sheet#migrations", { hidden: true });
  const targets = new Map();
  let directory = { hosts: [], at: -Infinity };

  const move = (part, target) =>
    attempt(refusal, signal, async () => {
      fill(refusal);
      await send("/migrations", JSON.stringify({ workloads: [`${name}/${part.name}`], source: part.host, target }));
      announce(`Moving ${part.name} to ${target}`);
    }).then(() => refusal.firstChild?.scrollIntoView({ block: "center" }));
  const moveForm = (part, hosts) => {
    const select = h(
      "select",
      {
        name: "target",
        "aria-label": `New host of ${part.name}`,
        "data-focus": `to ${part.name}`,
        onchange: () => targets.set(part.name, select.value),
      },
      hosts.map((host) => h("option", { value: host, selected: host === targets.get(part.name) }, host)),
    );
    const onsubmit = (event) => {
      event.preventDefault();
      if (!part.moving_to) move(part, select.value);
    };
    // Not `disabled`, which would lose the focus.
    return h(
      "form.move",
      { onsubmit },
      select,
      h(
        "button",
        {
          type: "submit",
          "aria-label": `Move ${part.name}`,
          "aria-disabled": part.moving_to && "true",
          "data-focus": `move ${part.name}`,
        },
        "Move",
      ),
    );
  };
  const partItem = (part, open) => {
    const others = open.filter((host) => host !== part.host);
    return h(
      "li.part",
      { "data-part": part.name },
      part.nodes.map((node) => h("code", node)),
      h(
        "p.actions",
        part.status && badge(part.status),
        part.moving_to && h("span.badge.busy", `moving to ${part.moving_to}`),
      ),
      part.error && h("p.fault", rich(part.error)),
      part.host && others.length > 0 && moveForm(part, others),
    );
  };
  const showBoard = redraw(board, ({ parts, hosts }) => {
    const ids = [
      ...new Set([
        ...hosts.map(({ id }) => id),
        ...parts.flatMap(({ host, standbys }) => [host, ...Object.keys(standbys)]),
      ]),
    ];
    const open = hosts.filter(({ unavailable }) => !unavailable).map(({ id }) => id);
    return ids.sort().map((id) => {
      const unavailable = hosts.find((host) => host.id === id)?.unavailable;
      const items = [
        ...parts.filter(({ host }) => host === id).map((part) => partItem(part, open)),
        ...parts
          .filter(({ standbys }) => Object.hasOwn(standbys, id))
          .map((part) =>
            h(
              "li.standby",
              { "data-standby": part.name },
              h("span.quiet", "standby of ", h("code", part.name)),
              badge(part.standbys[id]),
            ),
          ),
      ];
      return h(
        "section.sheet",
        { "data-host": id },
        h("div.head", h("h2", id ?? "No host"), unavailable && h("span.badge.bad", unavailable)),
        items.length > 0 ? h("ul", items) : h("p.quiet", "No node of this flow."),
      );
    });
  });
  const showHistory = redraw(history, (migrations) => [
    h("h2", "Migrations"),
    h("ul.migrations", migrations.map(migrationItem)),
  ]);

  async function refresh(flow) {
    const parts = flow.placed ? flow.parts.map(({ state_bytes, epoch, ...part }) => part) : fixedParts(flow);
    board.hidden = !flow.placed && Object.keys(flow.hosts).length === 0;
    try {
      if (!flow.placed) return;
      const { migrations, may_manage } = await api("/migrations", { signal });
      const own = migrations.filter(({ workloads }) => workloads.some((workload) => workload.startsWith(`${name}/`)));
      history.hidden = own.length === 0;
      showHistory(own.slice(0, MIGRATIONS));
      if (may_manage && performance.now() - directory.at > HOSTS_MS) {
        const { hosts } = await api("/hosts", { signal });
        directory = {
          at: performance.now(),
          hosts: hosts
            .filter(({ member }) => member)
            .map(({ id, unavailable, maintenance }) => ({
              id,
              unavailable: unavailable ?? (maintenance && "maintenance"),
            })),
        };
      }
    } finally {
      // Without a quorum, the hosts of the nodes are still known.
      showBoard({ parts, hosts: flow.placed ? directory.hosts : [] });
    }
  }
  return { elements: [refusal, board, history], refresh };
}

/** The nodes of a flow that is not placed. They cannot move. */
function fixedParts({ nodes, hosts }) {
  const names = new Set([...nodes.map(({ node }) => node), ...Object.keys(hosts)]);
  return [...names].map((name) => ({
    name,
    nodes: [name],
    host: Object.hasOwn(hosts, name) ? hosts[name] : "This host",
    standbys: {},
  }));
}

function migrationItem(migration) {
  const { workloads, source, target, phase, control, error } = migration;
  const ended = phase === "completed" || phase === "failed";
  const held = !ended && (migration.waits_for ? "queued" : { plan: "planned", pause: "paused" }[control]);
  const mark = migration.rolled_back
    ? h("span.badge.wait", "rolled back")
    : ended
      ? badge(phase)
      : h(`span.badge.${held ? "wait" : "busy"}`, held || phase.replace("_", " "));
  const pauses = migration.moved
    .filter(({ pause_ms }) => pause_ms !== null)
    .map(({ workload, pause_ms }) => ` · ${workloads.length > 1 ? `${workload} ` : ""}paused ${span(pause_ms)}`);
  return h(
    "li.migration",
    h(
      "div.head",
      mark,
      h("span", h("code", workloads.join(", ")), ` from ${source} to ${target}`),
      h("span.quiet.end", ago(migration.created_at)),
    ),
    !ended &&
      control !== "plan" &&
      h("progress", { max: 100, value: migration.percent, "aria-label": `Progress of ${workloads.join(", ")}` }),
    h(
      "p.quiet",
      `${migration.strategy} · ${size(migration.transferred_bytes)} sent`,
      !ended && ` of about ${size(migration.size_estimate)}`,
      pauses,
      migration.cause && ` · ${migration.cause}`,
    ),
    error && error.code !== "migration.rolled_back" && failure(error),
  );
}
