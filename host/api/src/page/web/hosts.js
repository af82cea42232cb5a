// The hosts of the cluster with their load, and draining one.

import { api, pathOf } from "./api.js";
import { add, h } from "./dom.js";
import { mark } from "./format.js";
import { lastHour } from "./plot.js";
import { actions, polledPage, redraw, size, table } from "./view.js";

/** Each request measures every host. */
const REFRESH_MS = 5000;

const percent = (share) => (share === null ? "–" : `${Math.round(share * 100)} %`);

export const page = polledPage((main, signal) => {
  const { refusal, button } = actions(signal);
  const list = h("section.sheet");
  let loadedAt = -Infinity;
  const drain = (id, method) => () => api(pathOf("fleet", id, "drain"), { method }).then(load);
  const row = ({ id, status, healthy, is_draining, load, functions, advice }) => [
    h("span.whole", id),
    [mark(healthy ? "good" : "bad", status), is_draining && [" ", mark("wait", "draining")]],
    h("span.whole", percent(load.cpu)),
    h("span.whole", percent(load.memory)),
    h("span.whole", load.free_disk_bytes === null ? "–" : size(load.free_disk_bytes)),
    functions.join(", "),
    advice,
    is_draining
      ? button("Undrain", id, drain(id, "DELETE"))
      : button("Drain", id, drain(id, "PUT"), `Give ${id} nothing new, and move its replicas to other hosts?`),
  ];
  const columns = ["Host", "State", "CPU", "Memory", "Free disk", "Serves", "Advice", "Action"];
  const show = redraw(list, (hosts) => table("hosts", columns, hosts.map(row)));
  const label = ({ resource, mount }) => [resource, mount].filter(Boolean).join(" ");
  add(
    main,
    refusal,
    list,
    lastHour({ title: "Load of this host", metric: "resource_usage", label, format: percent, max: 1 }, signal),
  );

  async function load() {
    show((await api("/fleet", { signal })).hosts);
    loadedAt = performance.now();
  }
  return async () => performance.now() - loadedAt < REFRESH_MS || load();
});
