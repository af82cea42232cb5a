// The inside of a flow's node: its keys with their states, and a form that sends it a test item.

import { api, Problem, send } from "./api.js";
import { fill, h, RAW, rich } from "./dom.js";
import { moment, plural } from "./format.js";
import { actions, redraw, table } from "./view.js";

const PAGE_KEYS = 10;

/** Lists the keys of the node at `path`, a page at a time, until `signal` aborts.
 * `showCounts` gets the number of keys in each state of a machine. */
export function keysView(path, node, signal, showCounts = () => {}) {
  const { refusal, button } = actions(signal);
  const list = h("div#keys");
  const note = h("span.quiet");
  /** The `after` of each page up to the shown one. */
  let pages = [];
  let next = null;
  let latestRequest = 0;

  const turnTo = (wanted) => {
    pages = wanted;
    return refresh();
  };
  const filter = h("input#key-filter", {
    type: "search",
    "aria-label": "Filter the keys",
    placeholder: "Filter",
    oninput: () => turnTo([]),
    ...RAW,
  });
  const previous = h("button", { type: "button", hidden: true, onclick: () => turnTo(pages.slice(0, -1)) }, "Previous");
  const further = h("button", { type: "button", hidden: true, onclick: () => turnTo([...pages, next]) }, "Next");
  const reset = (target) => () => api(target, { method: "DELETE" }).then(refresh);
  const resetAll = button("Reset all", `keys of ${node}`, reset(`${path}/keys`), `Delete the whole state of ${node}?`);

  const row = ({ key, state, due }) => [
    h("code", key),
    h("code", JSON.stringify(state)),
    due && h("time", moment(due)),
    button("Reset", key, reset(`${path}/keys/${encodeURIComponent(key)}`), `Delete the state of ${key}?`),
  ];
  const showList = redraw(list, (keys) => table("keys", ["Key", "State", "Timer", "Actions"], keys.map(row)));
  const controls = h("p.actions", filter, previous, further, resetAll, note);
  const element = h("div.stack", { hidden: true }, h("h3", "Keys"), controls, refusal, list);

  async function refresh() {
    const query = new URLSearchParams({ limit: PAGE_KEYS });
    if (filter.value) query.set("contains", filter.value);
    if (pages.length > 0) query.set("after", pages.at(-1));

    element.hidden = false;
    const request = ++latestRequest;
    try {
      const page = await api(`${path}/keys?${query}`, { signal });
      // The answer for an earlier filter may arrive after that for a later one.
      if (request !== latestRequest) return;
      next = page.next;
      previous.hidden = pages.length === 0;
      further.hidden = !next;
      fill(note, plural(page.total, "key"));
      showList(page.keys);
      showCounts(page.by_state ?? {});
    } catch ({ body }) {
      if (body) fill(note, rich(`Not available: ${body.detail}.`));
    }
  }
  return { element, refresh };
}

/** A form that sends a test item to the node at `path`. */
export function injectView(path, node, signal) {
  const { refusal, button } = actions(signal);
  const item = h("textarea#test-item", { rows: 3, ...RAW });
  const input = h("input#test-input", { type: "text", ...RAW });

  async function inject() {
    try {
      JSON.parse(item.value);
    } catch {
      throw new Problem(0, { detail: "The item is not JSON.", hint: "put a text in double quotes" });
    }
    // The text goes as it is, so that a large integer keeps its digits.
    await send(`${path}/items`, `{"input":${JSON.stringify(input.value || null)},"item":${item.value}}`);
  }

  return h(
    "details#inject",
    h("summary", "Send a test item"),
    h(
      "div.stack",
      h("label", { for: "test-item" }, "The item as JSON. The nodes behind this one treat it as real."),
      item,
      h("label", { for: "test-input" }, "The input, if several have a link"),
      input,
      h("p.actions", button("Send", `a test item to ${node}`, inject)),
      refusal,
    ),
  );
}
