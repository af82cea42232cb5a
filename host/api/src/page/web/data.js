// The collections, with their entries, replicas and conflicts.

import { api, send } from "./api.js";
import { add, announce, fact, fill, h, link } from "./dom.js";
import { entriesView, keySegment } from "./entries.js";
import { cut, mark, moment, plural, span } from "./format.js";
import { lastHour } from "./plot.js";
import { attempt } from "./problem.js";
import { polledPage, redraw, size } from "./view.js";

const CONFLICTS = 20;
const MAX_FIELDS = 50;

export const page = polledPage(listView, collectionView);

const typeOf = ({ strong, merge }) => (strong ? `strong ${merge}` : merge);
const replicasOf = ({ spec, replicas }) => (spec.strong ? "every member" : replicas.join(", ") || "no host yet");

function listView(main, signal) {
  const list = h("section", { "aria-label": "Collections" });
  const card = ({ name, type, replicas, conflicts, failed, problem }) =>
    h(
      "li",
      h(
        "a.card",
        { href: link(["data", name]), "data-focus": name },
        h("strong", name),
        problem && mark("bad", "unusable"),
        failed > 0 && mark("bad", `${plural(failed, "replica")} failing`),
        conflicts > 0 && mark("wait", plural(conflicts, "conflict")),
        h("p.quiet", `${type} · on ${replicas}`),
      ),
    );
  const show = redraw(list, (all) =>
    all.length > 0
      ? h("ul.cards", all.map(card))
      : h("p.sheet.empty", "No collection is defined yet: run ", h("code", "kailash data define NAME"), "."),
  );
  add(main, list);
  return async () =>
    show(
      (await api("/data", { signal })).collections.map((status) => ({
        name: status.name,
        type: typeOf(status.spec),
        replicas: replicasOf(status),
        conflicts: status.size?.conflicts,
        failed: Object.values(status.peers).filter(({ error }) => error).length,
        problem: status.problem,
      })),
    );
}

function collectionView(main, name, signal, query) {
  const path = `/data/${encodeURIComponent(name)}`;
  const [facts, fault, peers, refusal] = [
    h("dl.facts"),
    h("p.fault.notices"),
    h("section.sheet", { hidden: true }),
    h("div.notices"),
  ];
  const conflicts = h("section.sheet", { hidden: true, tabindex: "-1", "aria-label": "Conflicts" });

  const keep = ({ key, id }, version) =>
    attempt(refusal, signal, async () => {
      fill(refusal);
      await send(`${path}/conflicts/${keySegment(key)}`, JSON.stringify({ keep: version.id, id }));
      announce(`Kept the version of ${key} from ${version.host}`);
      conflicts.focus({ preventScroll: true });
      await refresh();
    }).then(() => refusal.firstChild?.scrollIntoView({ block: "center" }));
  const showConflicts = redraw(conflicts, (found) => [
    h("h2", "Conflicts"),
    found.conflicts.length === 0 && h("p.quiet", "No conflicts."),
    found.conflicts.map((conflict) => conflictItem(conflict, keep)),
    found.next !== null && h("p.quiet", "More may follow once these are settled."),
  ]);
  const showFacts = redraw(facts, (all) => all.map(([label, value]) => fact(label, value)));
  const entries = entriesView(name, path, query, signal);
  const label = ({ collection }) => collection === name && name;
  const pending = { title: "Changes that another replica lacks", metric: "data_pending", label, format: Math.round };
  add(main, facts, fault, entries.element, peers, lastHour(pending, signal), refusal, conflicts);

  async function refresh() {
    const status = await api(path, { signal });
    const { spec, size: held, leaving } = status;
    const rules = ["zones", "regions", "hosts"]
      .filter((rule) => spec.place[rule])
      .map((rule) => [`Only in ${rule}`, spec.place[rule].join(", ")]);
    showFacts(
      [
        ["Type", typeOf(spec)],
        ["Replicas", replicasOf(status)],
        leaving.length > 0 && ["Leaving", leaving.join(", ")],
        ...rules,
        !spec.strong && ["This host", held ? `${plural(held.keys, "key")}, ${size(held.bytes)}` : "no usable replica"],
      ].filter(Boolean),
    );
    fill(fault, status.problem);
    const others = Object.entries(status.peers);
    peers.hidden = others.length === 0;
    fill(peers, h("h2", "Other replicas"), others.map(peerItem));
    showConflicts(await api(`${path}/conflicts?limit=${CONFLICTS}`, { signal }));
    conflicts.hidden = false;
    await entries.refresh();
  }
  return refresh;
}

function peerItem([host, { pending, staleness_ms, clock_offset_ms, error }]) {
  const known = (value, format) => (value === null ? "unknown" : format(Number(value)));
  const state = error
    ? mark("bad", "failing")
    : pending === null || staleness_ms === null
      ? mark("busy", "connecting")
      : pending > 0
        ? mark("busy", "catching up")
        : mark("good", "in sync");
  return h(
    "div.peer",
    { "data-peer": host },
    h("div.head", h("strong", host), state),
    h(
      "dl.facts",
      fact("Pending changes", known(pending, String)),
      fact("Staleness", known(staleness_ms, span)),
      fact(
        "Clock offset",
        known(clock_offset_ms, (ms) => (ms === 0 ? "0 ms" : `${ms < 0 ? "−" : "+"}${span(Math.abs(ms))}`)),
      ),
    ),
    error && h("p.fault", error),
  );
}

const isMap = (value) => value !== null && typeof value === "object" && !Array.isArray(value);
const memberOf = (map, name) => (Object.hasOwn(map, name) ? JSON.stringify(map[name]) : "(absent)");

function conflictItem(conflict, keep) {
  const { key, versions } = conflict;
  const maps = versions.map(({ value }) => value).filter(isMap);
  const differs = (name) => maps.some((map) => memberOf(map, name) !== memberOf(maps[0], name));
  // The members that differ come first, so that they are the last to be left out.
  const all = [...new Set(maps.flatMap(Object.keys))];
  const names = [...all.filter(differs), ...all.filter((name) => !differs(name))];
  const lines = (value) =>
    isMap(value) && names.length > 0
      ? [
          names
            .slice(0, MAX_FIELDS)
            .map((name) => h(differs(name) ? "p.differs" : "p", cut(`${name}: ${memberOf(value, name)}`))),
          names.length > MAX_FIELDS && h("p.quiet", `and ${names.length - MAX_FIELDS} more`),
        ]
      : h("p", cut(JSON.stringify(value)));
  return h(
    "div.conflict",
    h("h3.mono", key),
    h(
      "div.versions",
      versions.map((version) =>
        h(
          "div.version",
          { "data-host": version.host },
          h(
            "div.head",
            h("strong", version.host),
            version.is_shown && mark("good", "shown"),
            version.is_clock_ahead && mark("wait", "clock ahead"),
          ),
          h("time.quiet", { datetime: version.timestamp }, moment(version.timestamp)),
          h("div.mono", version.is_deleted ? h("p.differs", "(deleted)") : lines(version.value)),
          h(
            "button",
            {
              onclick: () => keep(conflict, version),
              "aria-label": `Keep this version of ${key}, from ${version.host}`,
              "data-focus": `${version.id} ${key}`,
            },
            "Keep this version",
          ),
        ),
      ),
    ),
  );
}
