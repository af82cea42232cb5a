// The functions, with their versions, rollouts and logs, and a form that calls one.

import { api, send } from "./api.js";
import { add, fact, fill, h, link, RAW } from "./dom.js";
import { json } from "./fields.js";
import { rolloutSheet, stateOf } from "./fleet.js";
import { moment, perSecond, span } from "./format.js";
import { lastHour } from "./plot.js";
import { actions, polledPage, redraw, table, tiles } from "./view.js";

const LINES = 50;
const LANGUAGES = { wasm: "WebAssembly", python: "Python" };

export const page = polledPage(listView, functionView);

const errorsOf = ({ errors }) => (errors > 0 ? h("span.badge.bad", errors) : 0);
const latencyOf = ({ calls, errors, avg_latency_ms }) => (calls > errors ? span(avg_latency_ms) : "none yet");
const languageOf = ({ language }) => LANGUAGES[language] ?? language;

function listView(main, signal) {
  const list = h("section.sheet");
  const row = (info) => [
    h("a", { href: link(["functions", info.name]), "data-focus": info.name }, info.name),
    info.version,
    stateOf(info),
    languageOf(info),
    info.hosts.length,
    info.calls,
    errorsOf(info),
    latencyOf(info),
  ];
  const show = redraw(list, (all) =>
    all.length === 0
      ? h("p.empty", "No function is deployed yet: run ", h("code", "kailash fn deploy"), ".")
      : table(
          "functions",
          ["Function", "Version", "Rollout", "Language", "Hosts", "Calls", "Errors", "Mean latency"],
          all.map(row),
        ),
  );
  add(main, list);
  return async () => show((await api("/functions", { signal })).functions);
}

function functionView(main, name, signal) {
  const segment = encodeURIComponent(name);
  const body = h("div.stack");
  const show = redraw(body, ([info, rollout, lines]) => [
    tiles([
      ["Hosts", info.hosts.length],
      ["Calls", info.calls],
      ["Errors", info.errors],
      ["Cold starts", info.cold_starts],
      ["Mean latency", latencyOf(info)],
    ]),
    h(
      "dl.facts",
      fact("Version", info.version),
      fact("Language", languageOf(info)),
      fact("Memory limit", `${info.memory_mb} MiB`),
      fact("Timeout", span(info.timeout_seconds * 1000)),
      fact("Environment", info.environment.join(", ") || "none"),
      fact("Grants", grantsOf(info.grants)),
    ),
    rolloutSheet(rollout, "Latest rollout"),
    h(
      "section.sheet#versions",
      h("h2", "Versions"),
      table(
        "versions",
        ["Version", "Hash", "Served by"],
        info.versions.map(({ version, hash, hosts }) => [
          version,
          h("code", { title: hash }, hash.slice(0, 12)),
          hosts.join(", ") || "no host",
        ]),
      ),
    ),
    h(
      "section.sheet#log",
      h("h2", "Log"),
      table(
        "log lines",
        ["Time", "Host", "Text"],
        lines.map(({ time, host, text }) => [h("time", { datetime: time }, moment(time)), host, h("code", text)]),
      ),
    ),
  ]);
  const label = (tags) => tags.function === name && name;
  const calls = { title: "Calls a second on this host", metric: "function_calls", label, format: perSecond };
  add(main, callForm(`/functions/${segment}/invoke`, signal), body, lastHour(calls, signal));
  return async () => {
    const paths = [`/functions/${segment}`, `/rollouts/function/${segment}`, `/functions/${segment}/logs`];
    const [info, rollout, { lines }] = await Promise.all(paths.map((path) => api(path, { signal })));
    show([info, rollout, lines.slice(-LINES).reverse()]);
  };
}

function callForm(path, signal) {
  const { refusal, button } = actions(signal);
  const input = h("textarea#input", { rows: 1, placeholder: '[25] or {"celsius": 25}', ...RAW });
  const result = h("pre#result", { hidden: true, "aria-live": "polite" });
  async function call() {
    result.hidden = true;
    fill(result, JSON.stringify(await send(path, json(input.value) || "null"), null, 2));
    result.hidden = false;
  }
  return h(
    "section.sheet",
    h("label", { for: "input" }, "Input, as JSON"),
    input,
    h("p.actions", button("Call", "the function", call)),
    refusal,
    result,
  );
}

function grantsOf({ folders = [], hosts = [], clock, random }) {
  const mounts = folders.map(({ mount, writable }) => `${writable ? "write" : "read"} ${mount}`);
  return [...mounts, ...hosts, clock && "clock", random && "randomness"].filter(Boolean).join(", ") || "none";
}
