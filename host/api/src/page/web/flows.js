// The list of flows.

import { api } from "./api.js";
import { add, h, link, rich } from "./dom.js";
import { badge, mark, plural } from "./format.js";
import { polledPage, redraw } from "./view.js";

export const shownStatus = ({ status, health }) => (status === "running" && health === "failing" ? health : status);

export const page = polledPage((main, signal) => {
  const list = h("section", { "aria-label": "Flows" });
  const show = redraw(list, (flows) =>
    flows.length > 0
      ? h("ul.cards", flows.map(card))
      : h("p.sheet.empty", rich("No flow is deployed yet: run `kailash flow deploy FILE`.")),
  );
  add(main, list);
  return async () => show((await api("/flows", { signal })).flows.map(({ parts, ...flow }) => flow));
});

function card(flow) {
  const { name, version, placed, hosts, failure, dead_letters } = flow;
  const place = placed
    ? `placed on ${[...new Set(Object.values(hosts))].sort().join(", ") || "no host"}`
    : "on this host";
  return h(
    "li",
    h(
      "a.card",
      { href: link(["flows", name]), "data-focus": name },
      h("strong", name),
      badge(shownStatus(flow)),
      dead_letters > 0 && mark("wait", plural(dead_letters, "dead letter")),
      h("p.quiet", `v${version} · ${place}`),
      failure && h("p.fault", rich(failure)),
    ),
  );
}
