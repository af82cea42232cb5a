// The entries of a collection: listing them by prefix, and setting or deleting one.

import { api, send } from "./api.js";
import { h, link, RAW } from "./dom.js";
import { json } from "./fields.js";
import { ago, cut } from "./format.js";
import { actions, redraw, table } from "./view.js";

const PAGE = 20;

/** Browsers remove the segments `.` and `..` from a path. */
export const keySegment = (key) => (/^\.\.?$/.test(key) ? `-?key=${key}` : encodeURIComponent(key));

/** Returns the element with the entries of the collection at `path`, and a function that refreshes it. */
export function entriesView(name, path, query, signal) {
  const wanted = { prefix: query.get("prefix") ?? "", after: query.get("after") ?? "" };
  const { refusal, button } = actions(signal);
  const list = h("div.stack");
  const onchange = ({ target }) => {
    location.hash = link(["data", name], { prefix: target.value });
  };
  const prefix = h("input#prefix", { value: wanted.prefix, placeholder: "all keys", onchange, ...RAW });
  const key = h("input#entry-key", RAW);
  const value = h("textarea#entry-value", { rows: 1, ...RAW });
  const entryPath = (key) => `${path}/entries/${keySegment(key)}`;
  const write = () => send(entryPath(key.value), json(value.value) || "null", "PUT").then(refresh);
  const row = (entry) => [
    h("code", entry.key),
    h("code", cut(JSON.stringify(entry.value))),
    entry.timestamp && ago(entry.timestamp),
    button(
      "Delete",
      entry.key,
      () => api(entryPath(entry.key), { method: "DELETE" }).then(refresh),
      `Delete ${entry.key}?`,
    ),
  ];
  const pageLink = (after, text) =>
    h("a", { href: link(["data", name], { ...wanted, after }), "data-focus": text }, text);
  const show = redraw(list, ({ entries, next }) => [
    table("entries", ["Key", "Value", "Written", "Action"], entries.map(row)),
    (wanted.after || next) && h("p.actions", wanted.after && pageLink("", "First"), next && pageLink(next, "More")),
  ]);
  const labelled = (field, text) => h("div", h("label", { for: field.id }, text), field);
  const element = h(
    "section.sheet#entries",
    { hidden: true },
    h("h2", "Entries"),
    h("div.filters", labelled(prefix, "Keys that start with")),
    list,
    refusal,
    h("div.pair", labelled(key, "Key"), labelled(value, "Value, as JSON"), button("Set", "the entry", write)),
  );

  async function refresh() {
    show(await api(`${path}/entries?${new URLSearchParams({ ...wanted, limit: PAGE })}`, { signal }));
    element.hidden = false;
  }
  return { element, refresh };
}
