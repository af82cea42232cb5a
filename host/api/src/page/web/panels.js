// Links to the running panels.

import { api, pathOf } from "./api.js";
import { add, h, rich } from "./dom.js";
import { polledPage, redraw } from "./view.js";

export const page = polledPage((main, signal) => {
  const list = h("section", { "aria-label": "Panels" });
  const card = ({ name, title, flow }) => {
    const href = pathOf("panel", name);
    return h(
      "li",
      h("a.card", { href, "data-focus": name }, h("strong", title), h("p.quiet", `${href} · flow ${flow}`)),
    );
  };
  const show = redraw(list, (panels) => {
    if (panels.length > 0) return h("ul.cards", panels.map(card));
    return h("p.sheet.empty", rich("No panel is running. A node of the type `Panel` in a flow makes one."));
  });
  add(main, list);
  return async () => show((await api("/panels", { signal })).panels);
});
