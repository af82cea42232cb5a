// The functions, with their versions, rollouts and logs. Loaded on demand.

import { api } from "./api.js";
import { add, fact, h, link } from "./dom.js";
import { rolloutSheet, stateOf } from "./fleet.js";
import { moment, span } from "./format.js";
import { polledPage, redraw, table } from "./view.js";

const LINES = 50;
const LANGUAGES = { wasm: "WebAssembly", python: "Python" };

export const page = polledPage("/page/fleet.css", listView, functionView);

const errorsOf = ({ errors }) => (errors > 0 ? h("span.badge.bad", errors) : 0);
const latencyOf = ({ calls, errors, avg_latency_ms }) => (calls > errors ? span(avg_latency_ms) : "none yet");
const languageOf = ({ language }) => LANGUAGES[language] ?? language;

function listView(main, signal) {
  const list = h("section.sheet");
  const row = (info) => [h("a", { href: link(["functions", info.name]), "data-focus": info.name }, info.name), info.version,
    stateOf(info), languageOf(info), info.hosts.length, info.calls, errorsOf(info), latencyOf(info)];
  const show = redraw(list, (all) => (all.length === 0
    ? h("p.empty", "No function is deployed yet: run ", h("code", "kailash fn deploy"), ".")
    : table("functions", ["Function", "Version", "Rollout", "Language", "Hosts", "Calls", "Errors", "Mean latency"], all.map(row))));
  add(main, list);
  return async () => show((await api("/functions", { signal })).functions);
}

function functionView(main, name, signal) {
  const segment = encodeURIComponent(name);
  const body = h("div.stack");
  const show = redraw(body, ([info, rollout, lines]) => [
    h("dl.tiles", [["Hosts", info.hosts.length], ["Calls", info.calls], ["Errors", info.errors], ["Cold starts", info.cold_starts], ["Mean latency", latencyOf(info)]]
      .map(([label, value]) => h("div.tile", h("dt", label), h("dd", {}, value)))),
    h("dl.facts", fact("Version", info.version), fact("Language", languageOf(info)), fact("Memory limit", `${info.memory_mb} MiB`),
      fact("Timeout", span(info.timeout_seconds * 1000)), fact("Environment", info.environment.join(", ") || "none"), fact("Grants", grantsOf(info.grants))),
    rolloutSheet(rollout, "Latest rollout"),
    h("section.sheet#versions", h("h2", "Versions"), table("versions", ["Version", "Hash", "Served by"], info.versions.map(({ version, hash, hosts }) =>
      [version, h("code", { title: hash }, hash.slice(0, 12)), hosts.join(", ") || "no host"]))),
    h("section.sheet#log", h("h2", "Log"), table("log lines", ["Time", "Host", "Text"], lines.map(({ time, host, text }) =>
      [h("time", { datetime: time }, moment(time)), host, h("code", text)])))]);
  add(main, body);
  return async () => {
    const paths = [`/functions/${segment}`, `/rollouts/function/${segment}`, `/functions/${segment}/logs`];
    const [info, rollout, { lines }] = await Promise.all(paths.map((path) => api(path, { signal })));
    show([info, rollout, lines.slice(-LINES).reverse()]);
  };
}

function grantsOf({ folders = [], hosts = [], clock, random }) {
  const mounts = folders.map(({ mount, writable }) => `${writable ? "write" : "read"} ${mount}`);
  return [...mounts, ...hosts, clock && "clock", random && "randomness"].filter(Boolean).join(", ") || "none";
}
