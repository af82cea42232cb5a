// The dead letters of flows: their errors and items, and sending them again.

import { api, pathOf, post, send } from "./api.js";
import { add, fill, h, link, RAW, rich } from "./dom.js";
import { json } from "./fields.js";
import { moment, plural } from "./format.js";
import { actions, polledPage, redraw, table } from "./view.js";

const SHOWN = 10;
const PAGE = 1000;

export const page = polledPage((main, signal) => {
  const empty = h("p.sheet.empty", { hidden: true }, "No flow has dead letters.");
  const views = new Map();
  add(main, empty);
  return async () => {
    const { flows } = await api("/flows", { signal });
    for (const { name } of flows.filter((flow) => flow.dead_letters > 0 && !views.has(flow.name))) {
      views.set(name, lettersView(name, signal, h("a", { href: link(["flows", name]) }, name)));
      add(main, views.get(name).element);
    }
    empty.hidden = flows.some(({ dead_letters }) => dead_letters > 0);
    for (const [name, view] of views) await view.refresh(flows.find((flow) => flow.name === name)?.dead_letters ?? 0);
  };
});

/** Returns the element that lists the dead letters of a flow, and a function that refreshes it with their number. */
export function lettersView(flow, signal, heading = "Dead letters") {
  const path = pathOf("dead-letters", "flows", flow);
  const { refusal, button } = actions(signal);
  const total = h("span.quiet");
  const list = h("div");
  const editor = h("div.notices");
  const resend = (id) => post(`${path}/${id}/retry`);

  async function resendAll() {
    // All ids come first, because an item that fails again gets a new one.
    const ids = [];
    for (let after = ""; after !== null; ) {
      const page = await api(`${path}?limit=${PAGE}${after && `&after=${after}`}`);
      ids.push(...page.dead_letters.map(({ id }) => id));
      after = page.next;
    }
    for (const id of ids) await resend(id);
  }

  async function open(id) {
    const { item } = await api(`${path}/${id}`);
    const text = h("textarea#letter", { value: JSON.stringify(item ?? null, null, 2), ...RAW });
    const save = async () => {
      await send(`${path}/${id}`, `{"item":${json(text.value) || "null"}}`, "PUT");
      await resend(id);
      fill(editor);
    };
    const close = h("button", { onclick: () => fill(editor) }, "Close");
    const controls = h("p.actions", button("Save and send again", id, save), close);
    fill(editor, h("div.stack", h("label", { for: "letter" }, `Item of ${id}`), text, controls));
    text.focus();
  }

  const row = ({ id, node, failed_at, error }) => [
    failed_at && h("time", moment(failed_at)),
    h("code", node),
    h("span.fault", rich(error)),
    h(
      "span.actions",
      button("Show", id, () => open(id)),
      button("Send again", id, () => resend(id)),
      button("Remove", id, () => api(`${path}/${id}`, { method: "DELETE" }), "Delete this item for good?"),
    ),
  ];
  const showList = redraw(list, (letters) =>
    table("dead letters on this host", ["Failed", "Node", "Error", "Actions"], letters.map(row)),
  );
  const top = h("div.head", h("h2", heading), total, h("span.end", button("Send all again", `in ${flow}`, resendAll)));
  const element = h("section.sheet.letters", { hidden: true }, top, refusal, editor, list);

  async function refresh(count) {
    if (count > 0) showList((await api(`${path}?limit=${SHOWN}`, { signal })).dead_letters);
    total.textContent = plural(count, "item") + (count > SHOWN ? `, of which these are the oldest` : "");
    element.hidden = count === 0;
  }
  return { element, refresh };
}
