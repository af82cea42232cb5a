// The searchable catalog of node types, which inserts a node into the editor.

import { api, pathOf } from "./api.js";
import { announce, fill, h, RAW, rich } from "./dom.js";
import { attempt } from "./problem.js";

const SHOWN = 8;
const EMPTY_VALUES = { integer: "0", number: "0", boolean: "false", array: "[]", object: "{}" };

export function catalogView(editor, signal) {
  const found = h("ul.choices");
  const search = h("input#search", {
    type: "search",
    placeholder: "such as mqtt, csv or window",
    oninput: show,
    ...RAW,
  });
  let types = [];

  function show() {
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const has = (text) => words.every((word) => text.toLowerCase().includes(word));
    const byName = types.filter(({ type }) => has(type));
    const others = types.filter(({ type, category, summary }) => !has(type) && has(`${type} ${category} ${summary}`));
    const matches = words.length > 0 ? [...byName, ...others].slice(0, SHOWN) : [];
    fill(
      found,
      matches.map(choice),
      words.length > 0 && matches.length === 0 && h("li.quiet", "No node type matches."),
    );
  }

  function choice({ type, summary }) {
    const onclick = () =>
      attempt(found, signal, async () => insert(editor, await api(pathOf("nodes", type), { signal })));
    return h("li", h("button", { onclick, "data-type": type }, h("strong", type), h("span.quiet", rich(summary))));
  }

  attempt(found, signal, async () => {
    types = (await api("/nodes", { signal })).nodes;
    show();
  });
  return h("section.sheet", h("label", { for: "search" }, "Add a node"), search, found);
}

/** Finds the block `nodes`: its last line, the indentation of its nodes, and their ids. */
function findNodes(lines) {
  const start = lines.findIndex((line) => /^nodes:\s*(#.*)?$/.test(line));
  if (start < 0) return null;
  const after = lines.findIndex((line, at) => at > start && /^[^\s#]/.test(line));
  const block = lines.slice(start + 1, after < 0 ? undefined : after);
  const indent = /^ */.exec(block.find((line) => /^ +[^\s#]/.test(line)) ?? "  ")[0];
  const ids = block
    .map((line) => line.startsWith(indent) && /^([\w-]+):/.exec(line.slice(indent.length))?.[1])
    .filter(Boolean);
  return { last: start + 1 + block.findLastIndex((line) => /^ +\S/.test(line)), indent, ids };
}

/** Adds a node of `type` after the last one, with its required settings. In format 2.0 it reads from that node. */
function insert(editor, { type, inputs, schema }) {
  const lines = editor.getValue().split("\n");
  const nodes = findNodes(lines);
  const { last, indent, ids } = nodes ?? { last: lines.length - 1, indent: "  ", ids: [] };
  const stem = type.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase();
  let id = stem;
  for (let number = 2; ids.includes(id); number += 1) id = `${stem}_${number}`;
  const isLinked = ids.length > 0 && inputs.length > 0 && lines.some((line) => /^format:\s*["']?2/.test(line));
  const settings = inputs
    .filter(({ required, streams, kind }) => required && !streams && kind === "string")
    .map(({ name }) => name);
  const setting = (name) => `${indent.repeat(2)}${name}: ${EMPTY_VALUES[schema.properties?.[name]?.type] ?? '""'}`;
  const config = [...new Set([...(schema.required ?? []), ...settings])].map(setting);
  const fields = [`type: ${type}`, isLinked && `from: ${ids.at(-1)}`, config.length > 0 && "config:"].filter(Boolean);
  const added = [`${id}:`, ...fields.map((field) => indent + field), ...config].map((line) => indent + line);
  const block = nodes ? added : ["nodes:", ...added];
  editor.replaceRange(`\n${block.join("\n")}`, { line: last });
  editor.setCursor({ line: last + block.length });
  editor.focus();
  announce(`Added the node ${id}`);
}
